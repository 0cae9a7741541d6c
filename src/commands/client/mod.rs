//! The interface between the commands and a cluster, with one implementation for each platform.
//!
//! A client only stores a request and reports on it. The reconciler carries the request out, and
//! [`Request::is_done`] defines when it is complete.

pub(super) mod direct;
pub(super) mod hosts;
pub(super) mod local;
pub(super) mod restorer;
pub(super) mod situation;
pub(super) mod wait;

use std::time::Duration;

use async_trait::async_trait;
use jiff::Timestamp;
use quorate_api::{EtcdClusterSpec, Tls};
use quorate_plan::{
    ClusterSize, MemberName, Policy, Side,
    certificates::Source,
    join::JoinRequest,
    status::{ClusterStatus, ConditionType, Reason, SideStatus},
};

use self::situation::Situation;
use super::{
    WaitArgs,
    exit::{CommandError, ExitCode},
};

/// A client for one cluster.
#[async_trait(?Send)]
pub(super) trait Client {
    /// Returns the component that carries out requests.
    fn actor(&self) -> Actor;

    /// Warns if nothing would carry out a request now. Fails instead if the command `waits`, and that is pointless.
    async fn check_actor(&mut self, waits: bool) -> Result<(), CommandError>;

    /// Fails if the actor has stopped during a wait. `status` is from the last [`Self::poll`].
    async fn watch_actor(&mut self, _status: &ClusterStatus) -> Result<(), CommandError> {
        Ok(())
    }

    /// Returns the status for display, and warns on standard error if it may be out of date.
    async fn status(&mut self) -> Result<ClusterStatus, CommandError>;

    /// Replaces another name for a member, such as the name of its host, with the member's name.
    async fn resolve(&mut self, request: Request) -> Result<Request, CommandError> {
        Ok(request)
    }

    /// Returns the state that decides whether the reconciler acts on `request`.
    async fn situation(&mut self, request: &Request) -> Result<Situation, CommandError>;

    /// Stores a request where the reconciler finds it. `wait` tells whether [`Self::poll`] follows.
    async fn submit(&mut self, request: &Request, wait: &WaitArgs) -> Result<Receipt, CommandError>;

    /// Returns the progress of a request.
    async fn poll(&mut self, request: &Request, receipt: &Receipt) -> Result<Poll, CommandError>;
}

/// A request to change a cluster.
#[derive(Debug, Clone)]
pub(super) enum Request {
    Scale(ClusterSize),
    Replace(MemberName),
    /// Restarts one member, or else all members.
    Restart(Option<MemberName>),
    RotateCertificates,
    Join(JoinRequest),
}

/// What a client found when it submitted a request.
#[derive(Debug, Default)]
pub(super) struct Receipt {
    /// The name of the cluster and its previous size, for a change of size.
    pub resized: (String, i64),
    /// The members to restart.
    pub members: Vec<MemberName>,
    /// The time in the request, if the platform compares it with later events.
    pub requested_at: Timestamp,
    /// The sides whose CA is to be replaced, each with the fingerprint of its CA before the request.
    pub rotated: Vec<(Side, Option<String>)>,
    /// Text to print after the confirmation.
    pub note: Option<String>,
}

/// The progress of a request.
#[derive(Debug)]
pub(super) struct Poll {
    pub status: ClusterStatus,
    /// Whether the status reflects the latest spec.
    pub current: bool,
    /// Whether the platform has work left that the status does not show, such as a restart.
    pub pending: bool,
}

/// The component that carries out a request, and how often to poll it.
pub(super) struct Actor {
    /// The name to use in messages.
    pub name: &'static str,
    pub poll_interval: Duration,
}

impl Request {
    /// Returns whether the request is complete: the platform has no work left, the status reflects the latest
    /// spec, and the status shows the result. Fails if the request can no longer be carried out.
    pub fn is_done(&self, receipt: &Receipt, poll: &Poll) -> Result<bool, CommandError> {
        let Poll { status, current, pending } = poll;
        let mut members = status.members.iter();
        let shown = match self {
            Self::Scale(size) => status.size == spec_size(*size) && status.members_are_ready(),
            Self::Replace(name) => members.all(|member| member.name != name.0) && status.members_are_ready(),
            // A restart must also complete in a cluster that is not ready for another reason.
            Self::Restart(_) => {
                members.all(|member| member.ready || receipt.members.iter().all(|name| name.0 != member.name))
            }
            // If an earlier rotation was in progress, the status shows the requested one as soon as that has ended.
            Self::RotateCertificates => {
                let is_replaced = |(side, before): &(Side, Option<String>)| {
                    certificates(status, *side)
                        .is_some_and(|now| now.authority != *before && now.step.is_none())
                };
                receipt.rotated.iter().all(is_replaced)
                    && status.operation.is_none()
                    && status.members_are_ready()
            }
            // The end of a migration is final, and an abandoned cluster may have no reconciler left.
            Self::Join(request) => return has_finished(status, *request),
        };
        Ok(shown && *current && !pending)
    }
}

/// Returns the state of the peer or client certificates, unless that side does not use TLS.
fn certificates(status: &ClusterStatus, side: Side) -> Option<&SideStatus> {
    let all = status.certificates.as_ref()?;
    match side {
        Side::Peer => all.peer.as_ref(),
        Side::Client => all.client.as_ref(),
    }
}

