//! The log line of an attempted step.
//!
//! ```text
//! promoted learner to voter step="Promote" member=demo-x reason="..."
//! failed to promote learner step="Promote" member=demo-x error="..."
//! ```
//!
//! Log queries and tests select these lines by their fields. `step` is always [`Step::kind`], `reason`
//! appears only on success, and `error` only on failure. Fields without a value are omitted.

use quorate_plan::{
    ClusterId, MemberId, Side, Step,
    auth::{AuthChange, PASSWORD_ROLE_PREFIX},
    join::JoinPhase,
    transport::CaId,
    version::Minor,
};
use tracing::field;

/// Logs a step at `$level`, with the fields of its subject between `step` and `$key`.
macro_rules! log_step {
    ($level:ident, $step:expr, $subject:expr, $key:ident = $value:expr, $($message:tt)+) => {
        tracing::$level!(
            step = $step.kind(),
            member = non_empty($step.member()).map(field::display),
            member_id = $subject.member_id.map(field::display),
            cluster_id = $subject.cluster_id.map(field::display),
            peer_url = $subject.peer_url.and_then(non_empty).map(field::display),
            user = $subject.user.and_then(non_empty).map(field::display),
            role = $subject.role.and_then(non_empty).map(redact_role).map(field::display),
            usage = $subject.usage.map(field::display),
            ca = $subject.ca.and_then(|id| non_empty(&id.0)).map(field::display),
            revision = $subject.revision,
            version = $subject.version.map(field::display),
            phase = $subject.phase.map(field::debug),
            $key = non_empty($value),
            $($message)+
        )
    };
}

/// Logs a successful step with the planner's reason for it.
pub(super) fn success(step: &Step, reason: &str) {
    let (success_message, _, subject) = describe(step);
    log_step!(info, step, subject, reason = reason, "{success_message}");
}

/// Logs a failed step as a warning, or at debug level if the error is repeated.
pub(super) fn failure(step: &Step, error: &str, is_repeated: bool) {
    let (_, action, subject) = describe(step);
    if is_repeated {
        log_step!(debug, step, subject, error = error, "failed to {action}");
    } else {
        log_step!(warn, step, subject, error = error, "failed to {action}");
    }
}

/// Logs a step that was deferred.
pub(super) fn deferral(step: &Step, error: &str) {
    let (_, action, subject) = describe(step);
    log_step!(info, step, subject, error = error, "waiting to {action}");
}

/// The objects that a step acts on, in addition to [`Step::member`].
#[derive(Default)]
struct Subject<'s> {
    member_id: Option<MemberId>,
    cluster_id: Option<ClusterId>,
    peer_url: Option<&'s str>,
    user: Option<&'s str>,
    role: Option<&'s str>,
    usage: Option<Side>,
    ca: Option<&'s CaId>,
    revision: Option<i64>,
    version: Option<Minor>,
    phase: Option<JoinPhase>,
}

/// The success message, the verb phrase that follows "failed to", and the subject of a step.
type Description<'s> = (&'static str, &'static str, Subject<'s>);

