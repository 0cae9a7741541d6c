//! The options of a Pod for a [`StoreTask`](super::StoreTask).

use k8s_openapi::api::core::v1::{EnvVar, Pod};
use quorate_backup::{pod, timeline::Provenance};

use super::{literal, names::BACKUPS};
use crate::labels;

/// What a task needs in addition to its defaults.
#[derive(Debug, Clone, Default)]
pub struct TaskOptions {
    /// Arguments to add to the command line.
    pub arguments: Vec<String>,
    /// The etcd cluster ID. It is passed in the environment.
    pub cluster_id: Option<String>,
    /// Whether the task writes to the store.
    pub writes: bool,
}

impl TaskOptions {
    /// Returns the options with which a check tells the store of a restore.
    pub(crate) fn announcing(provenance: Provenance) -> Self {
        if provenance.is_successor() {
            Self { arguments: provenance.flags(), writes: true, cluster_id: None }
        } else {
            Self::default()
        }
    }

    /// Applies the options to the task's Pod.
    pub fn apply(&self, pod: &mut Pod) {
        let containers = pod.spec.iter_mut().flat_map(|spec| &mut spec.containers);
        for container in containers.filter(|container| container.name == labels::BACKUP_CONTAINER) {
            container
                .command
                .get_or_insert_default()
                .extend(self.arguments.iter().map(|word| literal(word)));

            if let Some(id) = &self.cluster_id {
                let variable =
                    EnvVar { name: pod::CLUSTER_ID.into(), value: Some(literal(id)), value_from: None };
                container.env.get_or_insert_default().push(variable);
            }

            if self.writes {
                let mounts = container.volume_mounts.iter_mut().flatten();
                for mount in mounts.filter(|mount| mount.name == BACKUPS) {
                    mount.read_only = None;
                }
            }
        }
    }
}
