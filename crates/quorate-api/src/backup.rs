//! The `EtcdBackup` resource, and the backup types that `spec.backup` and `spec.bootstrap.from` of an
//! EtcdCluster share with it.

use kube::{CustomResource, KubeSchema};
use quorate_plan::status::Condition;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{ExtraBackupsSpec, backup_rules, rules, scalars, template::Template};

/// Specifies the cluster to back up and the backup store. The cluster and store fields are immutable.
#[derive(CustomResource, KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::duplicated_attributes, reason = "each printer column has its own type and path")]
#[kube(
    group = "quorate.dev",
    version = "v1alpha1",
    kind = "EtcdBackup",
    plural = "etcdbackups",
    category = "quorate",
    namespaced,
    status = "EtcdBackupStatus",
    derive = "PartialEq",
    doc = "EtcdBackup requests a single backup of an etcd cluster. Deleting this object does not delete the \
           backup from the store.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Complete")].reason"#,
        description = "The progress or result of the backup."
    ),
    printcolumn(name = "Revision", type_ = "integer", json_path = ".status.revision"),
    printcolumn(name = "Size", type_ = "string", json_path = ".status.size"),
    printcolumn(name = "Place", type_ = "string", json_path = ".status.place", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[x_kube(validation = rules::backup_immutable())]
#[serde(rename_all = "camelCase")]
pub struct EtcdBackupSpec {
    /// Name of the EtcdCluster to back up, in the same namespace. Immutable.
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub cluster: String,
    /// Backup store to write the backup to. Immutable.
    pub store: BackupStore,
    /// Skips the test restore that verifies the backup. An unverified backup may turn out to be unusable when
    /// you need it. Defaults to false.
    #[serde(default, deserialize_with = "scalars::flag", skip_serializing_if = "std::ops::Not::not")]
    #[schemars(extend("nullable" = true))]
    pub skip_verification: bool,
    /// Retention period for the other backups of this cluster, in hours, days or weeks, such as 36h, 14d or
    /// 2w. Older backups are deleted after this backup is verified. If unset, no backups are deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::retention())]
    pub keep: Option<String>,
    /// Customizes the backup Pod. The metadata and spec are applied to the generated Pod as a strategic merge
    /// patch. The container is named "backup". Set serviceAccountName to use a cloud workload identity.
    /// Defaults to spec.backup.podTemplate of the EtcdCluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Template>")]
    pub pod_template: Option<serde_json::Value>,
}

/// Configuration of scheduled backups.
#[derive(KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupPolicy {
    /// Backup store to write the backups to.
    pub store: BackupStore,
    /// Schedule in cron format (minute, hour, day of month, month and day of week), or one of @hourly, @daily,
    /// @weekly, @monthly and @yearly. For example, "0 3 * * *" runs daily at 03:00 UTC, and
    /// "CRON_TZ=Europe/Berlin 0 3 * * *" at 03:00 in that time zone. H stands for a value that differs between
    /// clusters, so "H H * * *" spreads their daily backups over the day. If the previous backup has not finished, the
    /// next one starts afterwards.
    #[schemars(length(max = rules::SCHEDULE_LENGTH))]
    #[x_kube(validation = rules::schedule())]
    pub schedule: String,
    /// Enables point-in-time recovery by recording every change between backups in a change log in the backup
    /// store. Defaults to false.
    #[serde(default, deserialize_with = "scalars::flag", skip_serializing_if = "std::ops::Not::not")]
    #[schemars(extend("nullable" = true))]
    pub continuous: bool,
    /// Backups that are taken between the scheduled ones when the change log gets long, which bounds the time
    /// that a restore spends on replaying it. Applies only if continuous is true.
    #[serde(
        default,
        deserialize_with = "scalars::null_is_default",
        skip_serializing_if = "ExtraBackupsSpec::is_unset"
    )]
    pub extra_backups: ExtraBackupsSpec,
    /// Retention period in hours, days or weeks, such as 36h, 14d or 2w. The newest verified backup is always
    /// kept. If unset, backups are kept indefinitely.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::retention())]
    pub keep: Option<String>,
    /// Compression of new backups and of the change log: zstd or none. Defaults to none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = backup_rules::compression())]
    pub compression: Option<String>,
    /// Encrypts new backups and the change log with age before they are uploaded. Applies to every backup of the
    /// cluster, including those on request and those to other stores. Existing backups are not changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<BackupEncryption>,
    /// Customizes the Pods of the backups and of the change log recorder. The metadata and spec are applied
    /// to the generated Pods as a strategic merge patch, as in an EtcdBackup. Kubernetes only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Template>")]
    pub pod_template: Option<serde_json::Value>,
}

