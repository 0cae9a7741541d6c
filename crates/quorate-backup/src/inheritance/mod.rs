//! Decides which credentials a new cluster inherits, on all platforms. Does no I/O.
//!
//! *Leftovers* are the credentials of a former cluster in the same namespace or directory.
//!
//! | The data comes from | Leftovers | Credentials in the backup |
//! | --- | --- | --- |
//! | Not known yet | Untouched | Unused |
//! | Former volumes | Kept | A successor uses those that were lost |
//! | A snapshot, or a migration | Kept | None |
//! | A backup, for its successor | Kept, unless the backup has newer ones or those of another history | Used where nothing is kept |
//! | A backup, for a copy | Kept | Never used |
//! | A backup, for a drill | Kept, unless they are the original's | Never used |
//! | Nowhere | Set aside | None |
//!
//! What the user has supplied is always kept. A platform first sets aside, which never deletes, and then stores what it
//! takes from the backup, both in the order of [`Credential::ALL`]. After a crash between any two of these writes, the
//! next decision leads to the same credentials.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

mod report;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use quorate_plan::{Desired, Side, certificates::Source};
use serde::{Deserialize, Serialize};

use crate::format::layout::Owner;

/// One of the things that a cluster's clients depend on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Credential {
    /// The client certificate, and the copy of external certificates. No backup has them.
    Certificates,
    /// The admin password, from which the users' passwords are derived.
    Password,
    /// The peer CAs or the client CAs.
    Ca(Side),
}

impl Credential {
    /// The certificates come before their CA, whose fate decides theirs.
    pub const ALL: [Self; 4] =
        [Self::Certificates, Self::Password, Self::Ca(Side::Peer), Self::Ca(Side::Client)];
}

/// Identifies the contents of a credential without revealing them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fingerprint {
    /// The IDs of the trusted CAs, oldest first, or the one fingerprint of a password.
    pub ids: Vec<String>,
    /// The ID of the signing CA or of the password. `None` if the credential is damaged.
    pub active: Option<String>,
}

impl Fingerprint {
    fn overlaps(&self, other: &Self) -> bool {
        self.ids.iter().any(|id| other.ids.contains(id))
    }

    /// Compares two stages of the same CAs. A rotation adds a CA, lets it sign, and then drops the old CA.
    fn is_at_least_as_new_as(&self, other: &Self) -> bool {
        let Some(newest) = other.ids.last().filter(|id| self.ids.contains(id)) else {
            return false;
        };
        if self.ids.last() != Some(newest) {
            return true;
        }

        let trusts_dropped_ca = self.ids.iter().any(|id| !other.ids.contains(id));
        let signs_with_old_ca = other.active.as_ref() == Some(newest) && self.active != other.active;
        !trusts_dropped_ca && !signs_with_old_ca
    }
}

/// Where an existing credential came from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Provider {
    /// The user has supplied it or put it back, or it is in use by a cluster that is restored in place.
    User,
    /// Quorate has generated it for this cluster, so no client has used it.
    ThisCluster,
    /// It is a leftover. Holds the UIDs of the clusters that are known to have used it to their end.
    Former(Vec<String>),
}

/// A credential that is already in the namespace or directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Existing {
    /// Where it came from.
    pub provider: Provider,
    /// Its contents.
    pub fingerprint: Fingerprint,
}

/// The newest backup of the history that is restored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Original {
    /// The namespace and name of the cluster that took the backup.
    pub owner: Owner,
    /// Whether the cluster is restored in place, and has taken the backup itself.
    pub is_own: bool,
    /// The UID of the cluster that took the backup, if the backup records it.
    pub uid: Option<String>,
    /// The credentials in the backup.
    pub credentials: BTreeMap<Credential, Fingerprint>,
    /// Whether the backup has credentials that none of the given keys decrypts.
    pub is_locked: bool,
}

impl Original {
    /// Describes a backup of `owner` that is known to offer no credentials.
    pub fn without_credentials(owner: Owner) -> Self {
        Self { owner, is_own: false, uid: None, credentials: BTreeMap::new(), is_locked: false }
    }
}

