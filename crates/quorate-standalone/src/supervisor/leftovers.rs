//! Carries out in a cluster directory what a new cluster [inherits](quorate_backup::inheritance).
//!
//! The credentials in a directory without a cluster are the user's, unless `leftovers.yaml` lists their fingerprints. So
//! whatever the user copies into the directory wins, and needs no mark.

#![deny(clippy::disallowed_methods)]

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use jiff::Timestamp;
use quorate_backup::{
    ClusterCredentials, SourceCredentials,
    inheritance::{self, Credential, Existing, Fingerprint, Inheritance, NewCluster, Provider},
};
use quorate_plan::{Side, Sides};
use quorate_util::files::{self, FileError};
use serde::{Deserialize, Serialize};

use super::{cluster_dir::ClusterDir, tls};

/// The time in the name of a directory with CAs that were set aside.
const SET_ASIDE_AT: &str = "%Y-%m-%dT%H-%M-%S%.6fZ";

/// The contents of `leftovers.yaml`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Leftovers {
    /// The fingerprints of what other clusters have used, each with the UIDs of those that used it to their end.
    former: BTreeMap<String, BTreeSet<String>>,
    /// The fingerprints of what an attempt to create a cluster has generated.
    generated: BTreeSet<String>,
}

impl Leftovers {
    fn read(dir: &ClusterDir) -> Result<Self, FileError> {
        Ok(files::read_yaml(&dir.leftovers())?.unwrap_or_default())
    }

    fn update(dir: &ClusterDir, change: impl FnOnce(&mut Self)) -> Result<(), FileError> {
        let stored = match Self::read(dir) {
            Err(FileError::Content { .. }) => Self::default(),
            read => read?,
        };

        let mut changed = stored.clone();
        change(&mut changed);
        if changed == stored {
            return Ok(());
        }
        files::write_private_yaml(&dir.leftovers(), &changed)
    }

    fn provider(&self, fingerprint: &Fingerprint) -> Provider {
        if let Some(uids) = fingerprint.ids.iter().find_map(|id| self.former.get(id)) {
            Provider::Former(uids.iter().cloned().collect())
        } else if fingerprint.ids.iter().any(|id| self.generated.contains(id)) {
            Provider::ThisCluster
        } else {
            Provider::User
        }
    }
}

/// A decision about the credentials in a directory.
#[derive(Debug)]
pub struct Plan {
    /// The decision.
    pub inheritance: Inheritance,
    /// The credentials to take from the backup.
    pub(crate) taken: ClusterCredentials,
}

impl Plan {
    pub(crate) fn new(
        cluster: &NewCluster,
        source: &SourceCredentials,
        existing: &BTreeMap<Credential, Existing>,
    ) -> Self {
        let inheritance = inheritance::decide(cluster, &source.data_source(), existing);
        let taken = source.credentials().only(&inheritance.taken);
        Self { inheritance, taken }
    }

    /// Changes the directory, and returns the notes for the user.
    pub(crate) fn apply(&self, dir: &ClusterDir) -> Result<Vec<(String, String)>, FileError> {
        let mut notes = vec![self.inheritance.note()];

        let mut paths = Vec::new();
        for credential in &self.inheritance.set_aside {
            paths.extend(set_aside(dir, *credential)?.map(|path| path.display().to_string()));
        }
        if !paths.is_empty() {
            let text = format!("{}; delete what no client or backup needs anymore", paths.join(", "));
            notes.push(("set aside".to_owned(), text));
        }

        // Listed first, so that they never count as the user's. The next attempt may be a drill.
        Leftovers::update(dir, |leftovers| {
            for id in self.taken.fingerprints().into_values().flat_map(|fingerprint| fingerprint.ids) {
                leftovers.former.entry(id).or_default();
            }
        })?;
        if let Some(password) = &self.taken.password {
            tls::store_password(dir, password)?;
        }
        for (side, entries) in self.taken.sides() {
            let entries = entries.into_iter().map(|(name, text)| (name, Some(text))).collect();
            tls::change_authorities(dir, side, &entries)?;
        }

        Ok(notes)
    }

    /// Lists what has been generated since [`Self::apply`], so that it gives way to a backup if this attempt fails.
    pub(crate) fn record_generated(&self, dir: &ClusterDir) -> Result<(), FileError> {
        let Inheritance { kept, taken, .. } = &self.inheritance;
        let mut generated = fingerprints(dir)?;
        generated.retain(|credential, _| !kept.contains(credential) && !taken.contains(credential));

        Leftovers::update(dir, |leftovers| {
            leftovers
                .generated
                .extend(generated.into_values().flat_map(|fingerprint| fingerprint.ids));
        })
    }
}

/// Returns the credentials in a directory whose cluster has not formed.
pub(crate) fn existing(dir: &ClusterDir) -> Result<BTreeMap<Credential, Existing>, FileError> {
    let leftovers = Leftovers::read(dir)?;
    let existing = fingerprints(dir)?.into_iter().map(|(credential, fingerprint)| {
        (credential, Existing { provider: leftovers.provider(&fingerprint), fingerprint })
    });
    Ok(existing.collect())
}

/// Returns the credentials in the directory of a formed cluster, which nothing may replace.
pub(crate) fn in_use(dir: &ClusterDir) -> Result<BTreeMap<Credential, Existing>, FileError> {
    let existing = fingerprints(dir)?
        .into_iter()
        .map(|(credential, fingerprint)| (credential, Existing { provider: Provider::User, fingerprint }));
    Ok(existing.collect())
}