impl EtcdBackupSpec {
    /// Returns the Pod template of this backup, or else that of the cluster's `policy`.
    pub fn effective_template<'t>(
        &'t self,
        policy: Option<&'t BackupPolicy>,
    ) -> Option<&'t serde_json::Value> {
        self.pod_template
            .as_ref()
            .or(policy.and_then(|policy| policy.pod_template.as_ref()))
    }
}

impl BackupPolicy {
    /// Returns the spec of one scheduled backup of `cluster`.
    pub fn backup_of(&self, cluster: String) -> EtcdBackupSpec {
        let Self { store, keep, pod_template, .. } = self.clone();
        EtcdBackupSpec { cluster, store, skip_verification: false, keep, pod_template }
    }

    /// Returns whether new backups are compressed.
    pub fn compresses(&self) -> bool {
        self.compression.as_deref() == Some(backup_rules::ZSTD)
    }

    /// Returns the public keys, or `None` if new backups are not encrypted.
    pub fn recipients(&self) -> Option<&[String]> {
        self.encryption.as_ref().map(|encryption| encryption.recipients.as_slice())
    }

    /// Returns whether new backups carry the cluster's CAs and admin password.
    pub fn includes_credentials(&self) -> bool {
        self.encryption
            .as_ref()
            .is_some_and(|encryption| encryption.include_credentials)
    }
}

/// Client-side encryption of backups.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(
    validation = backup_rules::some_recipients(),
    validation = backup_rules::recipient_format(),
    validation = backup_rules::one_kind()
)]
#[serde(rename_all = "camelCase")]
pub struct BackupEncryption {
    /// One to 16 age public keys, as `age-keygen -y` prints them. The private key of any one of them can restore a
    /// backup. Post-quantum keys (age1pq1) cannot be combined with other keys.
    #[schemars(length(max = backup_rules::RECIPIENTS), transform = backup_rules::bound_recipients)]
    pub recipients: Vec<String>,
    /// Adds the CAs that Quorate manages, with their private keys, and the admin password to each backup, so that
    /// clients keep their certificates and passwords after the loss of the whole cluster. Defaults to false.
    #[serde(default, deserialize_with = "scalars::flag", skip_serializing_if = "std::ops::Not::not")]
    #[schemars(extend("nullable" = true))]
    pub include_credentials: bool,
}

/// The location of the private keys for encrypted backups. Exactly one of secretName and files must be set.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = backup_rules::one_identity())]
#[serde(rename_all = "camelCase")]
pub struct BackupIdentity {
    /// Name of a Secret in the same namespace. Each of its entries is an identity file from `age-keygen`. You can
    /// delete the Secret after the restore. Kubernetes only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub secret_name: Option<String>,
    /// Paths of identity files from `age-keygen`, on the machine that runs `quorate up`. They are read only when the
    /// cluster is created. Not supported on Kubernetes.
    #[serde(default, deserialize_with = "scalars::null_is_default", skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("nullable" = true))]
    pub files: Vec<String>,
}

/// The location of backups. Exactly one of url and claimName must be set.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = rules::one_store())]
#[serde(rename_all = "camelCase")]
pub struct BackupStore {
    /// URL of an object store: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX. Outside
    /// Kubernetes, file:///DIRECTORY or an absolute path selects a directory. Exactly one of url and claimName
    /// must be set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::URL_LENGTH))]
    #[x_kube(validation = rules::store_url())]
    pub url: Option<String>,
    /// Name of a PVC in the same namespace that holds the backups. For a restore, the PVC can instead hold
    /// the data directory of a member of any etcd cluster. Kubernetes only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub claim_name: Option<String>,
    /// Directory on the PVC or under the URL. For a restore, the path can also name a snapshot file written
    /// by `etcdctl snapshot save`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// Name of a Secret in the same namespace with the credentials and settings of the object store, one key
    /// per setting, such as AWS_ACCESS_KEY_ID. If unset, the Pod's identity is used. Outside Kubernetes, set
    /// environment variables with the same names instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub secret_name: Option<String>,
}