/// Where a new cluster's data comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DataSource {
    /// The store is unread, or former volumes are neither adopted nor deleted.
    Unknown,
    /// Former volumes or data directories, with the backup that the spec names besides.
    Volumes(Option<Original>),
    /// Data that comes without credentials, such as a snapshot file or a cluster that is migrated.
    Snapshot,
    /// A backup.
    Backup(Original),
    /// The cluster starts empty.
    Empty,
}

/// What the user has declared about a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Declared {
    /// Nothing, so the names decide.
    Nothing,
    /// `--drill`, or `bootstrap.from.drill`.
    Drill,
    /// `--supersede`.
    Supersede,
}

/// The cluster that inherits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewCluster {
    /// Its namespace and name.
    pub name: Owner,
    /// What the user has declared.
    pub declared: Declared,
    /// The credentials that Quorate generates unless the cluster inherits them.
    pub needs: BTreeSet<Credential>,
}

impl NewCluster {
    /// Describes the cluster `NAMESPACE/NAME` or `NAME` with this spec.
    pub fn new(name: &str, declared: Declared, desired: &Desired) -> Self {
        let managed = Side::ALL.into_iter().filter(|side| *desired.tls.get(*side) == Source::Managed);
        let mut needs: BTreeSet<_> = managed.map(Credential::Ca).collect();
        if desired.needs_password() {
            needs.insert(Credential::Password);
        }

        Self { name: Owner::named(name), declared, needs }
    }

    /// The store plays no part, because a failover reads a replica of it.
    fn relation_to(&self, original: &Original) -> Row {
        match self.declared {
            _ if original.is_own => Row::Successor,
            Declared::Drill => Row::Drill,
            Declared::Supersede => Row::Successor,
            Declared::Nothing if self.name == original.owner => Row::Successor,
            Declared::Nothing => Row::Copy,
        }
    }

    /// A password is taken in any case, because the restored users have passwords that derive from it.
    fn can_use(&self, credential: Credential) -> bool {
        credential == Credential::Password || self.needs.contains(&credential)
    }
}

/// The row of the table that applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[expect(missing_docs, reason = "the table in the module's documentation describes the rows")]
pub enum Row {
    Unknown,
    Volumes,
    Snapshot,
    Successor,
    Copy,
    Drill,
    Empty,
}

/// What a new cluster inherits. Each list is in the order of [`Credential::ALL`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inheritance {
    /// The row that applies.
    pub row: Row,
    /// The leftovers and the supplied credentials that become the cluster's.
    pub kept: Vec<Credential>,
    /// The existing credentials to move to another name.
    pub set_aside: Vec<Credential>,
    /// The credentials to take from the backup.
    pub taken: Vec<Credential>,
    /// Whether the clients' certificates or passwords stop working.
    pub has_new_credentials: bool,
    /// Whether the backup has credentials for this cluster that cannot be decrypted.
    pub lacks_key: bool,
}

/// Decides what `cluster` inherits.
pub fn decide(
    cluster: &NewCluster,
    source: &DataSource,
    existing: &BTreeMap<Credential, Existing>,
) -> Inheritance {
    let (row, original) = match source {
        DataSource::Unknown => (Row::Unknown, None),
        DataSource::Volumes(original) => (Row::Volumes, original.as_ref()),
        DataSource::Snapshot => (Row::Snapshot, None),
        DataSource::Backup(original) => (cluster.relation_to(original), Some(original)),
        DataSource::Empty => (Row::Empty, None),
    };
    let mut inheritance = Inheritance {
        row,
        kept: Vec::new(),
        set_aside: Vec::new(),
        taken: Vec::new(),
        has_new_credentials: false,
        lacks_key: false,
    };
    if row == Row::Unknown {
        return inheritance;
    }

    let predecessor = original.filter(|original| cluster.relation_to(original) == Row::Successor);
    inheritance.lacks_key = predecessor.is_some_and(|original| original.is_locked);
    let case = Case { cluster, row, original, predecessor, existing };

    for credential in Credential::ALL {
        if case.is_set_aside(credential) {
            inheritance.set_aside.push(credential);
        }
        if case.is_kept(credential) {
            inheritance.kept.push(credential);
        }
        if case.is_taken(credential) {
            inheritance.taken.push(credential);
        }
    }

    inheritance.has_new_credentials = [Credential::Password, Credential::Ca(Side::Client)]
        .into_iter()
        .any(|credential| case.is_new(credential));
    inheritance
}

