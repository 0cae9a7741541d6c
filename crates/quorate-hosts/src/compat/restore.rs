//! Restores whose caller has the lineage only in its notes. No lineage is stored, so backups read it from the message.

use quorate_backup::Restored;
use quorate_plan::MemberName;

use crate::{
    hosts::{
        HostsError,
        admin::Admin,
        stored_state::{HostEntry, Replica},
    },
    local::ProcessPlatform,
    supervisor::{ProcessError, state::RecordFile},
};

impl Admin {
    /// Like [`Self::seed_with_parent`], for a caller that has the parent only in `notes`.
    ///
    /// # Errors
    /// Returns an error if manually started members remain, or if etcd cannot restore the snapshot.
    pub async fn seed(
        &self,
        replica: Replica,
        host: &HostEntry,
        seen: Option<i64>,
        notes: Vec<(String, String)>,
    ) -> Result<(Replica, Restored), HostsError> {
        let (mut replica, restored) = self.seed_with_parent(replica, host, seen, notes, None, 0).await?;
        replica.register.extras.lineage = None;
        Ok((replica, restored))
    }
}

impl ProcessPlatform {
    /// Records that a member holds the restored data and is the only member of the cluster.
    ///
    /// # Errors
    /// Returns an error if the records cannot be written.
    pub fn record_restored(
        &self,
        name: &MemberName,
        token: &str,
        restored: &Restored,
        accepted: &RecordFile,
    ) -> Result<(), ProcessError> {
        self.record_seed(name, token, restored, None, accepted)
    }
}
