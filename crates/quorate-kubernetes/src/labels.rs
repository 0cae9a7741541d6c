//! The labels, annotations and names that identify the objects of a cluster.

use std::collections::BTreeMap;

use quorate_plan::Side;

/// The operator's field manager name for server-side apply.
pub(crate) const MANAGER: &str = "quorate";
/// Label on every object of a cluster: the name of the EtcdCluster.
pub const CLUSTER: &str = "quorate.dev/cluster";
/// Label on a member's Pod and PVC: the member name.
pub const MEMBER: &str = "quorate.dev/member";
/// Label on every object of a cluster: the UID of the EtcdCluster, which distinguishes it from a previous
/// cluster with the same name.
pub const CLUSTER_UID: &str = "quorate.dev/cluster-uid";
/// Annotation on a Pod, PVC, Service or PodDisruptionBudget: a hash of the inputs that it was rendered from.
pub const FINGERPRINT: &str = "quorate.dev/fingerprint";
/// Annotation on any object: which of its labels and annotations are from `spec.commonMetadata`, as JSON. Absent if none is.
pub(crate) const COMMON_METADATA: &str = "quorate.dev/common-metadata";
/// Annotation on a Pod: the parts of the Pod template that can be updated in place, as JSON. Absent if there
/// are none.
pub(crate) const CHANGED_IN_PLACE: &str = "quorate.dev/changed-in-place";
/// Annotation on a PVC: the serial number from which its member's name is derived. It outlives the member.
/// On an EtcdCluster, it is the highest serial number recorded as used.
pub(crate) const SERIAL: &str = "quorate.dev/serial";
/// Annotation on a PVC: the etcd version that its member was created for.
pub const VERSION: &str = "quorate.dev/version";
/// Annotation on a PVC: its member's TLS settings and trusted CAs, as JSON. Absent for plaintext.
pub(crate) const TRANSPORT: &str = "quorate.dev/transport";
/// Annotation on an EtcdCluster: its UID and the etcd cluster ID, written when the cluster forms. It survives
/// the loss of the status.
pub const FORMED: &str = "quorate.dev/formed";
/// On an EtcdCluster: `<uid>/<json>` with the known-good configuration, and what is known about the spec's.
pub(crate) const CONFIGURATIONS: &str = "quorate.dev/configurations";
/// Annotation on an EtcdMember: the time at which a restart was requested.
pub const RESTART: &str = "quorate.dev/restart-requested";
/// Annotation on an EtcdCluster: the time at which a rolling restart was requested, like the annotation that
/// `kubectl rollout restart` sets on built-in workloads.
pub const RESTART_ALL: &str = "quorate.dev/restartedAt";
/// Annotation on an EtcdCluster: the time at which a CA rotation was requested.
pub const ROTATE: &str = "quorate.dev/rotateCertificates";
/// Annotation on a migrated EtcdCluster: its UID, a slash, and [`Join`](quorate_plan::join::Join) as JSON.
pub const JOIN: &str = "quorate.dev/join";
/// Like [`JOIN`], but holds a [`JoinRequest`](quorate_plan::join::JoinRequest).
pub const JOIN_REQUEST: &str = "quorate.dev/join-request";
/// Annotation on an EtcdCluster: a request to replace its data ([`RestoreRequest`](crate::render::RestoreRequest) as
/// JSON). The EtcdMember that receives the new data has the same annotation.
pub const REPLACE_DATA: &str = "quorate.dev/replace-data";
/// On an EtcdCluster: why the operator refused and removed the last [`REPLACE_DATA`] request.
pub(crate) const REPLACE_DATA_REFUSED: &str = "quorate.dev/replace-data-refused";
/// Annotation on the operator's Lease: the clusters whose status cannot be written, as a JSON map from `NAMESPACE/NAME` to the
/// age of the status in seconds.
pub(crate) const OUTDATED: &str = "quorate.dev/outdated";
/// Annotation on an EtcdMember that restores in place: the ID of the etcd cluster whose data it replaces.
pub const REPLACES: &str = "quorate.dev/replaces";
/// Annotation on an EtcdMember that restores: the restored data must have authentication enabled.
pub(crate) const REQUIRES_AUTH: &str = "quorate.dev/requires-auth";
/// Annotation on an EtcdCluster that was restored: the etcd cluster ID, a slash, and the message of the `Restored`
/// condition. It is written together with [`FORMED`].
pub(crate) const RESTORED: &str = "quorate.dev/restored";
/// Annotation on an EtcdCluster that was restored: the etcd cluster ID, a slash, and its lineage as JSON. It is
/// written together with [`FORMED`].
pub const LINEAGE: &str = "quorate.dev/lineage";
/// Annotation on an EtcdCluster: any change of its value requests a check of the backup store.
pub(crate) const CHECK_BACKUPS: &str = "quorate.dev/check-backups";
/// Annotation on an EtcdCluster with `spec.backup`: the operator's image, from which the Pods that the `quorate`
/// command creates copy the binary.
pub(crate) const OPERATOR_IMAGE: &str = "quorate.dev/operator-image";
/// Annotation on an EtcdMember: the operator's registry mirror and pull Secrets, as JSON. Absent if it has neither.
pub const IMAGE_PULL: &str = "quorate.dev/image-pull";
/// Annotation on an EtcdMember: the version of the default resources that its cluster was created with.
pub const RESOURCE_DEFAULTS: &str = "quorate.dev/resource-defaults";
/// Annotation on an EtcdMember: the last eviction of its Pod by the kubelet, as JSON.
pub(crate) const EVICTION: &str = "quorate.dev/eviction";
/// Annotation on a Pod whose CPU or memory the operator has resized in place.
pub(crate) const RESIZED: &str = "quorate.dev/resized";
/// Annotation on an EtcdMember: when its last update in place took effect.
pub(crate) const UPDATED_IN_PLACE: &str = "quorate.dev/updated-in-place";
/// Pod annotation: when a certificate in the member's Secret was last replaced.
pub(crate) const CERTIFICATES_CHANGED: &str = "quorate.dev/certificates-changed";
/// Annotation on a finished EtcdBackup: its name, a slash, and its status as JSON. Tools such as Velero restore an
/// object without its status.
pub const RESULT: &str = "quorate.dev/result";
/// Annotation on a scheduled EtcdBackup that is a retry: the number of consecutive failures before it.
pub(crate) const RETRY: &str = "quorate.dev/retry";
/// Annotation on a Secret that a cluster has inherited: the UIDs of the clusters that had it before, separated by commas,
/// or `from-backup` if the user has supplied it.
pub(crate) const INHERITED_FROM: &str = "quorate.dev/inherited-from";
/// Annotation on an EtcdCluster that starts from a backup: which credentials it has inherited, as `UID/JSON`.
pub(crate) const INHERITANCE: &str = "quorate.dev/inheritance";
/// Label on a PVC whose data was replaced, and on a Secret that was set aside: the name of the EtcdCluster. The PVC's
/// member labels are removed.
pub const FORMER_DATA_OF: &str = "quorate.dev/former-data-of";
/// Annotation on an EtcdMember: its replacement was requested.
pub const REPLACE: &str = "quorate.dev/replace-requested";
/// Annotation on an EtcdMember that was created in a planned move: the name of the member that it replaces.
pub(crate) const SUCCEEDS: &str = "quorate.dev/succeeds";
/// Annotation on an EtcdMember: the largest size in `spec.storage` that its volume has satisfied. A volume can be
/// larger for other reasons, such as a manual expansion, and shrinks only if the spec drops below this size.
pub(crate) const VOLUME_SIZE: &str = "quorate.dev/volume-size";
/// Label on a Pod that takes, checks or lists backups: the name of the EtcdCluster. The Pod has no member labels,
/// because Services and PodDisruptionBudgets select Pods by them.
pub const BACKUP_OF: &str = "quorate.dev/backup-of";
/// Label on every Pod that mounts a backup store: a hash of the PVC's name, which may be too long for a label.
pub(crate) const STORE: &str = "quorate.dev/store";
/// Annotation on a Pod that requires the node of the other Pods with its [`STORE`] label.
pub(crate) const FOLLOWS_STORE: &str = "quorate.dev/follows-store";
/// Label on a change log recorder Pod: the name of the EtcdCluster.
pub const RECORDS: &str = "quorate.dev/records";
/// Label on an EtcdBackup that its cluster's schedule created.
pub(crate) const SCHEDULED: &str = "quorate.dev/scheduled";
/// Label on a scheduled EtcdBackup that was created because the change log got long. The value is the backup's
/// retention period in seconds.
pub const EXTRA: &str = "quorate.dev/extra";
/// Label on a scheduled EtcdBackup that was created because users or CAs have changed.
pub const INTERIM: &str = "quorate.dev/interim";
/// The Pod condition of the readiness gate. It is true when the cluster has formed and the member is a voter
/// that is not leaving.
pub const IN_SERVICE: &str = "quorate.dev/in-service";
/// Annotation on a Pod: whether the cluster autoscaler may evict the Pod to remove its node.
pub const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";
/// Annotation on a Pod: Karpenter must not remove the Pod's node to save cost.
pub(crate) const DO_NOT_DISRUPT: &str = "karpenter.sh/do-not-disrupt";
/// The recommended Kubernetes label for the application name.
pub const APP_NAME: &str = "app.kubernetes.io/name";
/// The recommended Kubernetes label for the instance: the name of the EtcdCluster.
pub const APP_INSTANCE: &str = "app.kubernetes.io/instance";
/// The recommended Kubernetes label for the managing tool.
pub(crate) const APP_MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// The labels that are reserved for the operator and cannot be overridden.
pub const RESERVED: [&str; 6] = [CLUSTER, CLUSTER_UID, MEMBER, APP_NAME, APP_INSTANCE, APP_MANAGED_BY];
/// The etcd container in a member's Pod.
pub const CONTAINER: &str = "etcd";
/// The main container of a backup or recorder Pod.
pub const BACKUP_CONTAINER: &str = "backup";
/// The task of the Pod that reads the credentials in a backup. It has the resources of the etcd container.
pub(crate) const CREDENTIALS_TASK: &str = "credentials";
/// The init container that copies the guard into a member's Pod.
pub const INIT_CONTAINER: &str = "guard";

