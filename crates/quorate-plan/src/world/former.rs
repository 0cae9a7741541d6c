//! What a deleted cluster has left to a new cluster of the same name, apart from the volumes that can be adopted.

use crate::name::MemberName;

/// What is known about the previous cluster with this name. It is empty once the new cluster has formed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FormerCluster {
    /// The volumes whose deletion the new cluster waits for, because their members may still be running.
    pub vanishing_volumes: Vec<MemberName>,
    /// How far its backups reach.
    pub backups: BackupReach,
    /// The revision at which its volumes were found to be older than its backups. Their current revision says nothing
    /// after that, because every lease that expires raises it.
    pub outdated_at: Option<i64>,
}

/// How far the backups of a cluster reach, for a comparison with its volumes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum BackupReach {
    /// No volumes are adopted, or the spec does not restore the cluster's own backups.
    #[default]
    NotCompared,
    /// The store has not been read, for this reason.
    Unknown(String),
    /// A restore would end at this revision, which is 0 if the store has no backup.
    Revision(i64),
}
