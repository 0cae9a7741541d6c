//! Takes, verifies and restores backups, and records the change log for point-in-time recovery.

pub use quorate_backup::{
    BackupError, ClusterCredentials, Encoding, EtcdBinaries as Programs, Fetched, FindError, Flusher,
    Identities, Job, KeyError, OnProgress, Origin, Outcome, PastState, Protection, RestoreError, Restored,
    SalvageError, Salvaged, Seed, SelectError, Source, SourceError, TemporaryEtcd as Alone, ToolError, check,
    check_interval, check_store, inventory, progress_text, restore, salvage, source, supervise,
};

/// Checks stored backups and the change log again, by restoring them.
pub mod audit {
    pub use quorate_backup::audit::{Audit, Finding, Verdict};
}

/// The work of the Pod of an EtcdBackup, and of the Pod of a cluster's change log recorder.
pub mod in_pod {
    pub use quorate_backup::in_pod::{PodError, PodWork, write_termination_message};
}

/// The layout of a backup store, and the backup manifest.
pub mod layout {
    pub use quorate_backup::layout::{
        BackupLocation as Place, ChoiceError, FORMAT, HashKv, Manifest, Owner, RecoveryTarget as Until,
        choose,
    };
}

/// The change log, which allows a cluster to be restored to any revision between backups.
pub mod log {
    pub use quorate_backup::log::{
        Chain, Digests, Gap, Lease, Log, Mark, Revision, Segment, SegmentName, chain,
    };
}

/// The mount paths and settings of the Pods that take, record and restore backups.
pub mod pod {
    pub use quorate_backup::pod::{
        AUTHORITIES, CERTIFICATES, FROM_BACKUP, IDENTITY, LOGIN, RECIPIENTS, RECORDER_TIMEOUT, REFUSED,
        SELECTION, SETTINGS, TASK, TASK_DEADLINE, VOLUME, WORK, identities, settings,
    };
}

/// The change log recorder: watches a member and continuously writes its changes to the backup store.
pub mod record {
    pub use quorate_backup::record::{RecordError, Recorder, RecorderProgress as Told};
}

/// Decides when a scheduled backup is due, and parses retention periods.
pub mod schedule {
    pub use quorate_backup::schedule::{Due, due, next, not_applied, oldest, retry_delay};
}

/// The backup store: an object store or a local directory, identified by a URL.
pub mod store {
    pub use quorate_backup::store::{Store, StoreError, environment};
}

/// Parses the target of a restore, as `--at` and `spec.bootstrap.from.at` give it.
pub mod target {
    pub use quorate_backup::target::parse;
}

/// Timelines: the separate histories of one cluster name in a backup store.
pub mod timeline {
    pub use quorate_backup::timeline::{
        Backup, Branch, Header, Lineage, Point, Range, Refusal, Selection, Timeline, TimelineId,
    };
}
