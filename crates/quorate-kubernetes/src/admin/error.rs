//! The errors of the commands, with advice for the user.

use quorate_etcd::{CredentialsError, chain};
use quorate_plan::{recovery::NoSuchSurvivor, restore::Refusal};

use crate::{api_server::client::ConnectError, error::CallError};

/// An error from an operation of a command. The variant determines the exit code.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// The request is invalid or not allowed.
    #[error("{0}")]
    Refused(String),
    /// The cluster, member or resource type does not exist.
    #[error("{0}")]
    NotFound(String),
    /// A Pod did not start in time.
    #[error("{0}")]
    TimedOut(String),
    /// The API server did not respond, or has a problem of its own. A later request may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// The operation failed for another reason.
    #[error("{0}")]
    Failed(String),
}

macro_rules! convert {
    ($variant:ident: $($cause:ty),+) => {
        $(impl From<$cause> for AdminError {
            fn from(cause: $cause) -> Self {
                Self::$variant(cause.to_string())
            }
        })+
    };
}
convert!(Refused: Refusal);
convert!(NotFound: NoSuchSurvivor);
convert!(Failed: CallError, ConnectError, CredentialsError, hyper::http::Error, serde_json::Error, std::io::Error);

/// Returns the error for a failed API call.
///
/// `description` starts the message and names the action and its object, as in `cannot read EtcdCluster x`.
pub(super) fn call_error(server: &str, description: &str, error: &kube::Error) -> AdminError {
    // Match on the status code, because the response for an unknown path has no reason.
    let (kind, reason): (fn(String) -> AdminError, _) = match error {
        kube::Error::Api(status) if status.code == 403 => (
            AdminError::Failed,
            format!(
                "{}; ask an administrator for this permission (see docs/reference/permissions.md)",
                status.message
            ),
        ),
        kube::Error::Api(status) if status.code == 401 => (
            AdminError::Failed,
            format!("{server} rejected your credentials; log in again, or choose another --context"),
        ),
        kube::Error::Api(status) if status.code == 422 => (AdminError::Refused, status.message.clone()),
        kube::Error::Api(status) if status.code == 404 && names_object(status) => {
            (AdminError::NotFound, format!("{}; it may have been deleted in the meantime", status.message))
        }
        kube::Error::Api(status) if status.code == 404 => (
            AdminError::NotFound,
            format!(
                "{server} does not have this resource type ({}); install Quorate with `kubectl apply \
                 --server-side -f deploy/crds.yaml -f deploy/quorate.yaml`, or choose another --context",
                status.message.trim()
            ),
        ),
        kube::Error::Api(status) if status.code == 409 => (
            AdminError::Failed,
            format!(
                "the object was deleted or recreated in the meantime ({}); check its state and try again",
                status.message
            ),
        ),
        kube::Error::Api(status) => {
            let is_transient = status.code == 429 || status.code >= 500;
            let kind = if is_transient {
                AdminError::Unavailable
            } else {
                AdminError::Failed
            };
            (kind, format!("{server} returned status {}: {}", status.code, status.message))
        }
        kube::Error::SerdeError(error) => (
            AdminError::Failed,
            format!("{error}; this binary and the installed CRDs may be from different versions"),
        ),
        error => (
            AdminError::Unavailable,
            format!(
                "no response from {server}: {}; check that it is reachable, or choose another --context",
                chain(error)
            ),
        ),
    };

    kind(format!("{description}: {reason}"))
}

/// Returns whether a response is about an object. The response for a missing CRD names none.
fn names_object(status: &kube::core::Status) -> bool {
    status.details.as_ref().is_some_and(|details| !details.name.is_empty())
}

#[cfg(test)]
mod tests {
    use std::mem::discriminant;

    use kube::core::Status;

    use super::*;

    #[test]
    fn every_response_has_its_kind_and_advice() {
        let api = |code: u16, message: &str| {
            kube::Error::Api(Box::new(Status { code, message: message.into(), ..Status::default() }))
        };
        let deleted =
            serde_json::json!({ "code": 404, "message": "not found", "details": { "name": "demo" } });
        for (error, kind, words) in [
            (
                api(403, "etcdclusters is forbidden: User \"eve\" cannot list"),
                AdminError::Failed as fn(String) -> AdminError,
                "ask an administrator for this permission",
            ),
            (api(401, "Unauthorized"), AdminError::Failed, "log in again"),
            (api(404, "404 page not found"), AdminError::NotFound, "install Quorate"),
            (
                kube::Error::Api(serde_json::from_value(deleted).unwrap()),
                AdminError::NotFound,
                "been deleted",
            ),
            (api(422, "spec.size: use 3, 5, 7 or 9"), AdminError::Refused, "use 3, 5, 7 or 9"),
            (api(409, "the UID in the precondition"), AdminError::Failed, "check its state and try again"),
            (
                api(500, "etcdserver: request timed out"),
                AdminError::Unavailable,
                "returned status 500: etcdserver",
            ),
            (
                kube::Error::Service("refused".into()),
                AdminError::Unavailable,
                "no response from https://h: ServiceError: refused",
            ),
        ] {
            let error = call_error("https://h", "cannot read EtcdCluster a/demo", &error);
            assert_eq!(discriminant(&error), discriminant(&kind(String::new())), "{error}");
            assert!(error.to_string().starts_with("cannot read EtcdCluster a/demo: "), "{error}");
            assert!(error.to_string().contains(words), "{error}");
        }
    }
}
