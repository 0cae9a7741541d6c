//! Reads what releases up to 08effe3 stored only as text, and keeps the signatures of released methods.

mod renamed;
mod undeclared;

use std::path::Path;

pub use self::undeclared::inventory;
use crate::{
    BackupError, ClientAccess, EtcdBinaries, Job, LiveCluster, OnProgress, Origin, Outcome, Periods,
    RestoreError, Restored, Seed, ToolError, restore_for, run_job, timeline::Lineage,
};

/// Returns the lineage of a restore that has none stored as data, from the message of the `Restored` condition.
///
/// Releases up to 08effe3 store only the message. They also drop the data when they rewrite a record.
pub fn lineage_in_message(message: &str) -> Lineage {
    // The notes come after the location of the backup, which is the only text that a user controls.
    let note = |label: &str| {
        let (_, rest) = message.rsplit_once(&format!(". {label}: timeline "))?;
        rest.split('.').next()
    };

    Lineage {
        parent: note("parent").and_then(|text| text.replace(" at revision ", "@").parse().ok()),
        replaces: note("replaces").and_then(|text| text.parse().ok()),
    }
}

/// Removes the prefix from an error that a backup Pod only logged. Up to 08effe3, some errors were not written to the
/// termination message, and the kubelet then reports the end of the log.
pub fn without_log_prefix(message: &str) -> &str {
    message.trim_start_matches("error: ").trim_start_matches("quorate: ")
}

/// Creates the data directory of the seed member from a snapshot that passed [`check`](crate::check). All users keep
/// the passwords in the snapshot.
///
/// # Errors
/// Returns an error if a newer minor version of etcd wrote the data, or if `etcdutl` or etcd rejects it.
pub async fn restore(
    binaries: &EtcdBinaries,
    file: &Path,
    seed: &Seed<'_>,
    seen: Option<i64>,
) -> Result<Restored, ToolError> {
    restore_for(ClientAccess::default(), binaries, file, seed, seen).await
}

impl Job<'_> {
    /// Takes the backup, and records the cluster's provenance if the store does not have it yet.
    ///
    /// # Errors
    /// Returns an error if no backup was stored. A failed verification is reported in the [`Outcome`] instead.
    pub async fn run_on(
        self,
        cluster: LiveCluster<'_>,
        on_progress: OnProgress<'_>,
    ) -> Result<Outcome, BackupError> {
        let periods = Periods { extra: self.store.released_lifetime(), when_full: None };
        run_job(self, periods, cluster, on_progress).await
    }
}

impl Lineage {
    /// Reads the lineage from the message of the `Restored` condition.
    pub fn of(message: &str) -> Self {
        lineage_in_message(message)
    }
}

impl Origin {
    /// Like [`Self::restore_with_parent`], without the parent.
    ///
    /// # Errors
    /// Returns an error if the data cannot be fetched, or etcd rejects it.
    pub async fn restore(
        &self,
        binaries: &EtcdBinaries,
        seed: &Seed<'_>,
        seen: Option<i64>,
        on_progress: OnProgress<'_>,
    ) -> Result<Restored, RestoreError> {
        let access = async { ClientAccess::default() };
        let (restored, _) = self.restore_with_parent(binaries, seed, seen, access, on_progress).await?;
        Ok(restored)
    }
}

#[cfg(test)]
mod tests {
    use quorate_plan::{ClusterId, MemberId};

    use super::*;

    #[test]
    fn a_message_of_08effe3_has_a_lineage() {
        let message = "restored: /tmp/tmp.qt0zU3R5b5/b/_/demo/bbb1d91bb9fed625/2026-12-28T08-37-40.182Z (cluster demo, \
                       revision 1). parent: timeline bbb1d91bb9fed625 at revision 1. revision: 1000000001; watchers \
                       get a compaction error and must list again. replaces: timeline bbb1d91bb9fed625";
        let expected =
            Lineage { parent: "bbb1d91bb9fed625@1".parse().ok(), replaces: "bbb1d91bb9fed625".parse().ok() };
        assert_eq!(lineage_in_message(message), expected);
        assert_eq!(expected.flags().len(), 2);
    }

    #[test]
    fn older_releases_can_read_the_message_of_a_new_restore() {
        let (parent, replaces) = (Some("cdf8-2@17".parse().unwrap()), Some("ab".parse().unwrap()));
        for (parent, replaces) in [(None, None), (parent, None), (None, replaces), (parent, replaces)] {
            let lineage = Lineage { parent, replaces };
            for after in [vec![], vec![("revision".to_owned(), "1000000017".to_owned())]] {
                let notes = [vec![("restored".into(), "s3://a/b".into())], lineage.notes(), after].concat();
                let restored =
                    Restored { cluster_id: ClusterId(1), member_id: MemberId(1), revision: 1, notes };
                assert_eq!(lineage_in_message(&restored.message()), lineage);
            }
        }
    }
}