struct Case<'a> {
    cluster: &'a NewCluster,
    row: Row,
    original: Option<&'a Original>,
    /// The original, if the cluster is its successor.
    predecessor: Option<&'a Original>,
    existing: &'a BTreeMap<Credential, Existing>,
}

impl Case<'_> {
    /// Returns the credential in the backup, if the cluster may have it.
    fn offered(&self, credential: Credential) -> Option<&Fingerprint> {
        if !self.cluster.can_use(credential) {
            return None;
        }
        self.predecessor?.credentials.get(&credential)
    }

    fn is_set_aside(&self, credential: Credential) -> bool {
        let Some(Existing { provider, fingerprint }) = self.existing.get(&credential) else {
            return false;
        };
        let former_clusters = match provider {
            Provider::User => return false,
            Provider::ThisCluster => {
                return self.offered(credential).is_some_and(|offered| offered != fingerprint);
            }
            Provider::Former(uids) => uids,
        };

        let client_ca = Credential::Ca(Side::Client);
        if credential == Credential::Certificates
            && (self.is_set_aside(client_ca) || self.is_taken(client_ca))
        {
            return true;
        }

        let original_uid = self.original.and_then(|original| original.uid.as_ref());
        let is_left_by_original = original_uid.is_some_and(|uid| former_clusters.contains(uid));
        match self.row {
            Row::Unknown | Row::Volumes | Row::Snapshot | Row::Copy => false,
            Row::Successor => self
                .offered(credential)
                .is_some_and(|offered| !is_current(fingerprint, offered, is_left_by_original)),
            Row::Drill => {
                let in_backup = self.original.and_then(|original| original.credentials.get(&credential));
                is_left_by_original || in_backup.is_some_and(|in_backup| fingerprint.overlaps(in_backup))
            }
            Row::Empty => true,
        }
    }

    fn is_kept(&self, credential: Credential) -> bool {
        let is_inherited = self
            .existing
            .get(&credential)
            .is_some_and(|existing| existing.provider != Provider::ThisCluster);
        is_inherited && !self.is_set_aside(credential)
    }

    fn is_taken(&self, credential: Credential) -> bool {
        let is_free = !self.existing.contains_key(&credential) || self.is_set_aside(credential);
        is_free && self.offered(credential).is_some()
    }

    /// Returns whether clients need a credential or had the original's, and will not find the one that they had.
    fn is_new(&self, credential: Credential) -> bool {
        let is_withheld = self.predecessor.is_none()
            && self
                .original
                .is_some_and(|original| original.credentials.contains_key(&credential));
        let is_relevant = is_withheld || self.cluster.needs.contains(&credential);
        if !is_relevant || self.is_taken(credential) {
            return false;
        }

        match (self.existing.get(&credential), self.offered(credential)) {
            (Some(Existing { provider: Provider::User, fingerprint }), Some(offered)) => {
                !fingerprint.overlaps(offered)
            }
            _ => !self.is_kept(credential),
        }
    }
}

/// Returns whether a leftover belongs to the restored history, and is at least as new as the credential in the backup.
fn is_current(leftover: &Fingerprint, in_backup: &Fingerprint, is_left_by_original: bool) -> bool {
    if in_backup.active.is_none() {
        return true;
    }
    if leftover.active.is_none() {
        return false;
    }
    if leftover.overlaps(in_backup) {
        return leftover.is_at_least_as_new_as(in_backup);
    }

    // What the original had at its end is newer than any of its backups.
    is_left_by_original
}
