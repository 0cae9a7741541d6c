//! The state that all clusters share, and the state that each cluster keeps between reconcile passes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use jiff::Timestamp;
use parking_lot::Mutex;
use quorate_api::EtcdCluster;
use quorate_etcd::OperatorCredentials;
use quorate_member::guard::protocol::ResourceReport;
use quorate_pki::Password;
use quorate_plan::{MemberName, backups::Backups, status::ClusterStatus};
use tokio::sync::{Notify, mpsc};

use super::{
    credentials_fetch::Fetch, guards::Guards, nodes::Nodes, restore_source::RestoreSource, volumes::Volumes,
};
use crate::{
    api_server::{cluster::ClusterObjects, writes::ApiWriter},
    cache::{store::Key, users::UserStore},
    certificates::{CertificateRequests, ClusterCertificates, Secrets},
    render::RenderContext,
    resources::update_in_place::InPlaceUpdates,
};

/// The clients, caches and settings that all clusters share.
pub struct Shared {
    /// Writes to the API server, and holds the watch caches.
    pub writer: ApiWriter,
    /// The HTTP client for the members' guards.
    pub guards: Guards,
    /// The operator's own image.
    pub image: String,
    /// The DNS domain of the Kubernetes cluster.
    pub cluster_domain: String,
    /// The Secret cache.
    pub secrets: Secrets,
    /// Queues members for the member controller.
    pub members_due: mpsc::UnboundedSender<Key>,
    /// The last error that prevented each member's objects from being created.
    pub setbacks: Mutex<BTreeMap<Key, String>>,
    /// The backup status of each cluster that the backup controller has observed.
    pub backups: Mutex<BTreeMap<Key, Backups>>,
    /// The EtcdUser cache.
    pub users: UserStore,
}

impl Shared {
    /// Returns the operator settings that are needed to render Pods in a namespace.
    pub(crate) fn render_context(&self, namespace: &str) -> RenderContext {
        RenderContext {
            namespace: namespace.to_owned(),
            cluster_domain: self.cluster_domain.clone(),
            member_image: self.image.clone(),
        }
    }

    /// Returns access to a cluster's certificates.
    pub(crate) fn certificates<'c>(&'c self, cluster: &'c EtcdCluster) -> ClusterCertificates<'c> {
        ClusterCertificates { secrets: &self.secrets, cluster, cluster_domain: &self.cluster_domain }
    }

    /// Queues a member for the member controller.
    pub(super) fn enqueue_member(&self, member: Key) {
        // The receiver lives as long as the process.
        let _ = self.members_due.send(member);
    }
}

/// The UID of a Pod and the start time of its etcd container.
type ContainerId = (String, Option<Timestamp>);

/// The Kubernetes platform for one cluster.
pub struct KubernetesPlatform {
    pub(super) shared: Arc<Shared>,
    pub(crate) objects: ClusterObjects,
    /// Notified when any of the cluster's objects changes.
    pub(super) changed: Arc<Notify>,
    pub(super) volumes: Volumes,
    pub(super) nodes: Nodes,
    pub(super) restore_source: RestoreSource,
    /// The UIDs of the Pods whose tolerations are in order. A restarted operator examines each Pod once more.
    pub(super) examined: Mutex<BTreeSet<String>>,
    /// When each member's data was first observed to be lost. An operator restart resets these times.
    pub(super) lost: Mutex<BTreeMap<MemberName, Timestamp>>,
    /// When each Pod was first observed in its current readiness state, keyed by UID and that state.
    pub(super) seen: Mutex<BTreeMap<(String, bool), Timestamp>>,
    /// The last report of each guard that has measured a problem, by member name.
    pub(super) resource_reports: Mutex<BTreeMap<String, (ContainerId, ResourceReport)>>,
    pub(super) credentials: OperatorCredentials,
    /// The admin password, if the cluster has one. The outer `None` means that it has not been read yet.
    pub(super) password: Mutex<Option<Option<Password>>>,
    /// The progress of reading the credentials from the backup that a new cluster starts from.
    pub(super) backup_credentials: Mutex<Option<Box<Fetch>>>,
    /// The passwords of the users that have `spec.password`, as of the last observation.
    pub(super) user_passwords: Mutex<BTreeMap<String, Password>>,
    /// The UID of a Pod whose guard is too old to take a snapshot while authentication is enabled.
    pub(super) old_guard: Mutex<Option<String>>,
    pub(super) in_place: InPlaceUpdates,
    /// The number of consecutive passes in which a transient error kept one of the cluster's objects from being written.
    pub(super) transient_failures: Mutex<u32>,
    pub(super) requests: CertificateRequests,
}

impl KubernetesPlatform {
    /// Creates the platform for the cluster with this key and UID. The caller must notify `changed` when any
    /// of the cluster's objects changes.
    pub fn new(shared: Arc<Shared>, key: &Key, uid: String, changed: Arc<Notify>) -> Self {
        Self {
            objects: ClusterObjects::new(shared.writer.clone(), key, uid),
            shared,
            changed,
            volumes: Volumes::default(),
            nodes: Nodes::default(),
            restore_source: RestoreSource::default(),
            examined: Mutex::default(),
            lost: Mutex::default(),
            seen: Mutex::default(),
            resource_reports: Mutex::default(),
            credentials: OperatorCredentials::default(),
            password: Mutex::default(),
            backup_credentials: Mutex::default(),
            user_passwords: Mutex::default(),
            old_guard: Mutex::default(),
            in_place: InPlaceUpdates::default(),
            transient_failures: Mutex::default(),
            requests: CertificateRequests::default(),
        }
    }

    /// Returns whether a member is replaced when its node is drained, instead of being evicted.
    pub(super) fn moves_on_drain(&self) -> bool {
        self.objects.added().spec.replaces_on_drain()
    }

    /// Returns the published status, even if one of the cluster's EtcdMembers cannot be parsed.
    pub fn shown(&self) -> Option<ClusterStatus> {
        self.objects.status()
    }
}

impl Drop for KubernetesPlatform {
    fn drop(&mut self) {
        self.shared.secrets.rejected.lock().remove(&self.objects.uid);
        self.shared.users.in_etcd.lock().remove(&self.objects.uid);
    }
}
