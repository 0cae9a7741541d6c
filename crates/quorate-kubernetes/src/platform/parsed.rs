//! An EtcdCluster as one reconcile pass sees it. All stages of the pass share this value.

use std::sync::Arc;

use quorate_api::{EtcdCluster, added};
use quorate_backup::timeline::Provenance;
use quorate_plan::{Desired, Record};

use super::{desired::desired, effective::Effective, formed};
use crate::{
    api_server::cluster::ClusterObjects,
    error::KubernetesError,
    render::{self, RestoreRequest},
};

/// One version of an EtcdCluster, with its spec validated and its annotations parsed.
pub(crate) struct ParsedCluster {
    /// The EtcdCluster with the spec that is in effect.
    pub cluster: Arc<EtcdCluster>,
    /// The added fields of the spec.
    pub added: added::ClusterSpec,
    pub desired: Desired,
    /// The cluster ID and the migration state.
    pub record: Record,
    /// The request to replace the data. `desired` reports an invalid request.
    pub request: Option<RestoreRequest>,
    /// Where the current data came from.
    pub provenance: Provenance,
}

impl ParsedCluster {
    /// Parses the cached EtcdCluster.
    pub fn of(objects: &ClusterObjects) -> Result<Arc<Self>, KubernetesError> {
        Self::new(objects, Effective::of(objects)?)
    }

    /// Fails if the spec in effect is invalid.
    pub fn new(objects: &ClusterObjects, effective: Effective) -> Result<Arc<Self>, KubernetesError> {
        let cluster = Arc::clone(&effective.cluster);
        let (record, request) = (formed::record(&cluster), RestoreRequest::of(&*cluster).transpose());
        Ok(Arc::new(Self {
            desired: desired(objects, &effective, &record, request.as_ref().err())?,
            added: effective.added,
            record,
            request: request.ok().flatten(),
            provenance: render::lineage(&cluster),
            cluster,
        }))
    }
}
