//! `EtcdBackup`: one backup of a cluster. `spec.bootstrap.from` of an EtcdCluster names the same stores.

use kube::{CustomResource, KubeSchema};
use quorate_plan::status::Condition;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{rules, scalars, template::Template};

/// What is backed up, and where to.
#[derive(CustomResource, KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::duplicated_attributes, reason = "each column has a type and a path of its own")]
#[kube(
    group = "quorate.dev",
    version = "v1alpha1",
    kind = "EtcdBackup",
    plural = "etcdbackups",
    category = "quorate",
    namespaced,
    status = "EtcdBackupStatus",
    derive = "PartialEq",
    doc = "One backup of an etcd cluster. What it put into the store stays there when this object is deleted.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Complete")].reason"#,
        description = "What is done, or what became of it."
    ),
    printcolumn(name = "Revision", type_ = "integer", json_path = ".status.revision"),
    printcolumn(name = "Size", type_ = "string", json_path = ".status.size"),
    printcolumn(name = "Place", type_ = "string", json_path = ".status.place", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[x_kube(validation = rules::backup_stays())]
#[serde(rename_all = "camelCase")]
pub struct EtcdBackupSpec {
    /// The EtcdCluster, in the same namespace.
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub cluster: String,
    /// Where the backup is put.
    pub store: BackupStore,
    /// Whether the backup is not proven by a restore. It may then turn out to be worth nothing when it is needed.
    #[serde(default, deserialize_with = "scalars::flag", skip_serializing_if = "std::ops::Not::not")]
    #[schemars(extend("nullable" = true))]
    pub skip_verification: bool,
    /// How long other backups of this cluster are kept, such as 14d or 36h: older ones are deleted once this one is proven. None
    /// is deleted when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::keep())]
    pub keep: Option<String>,
    /// What the Pod that makes the backup has beside the operator's own: metadata and spec of a Pod, merged strategically. Its
    /// serviceAccountName gives it the identity of a cloud, and its container is named backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Template>")]
    pub pod_template: Option<serde_json::Value>,
}

/// Backups that are taken regularly.
#[derive(KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupPolicy {
    /// Where they are put.
    pub store: BackupStore,
    /// When, as a CronJob says it: minute, hour, day of the month, month and day of the week, in UTC. "0 3 * * *" is every night at
    /// three. One that is due while the last one is not over is left out.
    #[schemars(length(max = rules::SCHEDULE_LENGTH))]
    #[x_kube(validation = rules::schedule())]
    pub schedule: String,
    /// Whether what happens between backups is recorded as well, so that the data comes back as it was at any moment.
    #[serde(default, deserialize_with = "scalars::flag", skip_serializing_if = "std::ops::Not::not")]
    #[schemars(extend("nullable" = true))]
    pub continuous: bool,
    /// How long they are kept, such as 14d or 36h; for ever when absent. The newest one that was proven stays however old it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::keep())]
    pub keep: Option<String>,
    /// As in an EtcdBackup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Template>")]
    pub pod_template: Option<serde_json::Value>,
}

impl BackupPolicy {
    /// Each of them.
    pub fn backup_of(&self, cluster: String) -> EtcdBackupSpec {
        let Self { store, keep, pod_template, .. } = self.clone();
        EtcdBackupSpec { cluster, store, skip_verification: false, keep, pod_template }
    }
}

/// Where backups are kept: exactly one of url and claimName.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = rules::one_store())]
#[serde(rename_all = "camelCase")]
pub struct BackupStore {
    /// An object store: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX. On one machine also a folder,
    /// file:///FOLDER.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::URL_LENGTH))]
    #[x_kube(validation = rules::store_url())]
    pub url: Option<String>,
    /// A claim of the same namespace: backups are kept on its volume. A new cluster also begins with what a member of any etcd
    /// cluster left there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub claim_name: Option<String>,
    /// A folder on that volume or below that URL. For a restore also a file of `etcdctl snapshot save`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// A Secret of the same namespace with the settings of the object store, such as AWS_ACCESS_KEY_ID, each under its name. When
    /// absent, the identity of the Pod is used. On one machine they are variables of the environment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub secret_name: Option<String>,
}

impl BackupStore {
    /// The store as a program names it, which has the volume of the claim at `mount`.
    pub fn address(&self, mount: &str) -> String {
        let base = self.url.as_deref().unwrap_or(mount);
        match &self.path {
            Some(path) => format!("{}/{}", base.trim_end_matches('/'), path.trim_matches('/')),
            None => base.to_owned(),
        }
    }
}

/// The backup that a new cluster begins with.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupSource {
    /// Where it is kept.
    pub store: BackupStore,
    /// Whose backup it is, as NAMESPACE/NAME. When absent, that of a cluster with the namespace and name of the new one, or of
    /// the only one that the store knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::namespace_and_name())]
    pub cluster: Option<String>,
    /// The data as it was then: a time such as 2026-12-19T10:04:59Z, or a revision in quotes. Where no changes were recorded that is the
    /// newest backup of then or before. Everything that is there when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::TIME_LENGTH))]
    #[x_kube(validation = rules::moment())]
    pub at: Option<String>,
}

/// What a person wants a cluster to go on with in place of its data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct DataRequest {
    /// When it was asked for: the same again is another request.
    pub asked: String,
    /// Where the data is.
    pub from: BackupSource,
}

/// What became of a backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct EtcdBackupStatus {
    /// Complete and Failed, as a Job has them.
    pub conditions: Vec<Condition>,
    /// Where the backup lies in the store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub place: Option<String>,
    /// The revision of its data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// Its size in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<i64>,
    /// Its size for people.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<String>,
    /// The time of its data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    /// Whether it was restored for a test and found to hold what the cluster held.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub verified: bool,
}

impl EtcdBackupStatus {
    /// Whether the condition of that name is `True`.
    pub fn is(&self, kind: &str) -> bool {
        self.conditions.iter().any(|one| one.kind == kind && one.status == "True")
    }

    /// Whether nothing more happens.
    pub fn is_over(&self) -> bool {
        self.is("Complete") || self.is("Failed")
    }
}
