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
use quorate_plan::{
    Contents, MemberName, MissingRole, PodSettings, ProblemKind, Sides, backlog::Backlog, backups::Backups,
    status::ClusterStatus,
};
use tokio::sync::{Notify, mpsc};

use super::{
    backup_query::{CredentialsFetch, RevisionFetch},
    guards::Guards,
    idle::Idleness,
    nodes::Nodes,
    parsed::ParsedCluster,
    pod_gaps::PodGaps,
    restore_source::RestoreSource,
    volumes::{LookupCache, Volumes},
};
use crate::{
    api_server::{
        cluster::{ClusterObjects, hash},
        writes::ApiWriter,
    },
    cache::{
        pod_wait::PodWait,
        store::Key,
        users::{CredentialSpecs, UserStore},
    },
    certificates::{CertificateRequests, ClusterCertificates, Secrets},
    error::{ExceededQuota, KubernetesError},
    render::RenderContext,
    resources::update_in_place::InPlaceUpdates,
};

/// Why the objects of a member could not be created.
#[derive(Debug, Clone)]
pub(crate) struct CreationError {
    /// The generation of the EtcdMember that they were rendered from.
    pub generation: Option<i64>,
    pub kind: ProblemKind,
    pub message: String,
}

/// The clients, caches and settings that all clusters share.
pub(crate) struct Shared {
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
    pub creation_errors: Mutex<BTreeMap<Key, CreationError>>,
    /// The backup status of each cluster that the backup controller has observed.
    pub backups: Mutex<BTreeMap<Key, Backups>>,
    /// The EtcdUser cache.
    pub users: UserStore,
    /// The quota that last rejected one of each member's objects.
    pub exceeded_quotas: Mutex<BTreeMap<Key, ExceededQuota>>,
    /// Why each member keeps a certificate that is due for replacement.
    pub rejected_certificates: Mutex<BTreeMap<Key, Sides<Option<String>>>>,
    /// The backlog of each recorded cluster.
    pub backlogs: Mutex<BTreeMap<Key, Backlog>>,
    /// The clusters whose etcd refused the operator in the last observation, by UID.
    pub missing_roles: Mutex<BTreeMap<String, MissingRole>>,
    /// The users whose Secrets hold a password that etcd rejects, by cluster UID.
    pub rejected_logins: Mutex<BTreeMap<String, BTreeSet<String>>>,
    /// The clusters that are [idle](super::idle).
    pub idle: Mutex<BTreeSet<Key>>,
    /// Which Secrets the EtcdUsers name, for their passwords and for their credentials.
    pub credential_specs: CredentialSpecs,
    /// The Lease that the operator holds, as `NAMESPACE/NAME`.
    pub lease: Option<String>,
}

impl Shared {
    /// Creates the state with empty caches. `members_due` is the queue of the member controller.
    pub(crate) fn new(
        writer: ApiWriter,
        image: String,
        cluster_domain: String,
        namespaces: &[String],
        members_due: mpsc::UnboundedSender<Key>,
        lease: Option<String>,
    ) -> Self {
        Self {
            secrets: Secrets::new(writer.clone()),
            writer,
            guards: Guards::default(),
            image,
            cluster_domain,
            members_due,
            creation_errors: Mutex::default(),
            backups: Mutex::default(),
            users: UserStore::new(namespaces),
            exceeded_quotas: Mutex::default(),
            rejected_certificates: Mutex::default(),
            backlogs: Mutex::default(),
            missing_roles: Mutex::default(),
            rejected_logins: Mutex::default(),
            idle: Mutex::default(),
            credential_specs: CredentialSpecs::default(),
            lease,
        }
    }

    /// Returns a cached EtcdCluster, unless it cannot be parsed.
    pub(crate) fn cluster(&self, key: &Key) -> Option<Arc<EtcdCluster>> {
        self.writer.stores.clusters.get(&key.namespace, &key.name)?.object.clone().ok()
    }

