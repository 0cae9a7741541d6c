//! Errors of the Kubernetes platform. They are defined in one module to keep their wording consistent.

mod answer;

use std::fmt;

use kube::{Resource, core::Status};
use quorate_api::{Amount, Quantity};
use quorate_etcd::{IdentityError, http::HttpError};
use quorate_join::JoinError;
use quorate_pki::PkiError;
use quorate_plan::{MemberName, ProblemKind, Side, transport::CaId};

use self::answer::Answer;

/// An error from an operation on the Kubernetes platform.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
pub enum KubernetesError {
    /// The API server rejected a request or did not respond.
    #[error(transparent)]
    Call(#[from] CallError),
    /// An object cannot be rendered from the spec.
    #[error(transparent)]
    Render(#[from] RenderError),
    /// A request to a member's guard failed.
    #[error(transparent)]
    Guard(#[from] GuardError),
    /// The EtcdCluster was deleted, is being deleted, or was replaced by another with the same name.
    #[error("EtcdCluster {0} was deleted")]
    Gone(String),
    /// An object cannot be deserialized.
    #[error("cannot parse {kind} {name}: {reason}; fix it with kubectl edit")]
    Malformed {
        kind: &'static str,
        name: String,
        /// The deserialization error.
        reason: String,
    },
    /// The spec violates a validation rule that the API server did not enforce.
    #[error("invalid spec in EtcdCluster {name}: {reason}")]
    Refused {
        name: String,
        /// The violated rules and how to fix the spec.
        reason: String,
    },
    /// A member's objects changed after the observation that a destructive step was based on.
    #[error(
        "member {member} changed since it was last observed; nothing is removed until it is observed again"
    )]
    Stale { member: String },
    /// A certificate cannot be issued or used.
    #[error(transparent)]
    Leaf(#[from] LeafError),
    /// The operator has no usable certificates for its own connections to the members.
    #[error("cannot connect to the members over TLS: {0}")]
    Talk(#[from] IdentityError),
    /// An existing cluster cannot be migrated.
    #[error(transparent)]
    Join(#[from] JoinError),
    /// A required Secret does not exist.
    #[error("Secret {0} is missing; restore it from a backup copy")]
    NoSecret(String),
    /// The EtcdMember does not exist.
    #[error("member {0} does not exist")]
    NoSuchMember(MemberName),
    /// An object that the operator does not manage has a name that the operator needs.
    #[error(
        "{kind} {name} already exists and is not managed by the operator; delete it or use another cluster name"
    )]
    Foreign { kind: &'static str, name: String },
}

impl KubernetesError {
    /// Returns whether the error only shows that the EtcdCluster or its namespace is being deleted.
    pub(crate) fn is_caused_by_deletion(&self) -> bool {
        match self {
            Self::Gone(_) => true,
            Self::Call(error) => {
                error.is_namespace_terminating() || (error.not_found() && error.kind == quorate_api::KIND)
            }
            _ => false,
        }
    }

    /// Returns what the error proves about the spec.
    pub(crate) fn problem_kind(&self) -> ProblemKind {
        match self {
            Self::Refused { .. } | Self::Render(RenderError::Template { .. }) => ProblemKind::Invalid,
            Self::Foreign { .. } => ProblemKind::Denied,
            Self::Call(error) => error.problem_kind(),
            _ => ProblemKind::NotApplied,
        }
    }

    /// Returns whether the deletion of a Secret, or of another object that a Pod needs, can lead to this error.
    pub(crate) fn may_be_caused_by_missing_object(&self) -> bool {
        matches!(self, Self::Leaf(_) | Self::NoSecret(_) | Self::Render(RenderError::NeverReady { .. }))
    }
}

/// Builds the error for an object that would not work as it is rendered.
pub(crate) fn unworkable(object: String, cause: impl ToString) -> KubernetesError {
    RenderError::NeverReady { object, reason: cause.to_string() }.into()
}

/// The status cause that the API server returns when it rejects a create in a terminating namespace.
const NAMESPACE_TERMINATING: &str = "NamespaceTerminating";
/// The status cause for a resize that requests more than the Pod's node has, since Kubernetes 1.36.
const NODE_CAPACITY: &str = "NodeCapacity";

/// The resources of a ResourceQuota that a new object would exceed.
#[derive(Debug, Clone)]
pub(crate) struct ExceededQuota(pub Vec<QuotaUsage>);

/// One resource of an [`ExceededQuota`].
#[derive(Debug, Clone)]
pub(crate) struct QuotaUsage {
    pub resource: String,
    pub requested: Amount,
    pub used: Amount,
    pub limit: Amount,
}

impl ExceededQuota {
    /// Parses the API server's `exceeded quota: NAME, requested: pods=1, used: pods=3, limited: pods=3`.
    pub(crate) fn parse(message: &str) -> Option<Self> {
        let (_, rest) = message.split_once("exceeded quota: ")?;
        let (_, rest) = rest.split_once(", requested: ")?;
        let (requested, rest) = rest.split_once(", used: ")?;
        let (used, limits) = rest.split_once(", limited: ")?;

        let mut usages = Vec::new();
        for entry in requested.split(',') {
            let (resource, _) = entry.split_once('=')?;
            usages.push(QuotaUsage {
                resource: resource.to_owned(),
                requested: find_amount(requested, resource)?,
                used: find_amount(used, resource)?,
                limit: find_amount(limits, resource)?,
            });
        }

        Some(Self(usages))
    }
}

/// Looks up a resource in a list such as `pods=3,cpu=500m`.
fn find_amount(list: &str, resource: &str) -> Option<Amount> {
    let text = list
        .split(',')
        .find_map(|entry| entry.strip_prefix(resource)?.strip_prefix('='))?;
    Quantity(text.to_owned()).parse()
}

/// A failed request to the API server.
#[derive(Debug, thiserror::Error)]
#[error("failed to {verb} {kind} {name}: {}", describe(.source))]
pub struct CallError {
    verb: &'static str,
    kind: String,
    name: String,
    #[source]
    source: Box<kube::Error>,
}

impl CallError {
    /// Returns the status from the API server's response, if there was one.
    fn status(&self) -> Option<&Status> {
        if let kube::Error::Api(status) = &*self.source {
            Some(status)
        } else {
            None
        }
    }

    fn answer(&self) -> Answer {
        Answer::new(self.status())
    }

    /// Returns what the error proves about the spec.
    pub(crate) fn problem_kind(&self) -> ProblemKind {
        self.answer().problem_kind()
    }

    /// Returns whether the object does not exist.
    pub(crate) fn not_found(&self) -> bool {
        self.status().is_some_and(Status::is_not_found)
    }

    /// Returns whether an object with the same name already exists.
    pub(crate) fn already_exists(&self) -> bool {
        self.status().is_some_and(Status::is_already_exists)
    }

    /// Returns whether the object was modified or replaced after it was read.
    pub fn conflict(&self) -> bool {
        self.status().is_some_and(Status::is_conflict)
    }

    /// Returns whether the request is not permitted.
    pub(crate) fn is_forbidden(&self) -> bool {
        self.answer() == Answer::Forbidden
    }

    /// Returns whether the request was rejected because the namespace is terminating.
    pub(crate) fn is_namespace_terminating(&self) -> bool {
        self.has_cause(NAMESPACE_TERMINATING)
    }

    /// Returns whether a resize was rejected because the Pod's node is too small.
    pub(crate) fn exceeds_node(&self) -> bool {
        self.has_cause(NODE_CAPACITY)
    }

    fn has_cause(&self, reason: &str) -> bool {
        let details = self.status().and_then(|status| status.details.as_ref());
        details.is_some_and(|details| details.causes.iter().any(|cause| cause.reason == reason))
    }

    /// Returns the usage of the ResourceQuota that rejected the object.
    pub(crate) fn exceeded_quota(&self) -> Option<ExceededQuota> {
        ExceededQuota::parse(&self.status()?.message)
    }

    /// Returns whether OpenShift's security context constraints rejected a Pod, for example for its user ID.
    pub(crate) fn breaks_constraints(&self) -> bool {
        self.status()
            .is_some_and(|status| status.message.contains("any security context constraint"))
    }

    /// Returns whether a container's requests or limits were rejected. A request above a LimitRange's default limit
    /// fails validation. The LimitRange's own checks have no status cause.
    pub(crate) fn breaks_limit_range(&self) -> bool {
        let Some(status) = self.status() else {
            return false;
        };

        let mut causes = status.details.iter().flat_map(|details| &details.causes);
        let has_invalid_request = causes.any(|cause| cause.field.contains(".resources.requests"));
        let is_out_of_range = status.code == 403 && status.message.contains(" per Container is ");
        has_invalid_request || is_out_of_range
    }

    /// Returns whether the API server rejected the request itself. Any other error proves nothing.
    pub(crate) fn is_refusal(&self) -> bool {
        self.answer().is_refusal()
    }

    /// Returns whether the next attempt is likely to succeed.
    pub(crate) fn is_transient(&self) -> bool {
        self.answer().is_transient()
    }
}

/// Formats an error, using the API server's own message and status code if it responded.
fn describe(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) if lacks_image(status) => format!(
            "{} ({}); the podTemplate adds a container without an image, so check its name: the operator's containers are \
             etcd (backup in a backup Pod) and the init container guard",
            status.message, status.code
        ),
        kube::Error::Api(status) => format!("{} ({})", status.message, status.code),
        other => other.to_string(),
    }
}

fn lacks_image(status: &Status) -> bool {
    let mut causes = status.details.iter().flat_map(|details| &details.causes);
    causes.any(|cause| cause.reason == "FieldValueRequired" && cause.field.ends_with("].image"))
}

/// Builds the error for a failed request on an object of kind `K`. `verb` completes "failed to ...".
pub(crate) fn failed<K>(verb: &'static str, name: &str, source: kube::Error) -> CallError
where
    K: Resource,
    K::DynamicType: Default,
{
    let kind = K::kind(&K::DynamicType::default()).into_owned();
    CallError { verb, kind, name: name.to_owned(), source: Box::new(source) }
}

/// An error from rendering a Kubernetes object.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RenderError {
    /// A template in the spec is not valid for the object that it is merged into.
    #[error("invalid {template} for {object}: {reason}; {remedy}", remedy = .template.remedy())]
    Template {
        /// The spec field that holds the template.
        template: Template,
        /// The object being rendered, such as `Pod demo-x4k2p`.
        object: String,
        /// The problem and its location in the template.
        reason: String,
    },
    /// The member's Pod would never become ready, for example because its etcd version has no readiness endpoint,
    /// or because it lacks a Secret.
    #[error("cannot create {object}: {reason}")]
    NeverReady {
        /// The object being rendered.
        object: String,
        /// The cause and its remedy.
        reason: String,
    },
    /// A value cannot be serialized as JSON. This cannot happen to values read from an API server.
    #[error("cannot serialize {object} as JSON: {reason}")]
    Unwritable {
        /// The object being rendered.
        object: String,
        /// The serialization error.
        reason: String,
    },
}

/// A spec field that is merged into a rendered object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Template {
    /// `spec.podTemplate`.
    Pod,
    /// `spec.services.client`.
    ClientService,
    /// `spec.podTemplate` of an EtcdBackup, or `spec.backup.podTemplate` for a recorder.
    Backup,
}