impl BackupStore {
    /// Returns the URL or path of the store, for a process that has the PVC mounted at `mount`.
    pub fn address(&self, mount: &str) -> String {
        let base = self.url.as_deref().unwrap_or(mount);
        let base = match base.split_once("://") {
            Some((scheme, rest)) if !scheme.contains('/') => {
                format!("{}://{rest}", scheme.to_ascii_lowercase())
            }
            _ => base.to_owned(),
        };

        match &self.path {
            Some(path) => format!("{}/{}", base.trim_end_matches('/'), path.trim_matches('/')),
            None => base,
        }
    }

    /// Returns whether the stores are the same, or one lies inside the other.
    pub fn overlaps(&self, other: &Self) -> bool {
        let prefix = self.prefix();
        let other_prefix = other.prefix();
        let is_nested = prefix.starts_with(&other_prefix) || other_prefix.starts_with(&prefix);
        self.claim_name == other.claim_name && is_nested
    }

    /// Returns the address with one trailing slash, and without the optional `file://`.
    fn prefix(&self) -> String {
        format!("{}/", self.address("").trim_start_matches("file://").trim_end_matches('/'))
    }
}

/// The backup to restore a cluster from.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupSource {
    /// Backup store that holds the backup.
    pub store: BackupStore,
    /// Cluster that the backup was taken from, as NAMESPACE/NAME. The namespace is _ outside Kubernetes. Defaults
    /// to the namespace and name of the new cluster, or else to the only cluster in the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::namespace_and_name())]
    pub cluster: Option<String>,
    /// Point in time to restore: a time with a time zone, such as 2026-12-19T10:04:59Z, "2026-12-19 10:04 UTC"
    /// or "2026-12-19 11:04 Europe/Berlin", a Unix time such as "@1798270395", or a revision as a quoted string.
    /// Relative times are not allowed. Defaults to latest, the latest available data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::TIME_LENGTH))]
    #[x_kube(validation = rules::restore_point())]
    pub at: Option<String>,
    /// Timeline to restore, as `quorate backup list` shows it, in quotes. Required only if the store has
    /// several timelines of the cluster and none of them succeeds all the others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::TIME_LENGTH))]
    #[x_kube(validation = rules::timeline())]
    pub timeline: Option<String>,
    /// Restores the nearest earlier point if the store cannot reach the requested one. Defaults to false,
    /// which refuses such a restore.
    #[serde(default, deserialize_with = "scalars::flag", skip_serializing_if = "std::ops::Not::not")]
    #[schemars(extend("nullable" = true))]
    pub nearest: bool,
    /// Starts the cluster empty if the store has no backup of it, so that one manifest is right both on the
    /// first day and after a disaster. The cluster never starts empty because the store is unreachable or
    /// its backups are unusable. Defaults to false.
    #[serde(default, deserialize_with = "scalars::flag", skip_serializing_if = "std::ops::Not::not")]
    #[schemars(extend("nullable" = true))]
    pub optional: bool,
    /// Private keys for an encrypted backup or change log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<BackupIdentity>,
    /// Marks the restore as a drill, so that a later restore ignores the backups of this cluster. Otherwise, a
    /// cluster that backs up to the store and name that it was restored from supersedes the history there.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub drill: bool,
}

/// The observed state of the backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct EtcdBackupStatus {
    /// Generation of the resource that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Conditions of the backup. As in a Job, the types are Complete and Failed.
    pub conditions: Vec<Condition>,
    /// Location of the backup in the store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub place: Option<String>,
    /// etcd revision of the backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// Size of the backup in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<i64>,
    /// Size of the backup in human-readable form.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<String>,
    /// Point in time that the backup represents.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    /// True if a test restore confirmed that the backup matches the cluster's data.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub verified: bool,
}

impl EtcdBackupStatus {
    /// Returns whether the condition of type `kind` is `True`.
    pub fn is(&self, kind: &str) -> bool {
        self.conditions
            .iter()
            .any(|condition| condition.kind == kind && condition.status == "True")
    }

    /// Returns whether the backup has completed or failed.
    pub fn is_over(&self) -> bool {
        self.is("Complete") || self.is("Failed")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_scheme_of_an_address_is_lowercased() {
        for (url, address) in
            [("S3://Bucket/A", "s3://Bucket/A"), ("FILE:///My Disk", "file:///My Disk"), ("/A://b", "/A://b")]
        {
            assert_eq!(BackupStore { url: Some(url.into()), ..BackupStore::default() }.address(""), address);
        }
    }
}
