//! Why something failed on Kubernetes, in words for a person. All of it stands in one place, so that people read one language.

use std::fmt;

use kube::{Resource, core::Status};
use quorate_etcd::{IdentityError, http::Fault};
use quorate_join::JoinError;
use quorate_pki::PkiError;
use quorate_plan::{MemberName, Side, transport::AuthorityId};

/// Why a verb failed on Kubernetes.
#[derive(Debug, thiserror::Error)]
pub enum KubernetesError {
    /// The API server refused a call, or did not answer.
    #[error(transparent)]
    Call(#[from] CallError),
    /// An object can't be made from the spec.
    #[error(transparent)]
    Render(#[from] RenderError),
    /// A guard was not told.
    #[error(transparent)]
    Guard(#[from] GuardError),
    /// The cluster's object is gone, or another one bears its name.
    #[error("EtcdCluster {0} is gone")]
    Gone(String),
    /// The object can't be read.
    #[error("{kind} {name} can't be read: {why}; correct it with kubectl edit")]
    Malformed {
        /// Its kind.
        kind: &'static str,
        /// Its name.
        name: String,
        /// What does not fit.
        why: String,
    },
    /// The spec breaks a rule that the API server did not apply.
    #[error("the spec of EtcdCluster {name} is refused: {why}")]
    Refused {
        /// Its name.
        name: String,
        /// The rules, and what to do.
        why: String,
    },
    /// What a destructive step relied on is not so any more.
    #[error("{member} is not as it was seen a moment ago; nothing is removed before the next look")]
    Stale {
        /// The member.
        member: String,
    },
    /// A certificate can't be made.
    #[error(transparent)]
    Leaf(#[from] LeafError),
    /// The operator has no certificates of its own to talk to members with.
    #[error("members can't be talked to under TLS: {0}")]
    Talk(#[from] IdentityError),
    /// The cluster that others run can't be joined.
    #[error(transparent)]
    Join(#[from] JoinError),
    /// A Secret is gone.
    #[error("Secret {0} is gone; restore it from a copy")]
    NoSecret(String),
    /// A member's object is not there.
    #[error("member {0} does not exist")]
    NoSuchMember(MemberName),
    /// An object of another one's is where the operator's own should be.
    #[error("{kind} {name} is there and is not the operator's; rename the cluster, or delete that object")]
    Foreign {
        /// Its kind.
        kind: &'static str,
        /// Its name.
        name: String,
    },
}

/// The cause that the API server's namespace life cycle gives when it refuses to make an object.
const NAMESPACE_TERMINATING: &str = "NamespaceTerminating";

/// A call to the API server that did not do what it should.
#[derive(Debug, thiserror::Error)]
#[error("{verb} {kind} {name}: {}", words(.source))]
pub struct CallError {
    verb: &'static str,
    kind: String,
    name: String,
    #[source]
    source: Box<kube::Error>,
}

impl CallError {
    /// What the API server answered, if it did.
    fn status(&self) -> Option<&Status> {
        if let kube::Error::Api(status) = &*self.source { Some(status) } else { None }
    }

    /// Whether the object is not there (any more).
    pub fn not_found(&self) -> bool {
        self.status().is_some_and(Status::is_not_found)
    }

    /// Whether an object of that name is there already.
    pub fn already_exists(&self) -> bool {
        self.status().is_some_and(Status::is_already_exists)
    }

    /// Whether the object is not the one, or not in the state, that was read.
    pub fn conflict(&self) -> bool {
        self.status().is_some_and(Status::is_conflict)
    }

    /// Whether nothing can be made in the namespace any more.
    pub(crate) fn namespace_ends(&self) -> bool {
        let details = self.status().and_then(|status| status.details.as_ref());
        details
            .is_some_and(|details| details.causes.iter().any(|cause| cause.reason == NAMESPACE_TERMINATING))
    }

    /// Whether OpenShift refused a Pod for what it may be in its namespace, such as its user.
    pub(crate) fn breaks_constraints(&self) -> bool {
        self.status().is_some_and(|status| status.message.contains("any security context constraint"))
    }

    /// Whether the API server understood it and does not do it, as it is.
    pub fn refused(&self) -> bool {
        self.status()
            .is_some_and(|Status { code, .. }| matches!(code, 400..500) && ![409, 429].contains(code))
    }

    /// Whether the same call may do what it should a moment later: the API server is away, or busy.
    pub fn passes(&self) -> bool {
        self.status().is_none_or(|status| [409, 429, 503, 504].contains(&status.code))
    }
}

/// The API server's own sentence, where there is one.
fn words(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) => format!("{} ({})", status.message, status.code),
        other => other.to_string(),
    }
}

/// A call that did not do what it should, of the verb and kind.
pub(crate) fn failed<K>(verb: &'static str, name: &str, source: kube::Error) -> CallError
where
    K: Resource,
    K::DynamicType: Default,
{
    let kind = K::kind(&K::DynamicType::default()).into_owned();
    CallError { verb, kind, name: name.to_owned(), source: Box::new(source) }
}

/// Why an object can't be made.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RenderError {
    /// A template of the spec does not fit the type it is for.
    #[error("{template} does not do for {object}: {why}; {remedy}", remedy = .template.remedy())]
    Template {
        /// The field of the EtcdCluster.
        template: Template,
        /// What was to be made, such as `Pod demo-x4k2p`.
        object: String,
        /// What is wrong, and where in the template.
        why: String,
    },
    /// Nobody would ever learn that the member serves.
    #[error("{object} is not made: {why}")]
    NeverReady {
        /// What was to be made.
        object: String,
        /// Which version it has, and which one does.
        why: String,
    },
    /// A value has no form in JSON, which no value from an API server can be.
    #[error("{object} can't be written as JSON: {why}")]
    Unwritable {
        /// What was to be made.
        object: String,
        /// What the writer said.
        why: String,
    },
}

/// A field that is merged into an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Template {
    /// `spec.podTemplate`.
    Pod,
    /// `spec.services.client`.
    ClientService,
    /// `spec.podTemplate` of an EtcdBackup.
    Backup,
}

impl Template {
    fn remedy(self) -> &'static str {
        match self {
            Self::Pod | Self::ClientService => "correct it in the EtcdCluster",
            Self::Backup => "make another EtcdBackup",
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

/// Why a Secret can't be made as it should be.
#[derive(Debug, thiserror::Error)]
pub enum LeafError {
    /// There is nobody to sign.
    #[error(
        "nobody signs {0} certificates: the Secret of the {0} authorities is missing or damaged; restore it from a copy"
    )]
    NobodySigns(Side),
    /// An authority that the member is to trust is nowhere to be found.
    #[error(
        "the certificate of the {side} authority {id} is missing; restore the Secret of the {side} authorities from a copy"
    )]
    Unknown {
        /// Of which side.
        side: Side,
        /// Which one.
        id: AuthorityId,
    },
    /// Members would refuse it.
    #[error(
        "a {side} certificate that {id} signed can't be used before every member trusts that authority; add the certificate \
         of the former one to those that are to be trusted"
    )]
    NotTrusted {
        /// Of which side.
        side: Side,
        /// Who signed it.
        id: AuthorityId,
    },
    /// It could not be made.
    #[error(transparent)]
    Pki(#[from] PkiError),
}

/// Why a guard was not told.
#[derive(Debug, thiserror::Error)]
pub enum GuardError {
    /// It did not answer.
    #[error("the guard of member {member} did not answer: {source}")]
    Silent {
        /// Which member.
        member: String,
        /// Why.
        #[source]
        source: Fault,
    },
    /// It refused.
    #[error("the guard of member {member} refused ({what}): {why}")]
    Refused {
        /// Which member.
        member: String,
        /// What it was asked for.
        what: &'static str,
        /// What it said.
        why: String,
    },
    /// It came with an operator that did not ask for this yet.
    #[error(
        "the guard of member {0} is too old for this; give the member a new Pod with `quorate restart {0}`"
    )]
    Older(String),
    /// It has no address.
    #[error("member {0} has no Pod with an address yet")]
    NoAddress(String),
}