impl Template {
    fn remedy(self) -> &'static str {
        match self {
            Self::Pod | Self::ClientService => "fix it in the EtcdCluster",
            Self::Backup => "create a new EtcdBackup, or fix spec.backup.podTemplate in the EtcdCluster",
        }
    }
}

impl fmt::Display for Template {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Pod | Self::Backup => "spec.podTemplate",
            Self::ClientService => "spec.services.client",
        })
    }
}

/// An error from issuing the certificates of a Secret.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
pub enum LeafError {
    /// No CA is available to sign the certificate.
    #[error(
        "cannot issue {0} certificates: the {0} CA Secret is missing or corrupt; restore the Secret from a \
         backup copy"
    )]
    NobodySigns(Side),
    /// The certificate of a CA that the member must trust cannot be found.
    #[error(
        "the certificate of {side} CA {id} is missing; restore the Secret of the {side} CA from a backup copy"
    )]
    Unknown { side: Side, id: CaId },
    /// Some members do not trust the certificate's issuer yet and would reject the certificate.
    #[error("cannot use a {side} certificate signed by CA {id} until every member trusts that CA")]
    NotTrusted {
        side: Side,
        /// The CA that signed the certificate.
        id: CaId,
    },
    /// Generating or parsing a key or certificate failed.
    #[error(transparent)]
    Pki(#[from] PkiError),
}

/// A failed request to a member's guard.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
pub enum GuardError {
    /// The guard did not respond.
    #[error("the guard of member {member} did not respond: {source}")]
    NoResponse {
        member: String,
        #[source]
        source: HttpError,
    },
    /// The guard rejected the request.
    #[error("the guard of member {member} rejected the {what} request: {reason}")]
    Refused {
        member: String,
        /// The request: `start` or `snapshot`.
        what: &'static str,
        /// The body of the guard's response.
        reason: String,
    },
    /// The guard has too old a protocol, or does not know the request.
    #[error(
        "the guard of member {0} is too old for this version of Quorate; recreate its Pod with `quorate restart {0}`, or \
         delete the Pod if the member is down"
    )]
    TooOld(String),
    /// The member has no Pod, or the Pod has no IP address.
    #[error("member {0} has no Pod with an IP address yet")]
    NoAddress(String),
}