/// Says how long clients have to load their new `files` during a CA rotation, unless they use no certificates.
fn rotation_note(spec: &EtcdClusterSpec, policy: Policy, files: &str) -> Option<String> {
    let window = Tls::rotation_window(spec.tls.as_ref()).unwrap_or(policy.spread).as_secs();
    (Tls::requested_source(spec.tls.as_ref(), Side::Client) != Some(Source::None)).then(|| {
        format!(
            "clients have {window} s (spec.tls.rotationWindow) to load the new CA, and then {window} s to load \
             their new certificates\nthe new files appear in {files}"
        )
    })
}

/// Returns the value of `spec.size` for a size.
pub(super) fn spec_size(size: ClusterSize) -> i64 {
    i64::try_from(size.get()).unwrap_or_default()
}

fn has_finished(status: &ClusterStatus, request: JoinRequest) -> Result<bool, CommandError> {
    let refused = |reason: String| CommandError::new(ExitCode::Refused, reason);
    let joined = status
        .get(ConditionType::Joined)
        .ok_or_else(|| refused("no migration has been started for this cluster".into()))?;
    match (request, joined.reason()) {
        (JoinRequest::Finish, Some(Reason::Finished)) | (JoinRequest::Abandon, Some(Reason::Abandoned)) => {
            Ok(true)
        }
        (JoinRequest::Finish, Some(Reason::Abandoned))
        | (JoinRequest::Abandon, Some(Reason::NoWayBack | Reason::Retiring | Reason::Finished)) => {
            let verb = if request == JoinRequest::Finish { "finish" } else { "abandon" };
            Err(refused(format!("too late to {verb} the migration: {}", joined.message)))
        }
        _ => Ok(false),
    }
}

#[cfg(test)]
mod tests {
    use quorate_plan::status::MemberStatus;
    use serde_json::json;

    use super::*;

    /// Returns a poll of a cluster of size 3 with one condition, in which member `a` is ready and `b` is not.
    fn poll(kind: &str, status: &str, reason: &str) -> Poll {
        let condition = json!({
            "type": kind, "status": status, "reason": reason, "message": "", "lastTransitionTime": "",
        });
        let member = |name: &str, ready| MemberStatus { name: name.into(), ready, ..MemberStatus::default() };
        let status = ClusterStatus {
            size: 3,
            members: vec![member("a", true), member("b", false)],
            conditions: vec![serde_json::from_value(condition).unwrap()],
            ..ClusterStatus::default()
        };
        Poll { status, current: true, pending: false }
    }

    #[test]
    fn a_request_is_done_when_a_current_status_shows_its_result() {
        let name = |name: &str| MemberName(name.into());
        let size = |size| Request::Scale(ClusterSize::new(size).unwrap());
        for (request, restarted, ready, done) in [
            (size(3), "", "True", true),
            (size(3), "", "False", false),
            (size(5), "", "True", false),
            (Request::Replace(name("c")), "", "True", true),
            (Request::Replace(name("c")), "", "False", false),
            (Request::Replace(name("a")), "", "True", false),
            (Request::Restart(Some(name("a"))), "a", "False", true),
            (Request::Restart(None), "a b", "False", false),
            (Request::Restart(None), "a replaced", "True", true),
        ] {
            let receipt = Receipt { members: restarted.split(' ').map(name).collect(), ..Receipt::default() };
            let is_done = |current, pending| {
                request.is_done(&receipt, &Poll { current, pending, ..poll("Ready", ready, "") }).unwrap()
            };
            assert_eq!(is_done(true, false), done, "{request:?}, Ready is {ready}");
            assert!(!is_done(false, false) && !is_done(true, true), "{request:?}");
        }
    }

    #[test]
    fn a_rotation_is_done_when_the_old_cas_are_gone() {
        let receipt = Receipt { rotated: vec![(Side::Client, Some("old".into()))], ..Receipt::default() };
        for (authority, step, done) in [
            ("old", None, false),
            ("old", Some("Trust"), false),
            ("new", Some("Drop"), false),
            ("new", Some("Pending"), false),
            ("new", None, true),
        ] {
            let mut poll = poll("Ready", "True", "");
            let sides =
                json!({"peer": {"authority": "old"}, "client": {"authority": authority, "step": step}});
            poll.status.certificates = serde_json::from_value(sides).unwrap();
            assert_eq!(
                Request::RotateCertificates.is_done(&receipt, &poll).unwrap(),
                done,
                "{authority} {step:?}"
            );
        }
    }

    #[test]
    fn the_end_of_a_migration_is_final() {
        let is_done = |request, reason| {
            let poll = Poll { current: false, ..poll("Joined", "False", reason) };
            Request::Join(request).is_done(&Receipt::default(), &poll).map_err(|error| error.code)
        };
        assert_eq!(is_done(JoinRequest::Abandon, "Abandoned"), Ok(true));
        assert_eq!(is_done(JoinRequest::Finish, "Retiring"), Ok(false));
        assert_eq!(is_done(JoinRequest::Abandon, "Retiring"), Err(ExitCode::Refused));
    }
}
