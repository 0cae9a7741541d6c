//! One cluster on Kubernetes: what it shares with others, its objects, and what is remembered of them between passes.

use std::{collections::BTreeMap, sync::Arc};

use jiff::Timestamp;
use parking_lot::Mutex;
use quorate_api::EtcdCluster;
use quorate_etcd::OperatorCredentials;
use quorate_pki::Password;
use quorate_plan::{MemberName, backups::Backups, status::ClusterStatus};
use tokio::sync::{Notify, mpsc};

use super::{guards::Guards, volumes::Volumes};
use crate::{
    api_server::{cluster::ClusterObjects, writes::ApiWriter},
    cache::{store::Key, users::UserStore},
    certificates::{CertificateRequests, ClusterCertificates, Secrets},
    render::Surroundings,
    resources::update_in_place::InPlaceUpdates,
};

/// What all clusters share.
pub struct Shared {
    /// What writes, and what the watches have shown.
    pub writer: ApiWriter,
    /// What the members' guards are asked with.
    pub guards: Guards,
    /// The operator's own image.
    pub image: String,
    /// The domain of the Kubernetes cluster.
    pub cluster_domain: String,
    /// The Secrets that were read.
    pub secrets: Secrets,
    /// The members that the member controller has to look at.
    pub members_due: mpsc::UnboundedSender<Key>,
    /// What kept the objects of a member from being made, last.
    pub setbacks: Mutex<BTreeMap<Key, String>>,
    /// How the backups of each cluster go, once the backup controller has looked.
    pub backups: Mutex<BTreeMap<Key, Backups>>,
    /// The EtcdUsers.
    pub users: UserStore,
}

impl Shared {
    /// What the Pods of a namespace depend on beside their EtcdMembers.
    pub(crate) fn surroundings(&self, namespace: &str) -> Surroundings {
        Surroundings {
            namespace: namespace.to_owned(),
            cluster_domain: self.cluster_domain.clone(),
            member_image: self.image.clone(),
        }
    }

    /// The certificates of a cluster.
    pub(crate) fn certificates<'c>(&'c self, cluster: &'c EtcdCluster) -> ClusterCertificates<'c> {
        ClusterCertificates { secrets: &self.secrets, cluster, cluster_domain: &self.cluster_domain }
    }

    /// Has the member controller look at a member.
    pub(super) fn enqueue_member(&self, member: Key) {
        // The receiver ends with the process only.
        let _ = self.members_due.send(member);
    }
}

/// One cluster on Kubernetes.
pub struct KubernetesPlatform {
    pub(super) shared: Arc<Shared>,
    pub(super) objects: ClusterObjects,
    /// Notified of what happens to its objects.
    pub(super) changed: Arc<Notify>,
    pub(super) volumes: Volumes,
    /// Since when which member's data is seen to be lost; counted anew by the next operator.
    pub(super) lost: Mutex<BTreeMap<MemberName, Timestamp>>,
    /// Since when each Pod, by its UID, is seen to be ready or not.
    pub(super) seen: Mutex<BTreeMap<(String, bool), Timestamp>>,
    pub(super) credentials: OperatorCredentials,
    /// That of its administrator, if it has one; `None` until that was looked for.
    pub(super) password: Mutex<Option<Option<Password>>>,
    pub(super) in_place: InPlaceUpdates,
    pub(super) requests: CertificateRequests,
}

impl KubernetesPlatform {
    /// Takes the cluster of that name and UID; `changed` is notified of what happens to its objects.
    pub fn new(shared: Arc<Shared>, key: &Key, uid: String, changed: Arc<Notify>) -> Self {
        Self {
            objects: ClusterObjects::new(shared.writer.clone(), key, uid),
            shared,
            changed,
            volumes: Volumes::default(),
            lost: Mutex::default(),
            seen: Mutex::default(),
            credentials: OperatorCredentials::default(),
            password: Mutex::default(),
            in_place: InPlaceUpdates::default(),
            requests: CertificateRequests::default(),
        }
    }

    /// The status that is shown, also while one of the cluster's members can't be read.
    pub fn shown(&self) -> Option<ClusterStatus> {
        self.objects.status()
    }
}

impl Drop for KubernetesPlatform {
    fn drop(&mut self) {
        self.shared.users.in_etcd.lock().remove(&self.objects.uid);
    }
}
