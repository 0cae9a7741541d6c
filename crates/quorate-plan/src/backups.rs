//! The state of a cluster's backups. It is only reported in the status, and no decision depends on it.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Side, Sides, auth::AuthStore, certificates::Certificates, name::ClusterId, transport::CaId};

/// The state of a cluster's backups.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Backups {
    /// The newest verified backup.
    pub newest: Option<VerifiedBackup>,
    /// The error of the last backup, if it failed.
    pub failure: Option<String>,
    /// The state of the change log recorder. `None` unless the spec enables it.
    pub recording: Option<Recording>,
    /// What the newest backup has of the state that the change log does not record, if a check has read that.
    pub access: Option<Box<AccessState>>,
}

/// Identifies who has access to a cluster. The change log records none of this, so only a backup brings it back.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct AccessState {
    /// Whether authentication is enabled.
    pub is_auth_enabled: bool,
    /// The revision that counts the changes of users, roles and passwords.
    pub auth_revision: u64,
    /// The CAs, if the backup includes credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub authorities: Option<Sides<IncludedCas>>,
}

/// The peer or client CAs in a backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct IncludedCas {
    /// The CAs that a restored cluster would trust.
    pub trusted: BTreeSet<CaId>,
    /// The CA that would issue its certificates.
    pub issuer: Option<CaId>,
    /// Whether that CA was lost when the backup was taken. A restore then takes the CAs from an earlier backup.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_lost: bool,
}

impl AccessState {
    /// Returns whether a restore would bring back a CA that was replaced, or might lack the current one.
    pub(crate) fn has_replaced_ca(&self, current: &Sides<Certificates>) -> bool {
        Side::ALL.into_iter().any(|side| {
            let current = current.get(side);
            let included = self.authorities.as_ref().map(|sides| sides.get(side));
            included
                .filter(|cas| (cas.issuer.is_some() || cas.is_lost) && current.issuer.is_some())
                .is_some_and(|cas| cas.issuer != current.issuer || !cas.trusted.is_subset(&current.trusted()))
        })
    }

    /// Returns whether users, roles or passwords have changed since. An older observation shows no change.
    pub(crate) fn precedes(&self, current: &AuthStore) -> bool {
        current.revision > self.auth_revision
            || (current.revision == self.auth_revision && current.enabled && !self.is_auth_enabled)
    }
}

/// A backup that passed verification: a test restore produced the same data as the cluster had.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct VerifiedBackup {
    /// The location of the backup in the backup store.
    pub place: String,
    /// The etcd revision of the backup.
    pub revision: i64,
    /// The size of the backup, in bytes.
    pub bytes: i64,
    /// The point in time that the backup captures.
    pub time: String,
    /// What the backup store could restore when it was last checked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restorable: Option<Box<Restorable>>,
}

/// The most recent range of a cluster's history in which every revision can be restored. Without a change log,
/// the range is a single backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Restorable {
    /// The timeline that the cluster is on.
    pub timeline: String,
    /// The first point in time of the range.
    pub from: String,
    /// The last point in time of the range. A restore returns every write that was acknowledged before it.
    pub until: String,
    /// The first revision of the range.
    pub from_revision: i64,
    /// The last revision of the range.
    pub until_revision: i64,
    /// When the backup store was checked.
    pub checked: String,
    /// Timelines of the same cluster name that this cluster does not descend from, such as those of a lost
    /// cluster or of a restore drill. At most ten are listed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub other_timelines: Vec<String>,
}

/// The result of checking a cluster's backup store. A check Pod writes it as its termination message.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoreCheck {
    /// The location of the newest backup that was known when the check began.
    pub expected: Option<String>,
    /// The newest verified backup of the cluster's timeline in the store.
    pub newest: Option<VerifiedBackup>,
    /// Why the store cannot be read, or lacks what it should have.
    pub problem: Option<String>,
    /// What the newest usable backup has of the state that the change log does not record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access: Option<Box<AccessState>>,
}