fn describe(step: &Step) -> Description<'_> {
    let mut subject = Subject::default();
    let (success_message, action) = match step {
        Step::Reserve { .. } => ("created member", "create member"),
        Step::Adopt { .. } => ("adopted existing volume", "adopt existing volume"),
        Step::Admit { .. } => ("set initial cluster of member", "set initial cluster of member"),
        Step::Start { .. } => ("started member", "start member"),
        Step::Stop { .. } => ("stopped member", "stop member"),
        Step::Recreate { .. } => ("recreated member", "recreate member"),
        Step::Discard { .. } => ("deleted member", "delete member"),
        Step::WithdrawRestore(_) => ("withdrew restore request", "withdraw restore request"),
        Step::Drain { .. } => ("started draining clients from member", "drain clients from member"),
        Step::Undrain { .. } => ("stopped draining clients from member", "stop draining clients from member"),
        Step::RecordFormed { cluster_id } => {
            subject.cluster_id = Some(*cluster_id);
            ("recorded that the cluster has formed", "record that the cluster has formed")
        }
        Step::AddLearner { peer_url, .. } => {
            subject.peer_url = Some(peer_url);
            ("added learner", "add learner")
        }
        Step::Promote { .. } => ("promoted learner to voter", "promote learner"),
        Step::MoveLeader { .. } => ("transferred leadership to member", "transfer leadership to member"),
        // A member that never started has no name, so the ID may be its only identification.
        Step::Remove { id, .. } => {
            subject.member_id = Some(*id);
            ("removed member from etcd", "remove member from etcd")
        }
        Step::Retire { id, .. } => {
            subject.member_id = Some(*id);
            ("removed source member from etcd", "remove source member from etcd")
        }
        Step::UpdatePeerUrl { peer_url, .. } => {
            subject.peer_url = Some(peer_url);
            ("updated peer URL", "update peer URL")
        }
        Step::Snapshot { to, .. } => {
            subject.version = Some(*to);
            ("started snapshot before version change", "start snapshot before version change")
        }
        Step::EnableDowngrade { to } => {
            subject.version = Some(*to);
            ("enabled downgrade", "enable downgrade")
        }
        Step::Try { .. } => ("tried change of member", "try change of member"),
        Step::UpdateInPlace { .. } => ("updated member in place", "update member in place"),
        Step::Reconnect { .. } => ("reconnected member", "reconnect member"),
        Step::CancelDowngrade => ("canceled downgrade", "cancel downgrade"),
        Step::AdvanceLog => ("advanced raft log", "advance raft log"),
        Step::AddAuthority { side } => {
            subject.usage = Some(*side);
            ("created CA", "create CA")
        }
        Step::UseAuthority { side, id } => {
            subject.usage = Some(*side);
            subject.ca = Some(id);
            ("switched signing CA", "switch signing CA")
        }
        Step::DropAuthority { side, id } => {
            subject.usage = Some(*side);
            subject.ca = Some(id);
            ("removed CA", "remove CA")
        }
        Step::Defragment { .. } => ("started defragmenting member", "start defragmenting member"),
        Step::Compact { revision } => {
            subject.revision = Some(*revision);
            ("compacted history", "compact history")
        }
        Step::DisarmNospace => ("disarmed NOSPACE alarm", "disarm NOSPACE alarm"),
        Step::RecordJoin(join) => {
            subject.phase = Some(join.phase);
            ("recorded migration progress", "record migration progress")
        }
        Step::ReleaseClaim => ("released migration lock", "release migration lock"),
        Step::Auth(change) => return describe_auth(change),
    };

    (success_message, action, subject)
}

fn describe_auth(change: &AuthChange) -> Description<'_> {
    let (success_message, action, user, role) = match change {
        AuthChange::RoleAdd(role) => ("created etcd role", "create etcd role", None, Some(role)),
        AuthChange::RoleGrant(role, _) => {
            ("granted permission to etcd role", "grant permission to etcd role", None, Some(role))
        }
        AuthChange::RoleRevoke(role, _) => {
            ("revoked permission from etcd role", "revoke permission from etcd role", None, Some(role))
        }
        AuthChange::RoleDelete(role) => ("deleted etcd role", "delete etcd role", None, Some(role)),
        AuthChange::UserAdd(user) | AuthChange::UserAddWithPassword(user) => {
            ("created etcd user", "create etcd user", Some(user), None)
        }
        AuthChange::UserGrant(user, role) => {
            ("granted role to etcd user", "grant role to etcd user", Some(user), Some(role))
        }
        AuthChange::UserDelete(user) => ("deleted etcd user", "delete etcd user", Some(user), None),
        AuthChange::Switch(true) => ("enabled etcd authentication", "enable etcd authentication", None, None),
        AuthChange::Switch(false) => {
            ("disabled etcd authentication", "disable etcd authentication", None, None)
        }
    };

    let user = user.map(String::as_str);
    let role = role.map(String::as_str);
    (success_message, action, Subject { user, role, ..Subject::default() })
}

