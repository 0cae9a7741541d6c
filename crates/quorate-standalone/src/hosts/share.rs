//! Finds out which machines share a backup store in a directory. The same path can be another disk on each machine, so
//! the agents put a random ID into the directory, and report the ID that they read there.

use std::{collections::BTreeMap, path::Path};

use quorate_api::BackupStore;
use quorate_backup::store::directory_id;

use super::{client::ReportResult, stored_state::StoredState};
use crate::error::{HostsError, Result};

/// Returns the path of the store in `spec.backup`, if that store is a directory.
pub(super) fn directory(state: &StoredState) -> Option<String> {
    path_of(&state.cluster.spec.backup.as_ref()?.store)
}

/// Returns whether `store` has the path of that directory.
pub(super) fn is_directory(state: &StoredState, store: &BackupStore) -> bool {
    directory(state)
        .zip(path_of(store))
        .is_some_and(|(own, named)| Path::new(&own) == Path::new(&named))
}

fn path_of(store: &BackupStore) -> Option<String> {
    let url = store.address("");
    let path = url.strip_prefix("file://").unwrap_or(&url);
    let is_directory = store.url.is_some() && path.starts_with('/');
    is_directory.then(|| path.to_owned())
}

/// What the hosts see at the path of the store.
pub(crate) struct StoreVisibility {
    path: String,
    /// The names of the hosts by the ID that they read. Hosts that report none are left out.
    hosts: BTreeMap<String, Vec<String>>,
}

impl StoreVisibility {
    pub(super) fn from_reports(state: &StoredState, reports: &[ReportResult]) -> Option<Self> {
        let mut share = Self { path: directory(state)?, hosts: BTreeMap::new() };
        for (host, response) in state.hosts.iter().zip(reports) {
            if let Ok((report, _)) = response
                && let Some((path, id)) = &report.store_id
                && *path == share.path
            {
                share.hosts.entry(id.clone()).or_default().push(host.spec.name.clone());
            }
        }
        Some(share)
    }

    /// Describes a store that is not the same directory on all hosts.
    pub(crate) fn problem(&self) -> Option<String> {
        if self.hosts.len() <= 1 {
            return None;
        }

        let mut groups: Vec<_> = self.hosts.values().map(|names| names.join(" and ")).collect();
        groups.sort();
        Some(format!(
            "the hosts do not share the backup store {} (one directory on {}), so a restore finds only a part of the \
             backups; mount the same network share on all hosts, or use an object store",
            self.path,
            groups.join(", another on ")
        ))
    }

    /// Refuses if this machine does not have the hosts' directory. If no host reports an ID, any directory counts.
    pub(super) async fn check_this_machine(&self) -> Result<()> {
        let reason = match directory_id(&self.path, None).await {
            Ok(_) if self.hosts.is_empty() => return Ok(()),
            Ok(Some(id)) if self.hosts.contains_key(&id) => return Ok(()),
            Ok(_) => "that path is another directory here".to_owned(),
            Err(error) => error.to_string(),
        };

        let host = self.hosts.values().flatten().min().map_or("one of the hosts", String::as_str);
        Err(HostsError::Refused(format!(
            "this machine cannot use the hosts' backup store {} ({reason}); run the command as root on {host}",
            self.path
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_id_shows_that_a_directory_is_shared() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("store").display().to_string();
        let share = |ids: &[&str]| StoreVisibility {
            path: path.clone(),
            hosts: ids.iter().map(|id| (id.to_string(), vec![format!("host-{id}")])).collect(),
        };
        assert!(share(&[]).check_this_machine().await.is_err());
        for new in ["a", "b"] {
            assert_eq!(directory_id(&path, Some(new.into())).await.unwrap().as_deref(), Some("a"));
        }
        for (ids, is_usable, is_shared) in
            [(&[][..], true, true), (&["a"], true, true), (&["b"], false, true), (&["a", "b"], true, false)]
        {
            let found = (share(ids).check_this_machine().await.is_ok(), share(ids).problem().is_none());
            assert_eq!(found, (is_usable, is_shared), "{ids:?}");
        }
    }
}