    /// Returns the role that the operator lacks in a cluster's etcd.
    pub(crate) fn missing_role(&self, cluster: &EtcdCluster) -> Option<MissingRole> {
        self.missing_roles.lock().get(cluster.metadata.uid.as_ref()?).cloned()
    }

    /// Returns access to a cluster's certificates.
    pub(crate) fn certificates<'c>(&'c self, cluster: &'c EtcdCluster) -> ClusterCertificates<'c> {
        let lacks_role = self.missing_role(cluster).is_some();
        ClusterCertificates {
            secrets: &self.secrets,
            cluster,
            cluster_domain: &self.cluster_domain,
            lacks_role,
            rejected: &self.rejected_certificates,
        }
    }

    /// Returns the operator settings that are needed to render Pods in a namespace.
    pub(crate) fn render_context(&self, namespace: &str) -> RenderContext {
        RenderContext {
            namespace: namespace.to_owned(),
            cluster_domain: self.cluster_domain.clone(),
            member_image: self.image.clone(),
        }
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
pub(crate) struct KubernetesPlatform {
    pub(super) shared: Arc<Shared>,
    pub(crate) objects: ClusterObjects,
    /// The EtcdCluster that the first stage of this pass has parsed, until the observation takes it over.
    pub(super) ensured: Mutex<Option<Arc<ParsedCluster>>>,
    /// Whether the cluster had no client Service after the last attempt to create it.
    pub(super) lacks_service: Mutex<bool>,
    /// The Pod settings of the spec that the API server has last refused in a trial, and how.
    pub(super) pod_refusal: Mutex<Option<Box<(PodSettings, ProblemKind)>>>,
    /// The EtcdCluster that this pass has observed. An idle cluster keeps none.
    pub(super) observed: Mutex<Option<Arc<ParsedCluster>>>,
    /// Notified when any of the cluster's objects changes.
    pub(super) changed: Arc<Notify>,
    pub(super) volumes: Volumes,
    pub(super) nodes: Nodes,
    pub(super) pod_gaps: PodGaps,
    pub(super) pod_waits: LookupCache<Option<PodWait>>,
    pub(super) restore_source: RestoreSource,
    /// The UIDs of the Pods whose tolerations are in order. A restarted operator examines each Pod once more.
    pub(super) examined_pods: Mutex<BTreeSet<String>>,
    /// When each member's data was first observed to be lost, or on a terminating PVC. An operator restart resets these times.
    pub(super) data_lost_since: Mutex<BTreeMap<MemberName, (Contents, Timestamp)>>,
    /// When each Pod was first observed in its current readiness state, keyed by UID and that state.
    pub(super) readiness_since: Mutex<BTreeMap<(String, bool), Timestamp>>,
    /// The last report of each guard that has measured a problem, by member name.
    pub(super) resource_reports: Mutex<BTreeMap<String, (ContainerId, ResourceReport)>>,
    pub(super) credentials: OperatorCredentials,
    /// The admin password, if the cluster has one. The outer `None` means that it has not been read yet.
    pub(super) password: Mutex<Option<Option<Password>>>,
    /// The progress of reading the credentials from the backup that a new cluster starts from.
    pub(super) backup_credentials: Mutex<Option<Box<CredentialsFetch>>>,
    /// The reasons and notes of the Events about inherited credentials that have yet to be sent.
    pub(crate) pending_events: Mutex<Vec<(&'static str, String)>>,
    /// The progress of reading how far the backups reach, before PVCs are adopted.
    pub(super) backup_revision: Mutex<Option<Box<RevisionFetch>>>,
    /// The passwords of the users that have `spec.password`, as of the last observation.
    pub(crate) user_passwords: Mutex<BTreeMap<String, Password>>,
    pub(super) in_place: InPlaceUpdates,
    /// The number of consecutive passes in which a transient error kept one of the cluster's objects from being written.
    pub(super) transient_failures: Mutex<u32>,
    pub(super) requests: CertificateRequests,
    pub(super) idleness: Mutex<Idleness>,
}

impl KubernetesPlatform {
    /// Creates the platform for the cluster with this key and UID. The caller must notify `changed` when any
    /// of the cluster's objects changes.
    pub(crate) fn new(shared: Arc<Shared>, key: &Key, uid: String, changed: Arc<Notify>) -> Self {
        Self {
            objects: ClusterObjects::new(shared.writer.clone(), key, uid),
            shared,
            ensured: Mutex::default(),
            lacks_service: Mutex::default(),
            pod_refusal: Mutex::default(),
            observed: Mutex::default(),
            changed,
            volumes: Volumes::default(),
            nodes: Nodes::default(),
            pod_gaps: PodGaps::default(),
            pod_waits: LookupCache::default(),
            restore_source: RestoreSource::default(),
            examined_pods: Mutex::default(),
            data_lost_since: Mutex::default(),
            readiness_since: Mutex::default(),
            resource_reports: Mutex::default(),
            credentials: OperatorCredentials::default(),
            password: Mutex::default(),
            backup_credentials: Mutex::default(),
            pending_events: Mutex::default(),
            backup_revision: Mutex::default(),
            user_passwords: Mutex::default(),
            in_place: InPlaceUpdates::default(),
            transient_failures: Mutex::default(),
            requests: CertificateRequests::default(),
            idleness: Mutex::default(),
        }
    }

    /// Returns the EtcdCluster as this pass has observed it, so that a step never acts on an edit that the planner has
    /// not seen. Fails like [`ClusterObjects::cluster`], so that no step follows a deletion.
    pub(crate) fn parsed(&self) -> Result<Arc<ParsedCluster>, KubernetesError> {
        self.objects.cluster()?;
        self.observed
            .lock()
            .clone()
            .map_or_else(|| ParsedCluster::from_cache(&self.objects), Ok)
    }

    /// Returns whether the observed spec replaces a member when its node is drained, instead of letting it be evicted.
    pub(super) fn moves_on_drain(&self) -> bool {
        self.observed
            .lock()
            .as_ref()
            .is_some_and(|parsed| parsed.cluster.spec.replaces_on_drain())
    }

    /// Returns a hash of everything that the cluster's own Secrets depend on, or `None` if that is unknown.
    pub(super) async fn secret_inputs(&self) -> Option<u64> {
        let cluster = self.objects.cluster().ok()?;
        let external = self.shared.certificates(&cluster).external_versions().await.ok()?;
        let users = self.shared.users.all.for_cluster(&self.objects.namespace, &self.objects.name);
        let users = Vec::from_iter(users.iter().map(|user| user.identity.version));

        if self.requests.problem().is_some() {
            return None;
        }
        Some(hash((self.objects.fingerprint(), users, external)))
    }

    /// Returns whether the latest pass relies on an earlier read of the cluster's own Secrets.
    pub(crate) fn skips_secrets(&self) -> bool {
        self.idleness.lock().reuses()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.idleness.lock().is_idle(Timestamp::now())
    }

    /// Tells the other controllers whether the cluster is idle.
    pub(super) fn share_idleness(&self, is_idle: bool) {
        let key = Key::new(&self.objects.namespace, &self.objects.name);
        let mut idle_clusters = self.shared.idle.lock();
        if is_idle {
            idle_clusters.insert(key);
        } else {
            idle_clusters.remove(&key);
        }
    }

    /// Returns the published status, even if one of the cluster's EtcdMembers cannot be parsed.
    pub(crate) fn published(&self) -> Option<ClusterStatus> {
        self.objects.status()
    }
}

impl Drop for KubernetesPlatform {
    fn drop(&mut self) {
        self.share_idleness(false);
        self.shared.rejected_logins.lock().remove(&self.objects.uid);
        self.shared.missing_roles.lock().remove(&self.objects.uid);
        self.shared.users.in_etcd.lock().remove(&self.objects.uid);
    }
}