/// Hides the password fingerprint in a role name, because it would let a reader test guesses offline.
fn redact_role(role: &str) -> String {
    if role.starts_with(PASSWORD_ROLE_PREFIX) {
        format!("{PASSWORD_ROLE_PREFIX}<redacted>")
    } else {
        role.to_owned()
    }
}

fn non_empty(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

#[cfg(test)]
mod tests {
    use std::{fmt, sync::mpsc};

    use quorate_plan::MemberName;
    use tracing::{Dispatch, Event, Metadata, Subscriber, field::Field, span, subscriber::NoSubscriber};

    use super::*;

    /// Sends each event as a line in the text log format, without the time.
    struct Capture(mpsc::Sender<String>);

    impl Subscriber for Capture {
        fn event(&self, event: &Event<'_>) {
            let mut line = event.metadata().level().to_string();
            event.record(&mut |field: &Field, value: &dyn fmt::Debug| match field.name() {
                "message" => line += &format!(" {value:?}"),
                name => line += &format!(" {name}={value:?}"),
            });
            self.0.send(line).unwrap();
        }

        fn enabled(&self, _: &Metadata<'_>) -> bool {
            true
        }

        fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
            span::Id::from_u64(1)
        }

        fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
        fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
        fn enter(&self, _: &span::Id) {}
        fn exit(&self, _: &span::Id) {}
    }

    fn logged(log: impl FnOnce()) -> String {
        // With only one dispatcher, tracing lets a concurrent test without a subscriber disable a callsite.
        let _second = Dispatch::new(NoSubscriber::default());
        let (sender, lines) = mpsc::channel();
        tracing::subscriber::with_default(Capture(sender), log);
        lines.try_iter().collect::<Vec<_>>().join("\n")
    }

    fn promote() -> Step {
        Step::Promote { name: MemberName("demo-x".into()), id: MemberId(1) }
    }

    #[test]
    fn a_success_names_the_action_its_subject_and_the_reason() {
        for (step, expected) in [
            (promote(), r#"promoted learner to voter step="Promote" member=demo-x"#),
            (
                Step::Auth(AuthChange::UserAdd("client".into())),
                r#"created etcd user step="UserAdd" user=client"#,
            ),
            (
                Step::Auth(AuthChange::UserGrant("client".into(), "root".into())),
                r#"granted role to etcd user step="UserGrantRole" user=client role=root"#,
            ),
            (Step::Auth(AuthChange::Switch(true)), r#"enabled etcd authentication step="AuthEnable""#),
            (
                Step::UseAuthority { side: Side::Peer, id: CaId("ab12".into()) },
                r#"switched signing CA step="UseAuthority" usage=peer ca=ab12"#,
            ),
            (Step::Compact { revision: 42 }, r#"compacted history step="Compact" revision=42"#),
            (
                Step::EnableDowngrade { to: Minor::V3_5 },
                r#"enabled downgrade step="EnableDowngrade" version=3.5"#,
            ),
        ] {
            assert_eq!(logged(|| success(&step, "why")), format!(r#"INFO {expected} reason="why""#));
        }
    }

    #[test]
    fn a_failure_has_an_error_and_no_reason() {
        let expected = r#"failed to promote learner step="Promote" member=demo-x error="no leader""#;
        assert_eq!(logged(|| failure(&promote(), "no leader", false)), format!("WARN {expected}"));
        assert_eq!(logged(|| failure(&promote(), "no leader", true)), format!("DEBUG {expected}"));
    }

    #[test]
    fn empty_fields_are_omitted() {
        let unnamed = Step::Remove { id: MemberId(0xa1), name: String::new() };
        assert_eq!(
            logged(|| success(&unnamed, "")),
            r#"INFO removed member from etcd step="Remove" member_id=a1"#
        );
    }

    #[test]
    fn the_password_fingerprint_is_not_logged() {
        let step = Step::Auth(AuthChange::RoleAdd(PASSWORD_ROLE_PREFIX.to_owned() + "0123456789ab"));
        assert_eq!(
            logged(|| success(&step, "why")),
            r#"INFO created etcd role step="RoleAdd" role=quorate::password:<redacted> reason="why""#
        );
    }
}
