//! Turns Kubernetes API errors into command errors with advice for the user.

use quorate_etcd::chain;

use crate::cli::exit::{CommandError, ExitCode};

/// Returns the message and exit code for a failed API call.
///
/// `what` starts the message and names the action and its object, as in `cannot read EtcdCluster x`.
pub(super) fn of_call(server: &str, what: &str, error: &kube::Error) -> CommandError {
    // Match on the status code, because the response for an unknown path has no reason.
    let (code, why) = match error {
        kube::Error::Api(status) if status.code == 403 => (
            ExitCode::Failed,
            format!(
                "{}; ask an administrator for this permission (see docs/reference/permissions.md)",
                status.message
            ),
        ),
        kube::Error::Api(status) if status.code == 401 => (
            ExitCode::Failed,
            format!("{server} rejected your credentials; log in again, or choose another --context"),
        ),
        kube::Error::Api(status) if status.code == 422 => (ExitCode::Refused, status.message.clone()),
        // Lookups treat a missing object as `None`, so a 404 here means that the CRD is missing.
        kube::Error::Api(status) if status.code == 404 => (
            ExitCode::NotFound,
            format!(
                "{server} does not have this resource type ({}); install Quorate with `kubectl apply \
                 --server-side -f deploy/crds.yaml -f deploy/quorate.yaml`, or choose another --context",
                status.message.trim()
            ),
        ),
        kube::Error::Api(status) if status.code == 409 => (
            ExitCode::Failed,
            format!(
                "the object was deleted or recreated in the meantime ({}); check its state and try again",
                status.message
            ),
        ),
        kube::Error::Api(status) => {
            (ExitCode::Failed, format!("{server} returned status {}: {}", status.code, status.message))
        }
        kube::Error::SerdeError(error) => (
            ExitCode::Failed,
            format!("{error}; this binary and the installed CRDs may be from different versions"),
        ),
        error => (
            ExitCode::Failed,
            format!(
                "no response from {server}: {}; check that it is reachable, or choose another --context",
                chain(error)
            ),
        ),
    };
    CommandError::new(code, format!("{what}: {why}"))
}

#[cfg(test)]
mod tests {
    use kube::core::Status;

    use super::*;

    #[test]
    fn every_answer_has_its_exit_code_and_says_what_to_do() {
        let api = |code: u16, message: &str| {
            kube::Error::Api(Box::new(Status { code, message: message.into(), ..Status::default() }))
        };
        for (error, code, words) in [
            (
                api(403, "etcdclusters is forbidden: User \"eve\" cannot list"),
                ExitCode::Failed,
                "ask an administrator for this permission",
            ),
            (api(401, "Unauthorized"), ExitCode::Failed, "log in again"),
            (api(404, "404 page not found"), ExitCode::NotFound, "install Quorate"),
            (api(422, "spec.size: use 3, 5, 7 or 9"), ExitCode::Refused, "use 3, 5, 7 or 9"),
            (api(409, "the UID in the precondition"), ExitCode::Failed, "check its state and try again"),
            (api(500, "etcdserver: request timed out"), ExitCode::Failed, "returned status 500: etcdserver"),
            (
                kube::Error::Service("refused".into()),
                ExitCode::Failed,
                "no response from https://h: ServiceError: refused",
            ),
        ] {
            let said = of_call("https://h", "cannot read EtcdCluster a/demo", &error);
            assert_eq!(said.code, code, "{said}");
            assert!(said.to_string().starts_with("cannot read EtcdCluster a/demo: "), "{said}");
            assert!(said.to_string().contains(words), "{said}");
        }
    }
}