/// Returns the name of the client Service, which routes to members that are serving.
pub fn client_service(cluster: &str) -> String {
    cluster.to_owned()
}

/// Returns the name of the headless Service through which members find each other.
pub fn peer_service(cluster: &str) -> String {
    format!("{cluster}-peers")
}

/// Returns the name of the Secret that holds the peer or client CAs.
pub fn authority_secret(cluster: &str, side: Side) -> String {
    format!("{cluster}-{side}-ca")
}

/// Returns the name of the Secret with the copy of the external certificates that are in use.
pub(crate) fn source_secret(cluster: &str) -> String {
    format!("{cluster}-tls-source")
}

/// Returns the name of the Secret that holds a member's certificates.
pub fn member_secret(member: &str) -> String {
    format!("{member}-tls")
}

/// Returns the name of the Secret that holds the client certificate.
pub(crate) fn client_secret(cluster: &str) -> String {
    format!("{cluster}-client")
}

/// Returns the name of the Secret with the key that masks the digests in encrypted backups.
pub(crate) fn digest_key_secret(cluster: &str) -> String {
    format!("{cluster}-backup-key")
}

/// Returns the name of the Secret that holds the admin credentials.
pub fn login_secret(cluster: &str) -> String {
    format!("{cluster}-login")
}

/// Returns the name of the cert-manager Certificate, and its Secret, that members present for peer or client
/// TLS.
pub(crate) fn issued_secret(cluster: &str, side: Side) -> String {
    format!("{cluster}-{side}-issued")
}

/// Returns the name of the cert-manager Certificate, and its Secret, that clients present.
pub(crate) fn issued_client_secret(cluster: &str) -> String {
    format!("{cluster}-issued")
}

/// Annotation on an EtcdCluster without `spec.version`: the version of the backup that it starts from, as `UID/JSON`.
pub(crate) const BACKUP_VERSION: &str = "quorate.dev/backup-version";

/// Annotation on an EtcdMember: its volume is the only one left of its cluster, so the member drops the other
/// members from the membership when it starts.
pub(crate) const SOLE_VOLUME: &str = "quorate.dev/alone";

/// The labels that Velero sets on every object that it restores.
pub(crate) const VELERO: [&str; 2] = ["velero.io/backup-name", "velero.io/restore-name"];

/// Returns the names of the Velero backup and restore that created an object with these labels.
pub(crate) fn velero_restore(labels: &BTreeMap<String, String>) -> Option<String> {
    let [backup, restore] = VELERO.map(|name| labels.get(name));
    Some(format!("{}/{}", backup?, restore?))
}
