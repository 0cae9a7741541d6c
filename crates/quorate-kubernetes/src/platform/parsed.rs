//! An EtcdCluster as one reconcile pass sees it. All stages of the pass share this value.

use std::sync::Arc;

use quorate_api::EtcdCluster;
use quorate_backup::timeline::Provenance;
use quorate_plan::{ConfigurationRecord, Desired, Record};

use crate::render::RestoreRequest;

/// One version of an EtcdCluster, with its spec validated and its annotations parsed.
pub(crate) struct ParsedCluster {
    /// The EtcdCluster with the spec that is in effect.
    pub cluster: Arc<EtcdCluster>,
    pub desired: Desired,
    /// The cluster ID and the migration state.
    pub record: Record,
    /// The known-good configuration, and what is known about the spec's.
    pub configurations: ConfigurationRecord,
    /// The request to replace the data. `desired` reports an invalid request.
    pub request: Option<RestoreRequest>,
    /// Where the current data came from.
    pub provenance: Provenance,
}