impl StoreCheck {
    /// Returns the result of a check that could not read the store.
    pub fn failed(expected: Option<String>, error: &impl std::fmt::Display) -> Self {
        Self { expected, problem: Some(format!("cannot check the backup store: {error}")), ..Self::default() }
    }
}

impl Backups {
    /// Drops a backup of a former cluster or of the data that a restore has replaced, and adds the result of a check of the store.
    #[must_use]
    pub fn checked(self, cluster_id: Option<ClusterId>, check: Option<&StoreCheck>) -> Self {
        let is_current = |backup: &VerifiedBackup| cluster_id.is_some_and(|id| backup.is_of(id));
        let known = self.newest.filter(is_current);
        let Some(check) = check else {
            return Self { newest: known, ..self };
        };

        let found = check.newest.clone().filter(is_current);
        let restorable = found.as_ref().and_then(|backup| backup.restorable.clone());

        // A backup that finished after the check began supersedes the check's complaint.
        // It does not settle a choice among several histories.
        let has_later_backup = known
            .as_ref()
            .is_some_and(|backup| Some(&backup.place) != check.expected.as_ref());
        let has_one_history = restorable.as_ref().is_none_or(|range| range.other_timelines.is_empty());
        let problem = if has_later_backup && has_one_history {
            None
        } else {
            check.problem.clone()
        };

        // Until a later backup is checked, it is not known to have more.
        let access = if found.is_some() { check.access.clone() } else { None };
        let newest = newest(known.into_iter().chain(found));
        Self {
            newest: newest.map(|backup| VerifiedBackup { restorable, ..backup }),
            failure: self.failure.or(problem),
            recording: self.recording,
            access,
        }
    }
}

/// Returns the most recent of some backups. Within a timeline, revisions give the order, because a clock may have jumped.
pub fn newest(backups: impl IntoIterator<Item = VerifiedBackup>) -> Option<VerifiedBackup> {
    let mut backups: Vec<_> = backups.into_iter().collect();
    backups.sort_by(|a, b| a.time.cmp(&b.time));

    let (cluster_id, ..) = position(backups.last()?);
    backups
        .into_iter()
        .filter(|backup| position(backup).0 == cluster_id)
        .max_by_key(position)
}

/// Returns the cluster ID, the number of the timeline, and the revision of a backup.
fn position(backup: &VerifiedBackup) -> (String, Option<u64>, i64) {
    let timeline = backup.place.rsplit('/').nth(1).unwrap_or_default();
    let (cluster_id, number) = timeline.split_once('-').unwrap_or((timeline, "1"));
    (cluster_id.to_owned(), number.parse().ok(), backup.revision)
}

impl VerifiedBackup {
    /// Returns whether the backup was taken from the cluster with this ID. Its location ends in `TIMELINE/TIME`.
    pub fn is_of(&self, cluster_id: ClusterId) -> bool {
        let timeline = self.place.rsplit('/').nth(1).unwrap_or_default();
        timeline.split('-').next() == Some(&cluster_id.to_string())
    }
}

/// The state of the change log recorder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Recording {
    /// The recorder has just started, and its state is not known yet.
    Starts,
    /// Changes are being written to the backup store, and the change log is current.
    Works,
    /// Changes are not being written, or the change log is behind. Holds the error message.
    Fails(String),
}

#[cfg(test)]
#[test]
fn a_backup_without_the_lost_ca_is_outdated_once_a_ca_signs_again() {
    let backup = |is_lost| {
        let client = IncludedCas { is_lost, ..IncludedCas::default() };
        AccessState { authorities: Some(Sides { client, ..Sides::default() }), ..AccessState::default() }
    };
    let client = Certificates { issuer: Some(CaId("1a2b".into())), ..Certificates::default() };
    let signing = Sides { client, ..Sides::default() };

    assert!(!backup(true).has_replaced_ca(&Sides::default()), "the CA is still lost");
    assert!(backup(true).has_replaced_ca(&signing));
    assert!(!backup(false).has_replaced_ca(&signing), "no backup includes the user's own CA");
}