/// Lists the admin password as a leftover. `ended` is the UID of its cluster, if that is being deleted.
pub(crate) fn record_password(dir: &ClusterDir, ended: Option<&str>) -> Result<(), FileError> {
    let password = tls::read_password(dir)?;

    // Nothing else stays listed, so that saved CAs can be put back.
    Leftovers::update(dir, |leftovers| {
        let mut listed = std::mem::take(leftovers).former;
        if let Some(password) = password {
            let id = password.fingerprint();
            let mut uids = listed.remove(&id).unwrap_or_default();
            uids.extend(ended.map(str::to_owned));
            leftovers.former.insert(id, uids);
        }
    })
}

fn fingerprints(dir: &ClusterDir) -> Result<BTreeMap<Credential, Fingerprint>, FileError> {
    let read = |side| {
        let mut entries = ClusterCredentials::read_authorities(&dir.authorities(side))?;
        // A CA exists once its certificate does.
        if !entries.keys().any(|name| name.ends_with(".crt")) {
            entries.clear();
        }
        Ok::<_, FileError>(entries)
    };

    let authorities = Sides { peer: read(Side::Peer)?, client: read(Side::Client)? };
    Ok(ClusterCredentials {
        authorities,
        password: tls::read_password(dir)?,
        ..ClusterCredentials::default()
    }
    .fingerprints())
}

/// Moves a credential to another name, and returns its new path.
fn set_aside(dir: &ClusterDir, credential: Credential) -> Result<Option<PathBuf>, FileError> {
    match credential {
        // The client certificate is issued again whenever its CA changes.
        Credential::Certificates => Ok(None),
        Credential::Password => tls::set_password_aside(dir),
        Credential::Ca(side) => {
            let path = dir
                .root()
                .join(format!("replaced-{side}-ca-{}", Timestamp::now().strftime(SET_ASIDE_AT)));
            files::rename(&dir.authorities(side), &path)?;
            Ok(Some(path))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_backup::{format::layout::Owner, inheritance::Declared};
    use quorate_pki::{CaSet, Password};

    use super::*;

    const CLIENT_CA: Credential = Credential::Ca(Side::Client);

    fn production() -> SourceCredentials {
        let ca = CaSet::default()
            .with_another("demo", Timestamp::now(), Duration::from_secs(1 << 20))
            .unwrap();
        let client = ca.into_iter().map(|(name, text)| (name, text.unwrap())).collect();
        let credentials = ClusterCredentials {
            authorities: Sides { peer: BTreeMap::new(), client },
            password: Some(Password::new("production")),
            cluster_uid: Some("production".into()),
            ..ClusterCredentials::default()
        };
        SourceCredentials::Backup {
            owner: "demo".into(),
            is_own: false,
            is_locked: false,
            credentials: credentials.into(),
        }
    }

    fn attempt(dir: &ClusterDir, declared: Declared, source: &SourceCredentials) -> Password {
        let cluster = NewCluster {
            name: Owner::named("demo"),
            declared,
            needs: [Credential::Password, CLIENT_CA].into(),
        };
        let plan = Plan::new(&cluster, source, &existing(dir).unwrap());
        plan.apply(dir).unwrap();

        let password = tls::ensure_password(dir).unwrap();
        plan.record_generated(dir).unwrap();
        password
    }

    #[test]
    fn a_failed_attempt_passes_nothing_on_to_one_with_other_flags() {
        let root = tempfile::tempdir().unwrap();
        let (dir, source) = (ClusterDir::new(root.path()), production());

        assert_ne!(attempt(&dir, Declared::Drill, &source).reveal(), "production");
        assert_eq!(attempt(&dir, Declared::Supersede, &source).reveal(), "production");
        assert_eq!(fingerprints(&dir).unwrap(), source.credentials().fingerprints());

        assert_ne!(attempt(&dir, Declared::Drill, &source).reveal(), "production");
        assert!(!fingerprints(&dir).unwrap().contains_key(&CLIENT_CA));

        let names = files::names(dir.root()).unwrap();
        let ca = names.iter().find(|name| name.starts_with("replaced-client-ca-")).unwrap();
        let entries = ClusterCredentials::read_authorities(&dir.root().join(ca)).unwrap();
        assert!(entries == source.credentials().authorities.client, "the key is not deleted");
    }

    #[test]
    fn a_password_is_the_users_until_a_cluster_has_left_it() {
        let root = tempfile::tempdir().unwrap();
        let dir = ClusterDir::new(root.path());
        let own = tls::ensure_password(&dir).unwrap();

        assert_eq!(attempt(&dir, Declared::Supersede, &production()), own);
        assert_eq!(attempt(&dir, Declared::Nothing, &SourceCredentials::NoData), own);

        record_password(&dir, Some("production")).unwrap();
        assert_eq!(attempt(&dir, Declared::Supersede, &production()), own, "it is newer than the backup");
        assert_ne!(attempt(&dir, Declared::Nothing, &SourceCredentials::NoData), own);

        let copy = dir.root().join(format!("replaced-password-{}", own.fingerprint()));
        assert_eq!(files::read(&copy).unwrap().as_deref(), Some(own.reveal()));
    }
}
