//! What members are built from, and what a cluster remembers about that. [`crate::configuration`] has the rules.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Deref,
    time::Duration,
};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::record::SecurityRecord;
use crate::{name::MemberName, options::EtcdOptions, transport::Transport, version::EtcdVersion};

/// Everything that a member is built from, except for its TLS settings and its storage.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Configuration {
    /// The etcd version.
    pub version: EtcdVersion,
    /// The etcd options and the environment.
    pub options: EtcdOptions,
    /// The settings of the Pod, on Kubernetes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<PodSettings>,
}

/// The part of a configuration that only Kubernetes has. The planner only compares and copies these settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PodSettings {
    /// The image, unless it is the default image of the etcd version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// The pull policy of the image.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image_pull_policy: Option<String>,
    /// The Pod template, as JSON with sorted keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub template: Option<String>,
}

/// A member template: the settings that etcd is started with. A member keeps its template until a rolling
/// update replaces it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberTemplate {
    /// The etcd version.
    pub version: EtcdVersion,
    /// The etcd options.
    pub options: EtcdOptions,
    /// The listeners and trusted CAs.
    pub transport: Transport,
}

/// What the planner has chosen for one member. A platform builds members only from this type, and cannot create it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberConfig {
    pub(crate) template: MemberTemplate,
    pub(crate) pod: Option<PodSettings>,
}

impl MemberConfig {
    /// Returns a configuration that the planner has not chosen, for the bugs that the simulator injects.
    #[doc(hidden)]
    pub fn unplanned(template: MemberTemplate) -> Self {
        Self { template, pod: None }
    }

    /// Returns the version, the options and the listeners.
    pub fn template(&self) -> &MemberTemplate {
        &self.template
    }

    /// Returns the settings of the Pod. Only a member on Kubernetes has any.
    pub fn pod(&self) -> Option<&PodSettings> {
        self.pod.as_ref()
    }
}

impl Deref for MemberConfig {
    type Target = MemberTemplate;

    fn deref(&self) -> &MemberTemplate {
        &self.template
    }
}

/// What a platform stores about a cluster's configurations. A lost record is derived again from the members.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ConfigurationRecord {
    /// The configuration that has served in this cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub known_good: Option<Box<Configuration>>,
    /// The spec's configuration, if it differs and has been tried.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub candidate: Option<Box<Candidate>>,
    /// How the cluster was last seen to be secured.
    #[serde(skip_serializing_if = "SecurityRecord::is_default")]
    pub security: SecurityRecord,
    /// The [generations](crate::creations) of the users' passwords, by user. The first generation, 0, is omitted.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub password_generations: BTreeMap<String, u32>,
}

/// What is known about a configuration that has not replaced the known-good configuration yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Candidate {
    /// The configuration. The other fields say nothing about any other edit.
    pub configuration: Configuration,
    /// Whether the configuration has passed a trial since its last failure.
    pub has_passed_trial: bool,
    /// The last failure. It is kept during a retry, for the backoff.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<CandidateFailure>,
    /// The members that get the configuration although it is rejected, because they have failed without it since they last
    /// failed with it. A member that was discarded for that reason stays listed until a new member takes its place.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub needed_by: BTreeSet<MemberName>,
}

/// Why a candidate was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CandidateFailure {
    /// What failed.
    pub kind: FailureKind,
    /// The member that failed, or beside which the trial ran.
    pub member: MemberName,
    /// The error.
    pub message: String,
    /// When the failure was observed.
    pub at: Timestamp,
    /// The delay before the candidate is tried again.
    pub backoff: Duration,
}

/// How a candidate has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureKind {
    /// A trial has failed, and no member was changed.
    Trial,
    /// A member has failed with the candidate.
    #[serde(alias = "Inconclusive")]
    Member,
    /// No node has accepted a member's Pod together with its volume. A member with a new volume may find a node.
    Placement,
}
