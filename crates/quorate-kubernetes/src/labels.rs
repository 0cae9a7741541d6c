//! The labels, annotations and names by which the objects of a cluster are found.

use quorate_plan::Side;

/// The name under which the operator owns fields of objects, for server-side apply.
pub const MANAGER: &str = "quorate";
/// On every object of a cluster: the name of the EtcdCluster.
pub const CLUSTER: &str = "quorate.dev/cluster";
/// On the Pod and the claim of a member: its name.
pub const MEMBER: &str = "quorate.dev/member";
/// On every object of a cluster: the UID of the EtcdCluster, which tells it from another of the same name.
pub const CLUSTER_UID: &str = "quorate.dev/cluster-uid";
/// Annotation of a Pod, a Service and a PodDisruptionBudget: a hash of what it was made from.
pub const FINGERPRINT: &str = "quorate.dev/fingerprint";
/// Annotation of a Pod: what it has of the template that can be changed in place, as JSON; absent when that is nothing.
pub const CHANGED_IN_PLACE: &str = "quorate.dev/changed-in-place";
/// Annotation of a claim: which name of the cluster its member bears. It outlives the member.
pub const SERIAL: &str = "quorate.dev/serial";
/// Annotation of a claim: the version of etcd that its member was made for.
pub const VERSION: &str = "quorate.dev/version";
/// Annotation of a claim: how its member is reached, and whom it trusts, as JSON; absent for plain text.
pub const TRANSPORT: &str = "quorate.dev/transport";
/// Annotation of an EtcdCluster: its UID and etcd's ID of the cluster, written when it formed. It outlives a lost status.
pub const FORMED: &str = "quorate.dev/formed";
/// Annotation of an EtcdMember: when a person asked for a restart.
pub const RESTART: &str = "quorate.dev/restart-requested";
/// Annotation of an EtcdCluster: when a person asked for a restart of all its members, as `kubectl rollout restart` writes
/// it for workloads of Kubernetes.
pub const RESTART_ALL: &str = "quorate.dev/restartedAt";
/// Annotation of an EtcdCluster: when a person asked for new certificate authorities.
pub const ROTATE: &str = "quorate.dev/rotateCertificates";
/// Annotation of an EtcdCluster that others formed: its UID, a slash, and [`Join`](quorate_plan::join::Join) as JSON.
pub const JOIN: &str = "quorate.dev/join";
/// The same for [`JoinRequest`](quorate_plan::join::JoinRequest).
pub const JOIN_REQUEST: &str = "quorate.dev/join-request";
/// Annotation of an EtcdCluster: what a person wants it to go on with in place of its data, as JSON
/// ([`DataRequest`](quorate_api::DataRequest)). The member that gets that bears the same.
pub const REPLACE_DATA: &str = "quorate.dev/replace-data";
/// Label of a claim whose data was replaced: the name of the EtcdCluster. It has none of a member's labels any more.
pub const FORMER_DATA_OF: &str = "quorate.dev/former-data-of";
/// Annotation of an EtcdMember: a person asked to have it replaced.
pub const REPLACE: &str = "quorate.dev/replace-requested";
/// Label of the Pod that makes a backup: the name of the EtcdCluster. It has none of a member's labels, by which clients and
/// budgets find Pods.
pub const BACKUP_OF: &str = "quorate.dev/backup-of";
/// Label of the Pod that records the changes of a cluster: the name of the EtcdCluster.
pub const RECORDS: &str = "quorate.dev/records";
/// Label of an EtcdBackup that the schedule of its cluster asked for.
pub const SCHEDULED: &str = "quorate.dev/scheduled";
/// The condition of a Pod that opens the readiness gate: the cluster formed, and the member is a voter that stays.
pub const IN_SERVICE: &str = "quorate.dev/in-service";
/// Annotation of a Pod: whether the cluster autoscaler may evict it to remove its node.
pub const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";
/// What runs, in the label that Kubernetes recommends for it.
pub const APP_NAME: &str = "app.kubernetes.io/name";
/// Which one of them it is: the name of the EtcdCluster.
pub const APP_INSTANCE: &str = "app.kubernetes.io/instance";
/// Who looks after it.
pub const APP_MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// The labels that are the operator's own: nobody may choose another value.
pub const OWN: [&str; 6] = [CLUSTER, CLUSTER_UID, MEMBER, APP_NAME, APP_INSTANCE, APP_MANAGED_BY];
/// The container of etcd in a member's Pod.
pub const CONTAINER: &str = "etcd";
/// The container that makes a backup.
pub const BACKUP_CONTAINER: &str = "backup";
/// The init container that copies the guard into a member's Pod.
pub const INIT_CONTAINER: &str = "guard";

/// The Service for clients: it points at members that serve.
pub fn client_service(cluster: &str) -> String {
    cluster.to_owned()
}

/// The headless Service by which members find each other.
pub fn peer_service(cluster: &str) -> String {
    format!("{cluster}-peers")
}

/// The Secret with the authorities of a side.
pub fn authority_secret(cluster: &str, side: Side) -> String {
    format!("{cluster}-{side}-ca")
}

/// The Secret with the certificates of a member.
pub fn member_secret(member: &str) -> String {
    format!("{member}-tls")
}

/// The Secret with a certificate for clients.
pub fn client_secret(cluster: &str) -> String {
    format!("{cluster}-client")
}

/// The name of the Secret with the password of a cluster's administrator.
pub fn login_secret(cluster: &str) -> String {
    format!("{cluster}-login")
}

/// The Secret, and the Certificate of cert-manager, of what the members show on a side.
pub fn issued_secret(cluster: &str, side: Side) -> String {
    format!("{cluster}-{side}-issued")
}

/// The Secret, and the Certificate of cert-manager, of what clients show.
pub fn issued_client_secret(cluster: &str) -> String {
    format!("{cluster}-issued")
}

/// Annotation of an EtcdMember: no other volume of its cluster is left, so it forgets the other members at its start.
pub const ALONE: &str = "quorate.dev/alone";
