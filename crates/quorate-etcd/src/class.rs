//! Classifies failed calls, with one table for etcd 3.5, 3.6 and 3.7. This module does no I/O.
//!
//! etcd's errors are matched by their text, because gRPC codes differ between versions. For example, errors
//! about learners are `Unavailable` in 3.5 and `FailedPrecondition` since 3.6. The texts in [`ErrorPattern::Says`]
//! and [`ErrorPattern::Begins`] are etcd's own and must match exactly.

use std::time::Duration;

use tonic::Code;

use super::Call;

/// How the caller should handle a failed call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// The requested state already holds.
    Done,
    /// The member to add is already listed, possibly from an earlier call whose response was lost. Look it up
    /// by its peer URL.
    MineAlready,
    /// The call had no effect and may succeed after this delay.
    RetryAfter(Duration),
    /// The change may have been applied, or may be applied minutes later. Observe the cluster before acting.
    Ambiguous,
    /// The call had no effect and will fail until an administrator or another change removes the cause.
    Refused,
    /// The call had no effect, because etcd's authentication denied it.
    Forbidden,
    /// The request is invalid, or the data is corrupt.
    Broken,
}

impl Class {
    /// Returns a stable name for metrics and logs.
    pub fn name(self) -> &'static str {
        match self {
            Class::Done => "done",
            Class::MineAlready => "mine_already",
            Class::RetryAfter(_) => "retry_after",
            Class::Ambiguous => "ambiguous",
            Class::Refused => "refused",
            Class::Forbidden => "forbidden",
            Class::Broken => "broken",
        }
    }
}

/// The way in which a call failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RawError<'a> {
    /// etcd returned an error.
    Said {
        /// The gRPC code.
        code: Code,
        /// The message, with or without the `etcdserver: ` prefix.
        message: &'a str,
    },
    /// The connection could not be established, so the request was not sent.
    NotSent,
    /// No response arrived before the deadline.
    NoAnswer,
    /// The connection was lost before the response arrived.
    Lost,
    /// The response is not a valid etcd response.
    Nonsense,
}

/// The calls to which a row applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// All calls.
    Any,
    /// Read-only calls.
    Reads,
    /// Calls that modify state.
    Changes,
    /// Only this call.
    Only(Call),
}

/// The pattern that a row matches against an [`RawError`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorPattern {
    /// etcd's exact message, as [`strip_component`] returns it.
    Says(&'static str),
    /// A prefix of etcd's message.
    Begins(&'static str),
    /// Any of these gRPC codes, regardless of the message.
    Codes(&'static [Code]),
    /// Any failure.
    Otherwise,
    /// [`RawError::NotSent`].
    NotSent,
    /// [`RawError::NoAnswer`].
    NoAnswer,
    /// [`RawError::Lost`].
    Lost,
    /// [`RawError::Nonsense`].
    Nonsense,
}

/// One row of [`TABLE`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Row {
    /// The calls to which the row applies.
    pub scope: Scope,
    /// The failures that the row matches.
    pub sign: ErrorPattern,
    /// The class of a matching failure.
    pub class: Class,
    /// The cause and any remedy, appended to the error message.
    pub reason: &'static str,
}

const fn row(scope: Scope, sign: ErrorPattern, class: Class, reason: &'static str) -> Row {
    Row { scope, sign, class, reason }
}

const fn after(millis: u64) -> Class {
    Class::RetryAfter(Duration::from_millis(millis))
}

use Class::{Ambiguous, Broken, Done, Forbidden, MineAlready, Refused};
use ErrorPattern::{Begins, Codes, Lost, NoAnswer, Nonsense, NotSent, Otherwise, Says};
use Scope::{Any, Changes, Only, Reads};

const OUTCOME_UNKNOWN: &str = "the change may have been applied, or may still be applied when quorum returns";

const NOT_ETCD: &str = "unexpected response; check whether another process is listening on this port";

/// The gRPC codes of a request that etcd understood and rejected before executing it.
const REFUSALS: &[Code] = &[
    Code::NotFound,
    Code::AlreadyExists,
    Code::ResourceExhausted,
    Code::FailedPrecondition,
    Code::OutOfRange,
];

/// The classification table. The first matching row applies, and every failure matches a row.
pub const TABLE: &[Row] = &[
    // Membership.
    row(Only(Call::Remove), Says("member not found"), Done, "the member was already removed"),
    row(
        Only(Call::AddLearner),
        Says("member not found"),
        after(1_000),
        "etcd derives member IDs from the peer URL and the current second, and this ID was just removed",
    ),
    row(Changes, Says("member not found"), Ambiguous, "the member is no longer in the member list"),
    row(
        Only(Call::Promote),
        Says("can only promote a learner member which is in sync with leader"),
        after(500),
        "the learner has not caught up with the leader yet",
    ),
    row(
        Only(Call::Promote),
        Says("can only promote a learner member"),
        Done,
        "the member is already a voter",
    ),
    row(
        Only(Call::AddLearner),
        Says("Peer URLs already exists"),
        MineAlready,
        "a member with this peer URL is already listed, possibly from an earlier attempt",
    ),
    row(
        Only(Call::AddLearner),
        Says("member ID already exist"),
        MineAlready,
        "a member with this peer URL was just added",
    ),
    row(Changes, Says("Peer URLs already exists"), Refused, "another member has this peer URL"),
    row(
        Only(Call::AddLearner),
        Says("too many learner members in cluster"),
        after(1_000),
        "the cluster already has a learner, which must be promoted or removed first",
    ),
    row(
        Changes,
        Says("unhealthy cluster"),
        after(1_000),
        "etcd rejects membership changes until the voters have been connected for 5 s, and while too many \
         voters are down",
    ),
    row(
        Changes,
        Says("re-configuration failed due to not enough started members"),
        after(1_000),
        "a newly added member has not started yet",
    ),
    row(
        Changes,
        Says("given member URLs are invalid"),
        Broken,
        "etcd does not accept the format of a peer URL",
    ),
    row(Any, Says("not leader"), after(100), "only the leader serves this request"),
    row(
        Only(Call::MoveLeader),
        Says("bad leader transferee"),
        Refused,
        "leadership can only be transferred to a voter",
    ),
    row(Any, Says("rpc not supported for learner"), after(1_000), "only voters serve this request"),
    row(
        Only(Call::Downgrade),
        Says("cluster has a downgrade job in progress"),
        Done,
        "a downgrade is already enabled; the status shows its target version",
    ),
    row(Only(Call::Downgrade), Says("no inflight downgrade job"), Done, "no downgrade is enabled"),
    row(
        Only(Call::Downgrade),
        Says("invalid downgrade target version"),
        Refused,
        "the target must be one minor version below the cluster version",
    ),
    // Data.
    row(
        Any,
        Says("mvcc: database space exceeded"),
        Refused,
        "the NOSPACE alarm is active; compact, defragment and disarm the alarm, or raise the quota",
    ),
    row(
        Any,
        Says("corrupt cluster"),
        Broken,
        "the CORRUPT alarm is active and blocks all writes; find the member whose data differs",
    ),
    row(
        Only(Call::HashKv),
        Says("mvcc: required revision is a future revision"),
        after(200),
        "the member has not reached this revision yet",
    ),
    row(
        Only(Call::HashKv),
        Says("mvcc: required revision has been compacted"),
        after(200),
        "the revision was compacted before it could be hashed",
    ),
    // Authentication.
    row(
        Any,
        Says("user name is empty"),
        Forbidden,
        "authentication is enabled, and the request has no credentials",
    ),
    row(
        Any,
        Says("user name not found"),
        Forbidden,
        "authentication is enabled, and the user in the client certificate does not exist",
    ),
    row(Any, Says("permission denied"), Forbidden, "the user needs the root role for this request"),
    row(
        Any,
        Says("authentication failed, invalid user ID or password"),
        Forbidden,
        "the user name or password is incorrect",
    ),
    row(
        Any,
        Says("invalid auth token"),
        Forbidden,
        "the token has expired, or the member that issued it has restarted",
    ),
    row(Changes, Begins("bcrypt: password length exceeds"), Refused, "use a shorter password"),
    // Matches "revision of auth store is old" and "revision in header is old".
    row(Any, Begins("revision"), after(100), "users or roles changed during the request"),
    // No quorum, no leader, or a member that is shutting down.
    row(Changes, Begins("request timed out"), Ambiguous, OUTCOME_UNKNOWN),
    row(Reads, Begins("request timed out"), after(1_000), "no quorum confirmed the read in time"),
    row(Changes, Says("context deadline exceeded"), Ambiguous, OUTCOME_UNKNOWN),
    row(Reads, Says("context deadline exceeded"), after(1_000), "no leader responded in time"),
    row(Changes, Says("no leader"), Ambiguous, OUTCOME_UNKNOWN),
    row(Reads, Says("no leader"), after(1_000), "the member cannot serve this request without a leader"),
    row(Changes, Says("leader changed"), Ambiguous, OUTCOME_UNKNOWN),
    row(Reads, Says("leader changed"), after(200), "a new leader was elected during the request"),
    row(
        Changes,
        Says("raft proposal dropped"),
        Ambiguous,
        "a leadership transfer is in progress; the change may have been applied",
    ),
    row(Reads, Says("raft proposal dropped"), after(500), "a leadership transfer is in progress"),
    row(
        Changes,
        Says("raft: stopped"),
        Ambiguous,
        "the member is stopping or was removed; the change may have been applied",
    ),
    row(Reads, Says("raft: stopped"), after(500), "the member is stopping or was removed"),
    row(
        Changes,
        Says("server stopped"),
        Ambiguous,
        "the member is stopping; the change may have been applied",
    ),
    row(Reads, Says("server stopped"), after(500), "the member is stopping"),
    row(Any, Says("too many requests"), after(1_000), "the member is overloaded and rejected the request"),
    // Transport failures.
    row(Any, NotSent, after(500), "the member is unreachable, so the request was not sent"),
    row(Changes, NoAnswer, Ambiguous, OUTCOME_UNKNOWN),
    row(Reads, NoAnswer, after(1_000), "the member is stopped or overloaded, or there is no quorum"),
    row(Changes, Lost, Ambiguous, "the connection was lost; the change may have been applied"),
    row(Reads, Lost, after(500), "the connection was lost before the response arrived"),
    row(Changes, Nonsense, Ambiguous, NOT_ETCD),
    row(Reads, Nonsense, Broken, NOT_ETCD),
    // Unknown messages, by gRPC code: first the definite rejections, then everything else.
    row(
        Any,
        Codes(&[Code::PermissionDenied, Code::Unauthenticated]),
        Forbidden,
        "the user is not authorized for this request",
    ),
    row(Any, Codes(&[Code::InvalidArgument]), Broken, "etcd rejected the request as invalid"),
    row(
        Any,
        Codes(&[Code::Unimplemented]),
        Broken,
        "the server does not implement this call; check that it is etcd 3.5 or later",
    ),
    row(Any, Codes(&[Code::DataLoss]), Broken, "etcd detected corrupt data"),
    row(Any, Codes(REFUSALS), Refused, "etcd rejected the request in its current state"),
    row(Changes, Otherwise, Ambiguous, OUTCOME_UNKNOWN),
    row(Reads, Otherwise, after(1_000), "etcd could not serve the request"),
];

/// The fallback of [`classify`]. It is unreachable, because the last rows of the table match every failure.
const UNKNOWN: Row = row(Any, Otherwise, Ambiguous, OUTCOME_UNKNOWN);

/// Returns the first row of [`TABLE`] that matches a failed call.
pub fn classify(call: Call, error: RawError<'_>) -> &'static Row {
    TABLE
        .iter()
        .find(|row| row.scope.covers(call) && row.sign.matches(error))
        .unwrap_or(&UNKNOWN)
}

/// Strips the component prefix from an etcd message. etcd 3.5 prefixes the same error with either
/// `etcdserver: ` or `auth: `.
pub(crate) fn strip_component(message: &str) -> &str {
    let stripped = message.strip_prefix("etcdserver: ").or_else(|| message.strip_prefix("auth: "));
    stripped.unwrap_or(message).trim()
}

impl Scope {
    /// Returns whether the scope includes `call`.
    pub fn covers(self, call: Call) -> bool {
        match self {
            Scope::Any => true,
            Scope::Reads => !call.changes(),
            Scope::Changes => call.changes(),
            Scope::Only(only) => only == call,
        }
    }
}

impl ErrorPattern {
    fn matches(self, error: RawError<'_>) -> bool {
        match (self, error) {
            (ErrorPattern::Says(text), RawError::Said { message, .. }) => strip_component(message) == text,
            (ErrorPattern::Begins(text), RawError::Said { message, .. }) => {
                strip_component(message).starts_with(text)
            }
            (ErrorPattern::Codes(codes), RawError::Said { code, .. }) => codes.contains(&code),
            (ErrorPattern::Otherwise, _)
            | (ErrorPattern::NotSent, RawError::NotSent)
            | (ErrorPattern::NoAnswer, RawError::NoAnswer)
            | (ErrorPattern::Lost, RawError::Lost)
            | (ErrorPattern::Nonsense, RawError::Nonsense) => true,
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classify_status(call: Call, code: i32, message: &str) -> Class {
        classify(call, RawError::Said { code: code.into(), message }).class
    }

    #[test]
    fn etcd_errors_are_classified() {
        for (call, code, message, class) in [
            (Call::Remove, 5, "etcdserver: member not found", Done),
            (Call::Promote, 5, "etcdserver: member not found", Ambiguous),
            (Call::AddLearner, 5, "etcdserver: member not found", after(1_000)),
            (Call::Promote, 9, "etcdserver: can only promote a learner member", Done),
            (
                Call::Promote,
                9,
                "etcdserver: can only promote a learner member which is in sync with leader",
                after(500),
            ),
            (Call::AddLearner, 9, "etcdserver: Peer URLs already exists", MineAlready),
            (Call::UpdatePeerUrl, 9, "etcdserver: Peer URLs already exists", Refused),
            (Call::AddLearner, 14, "etcdserver: unhealthy cluster", after(1_000)),
            (Call::Members, 14, "etcdserver: rpc not supported for learner", after(1_000)),
            (Call::Members, 9, "etcdserver: rpc not supported for learner", after(1_000)),
            (
                Call::Remove,
                14,
                "etcdserver: request timed out, possibly due to previous leader failure",
                Ambiguous,
            ),
            (Call::Members, 14, "etcdserver: request timed out", after(1_000)),
            (Call::HashKv, 2, "auth: user name is empty", Forbidden),
            (Call::Remove, 7, "etcdserver: permission denied", Forbidden),
            (Call::Remove, 9, "etcdserver: user name not found", Forbidden),
            (Call::Remove, 3, "etcdserver: revision of auth store is old", after(100)),
            (Call::HashKv, 2, "auth: revision in header is old", after(100)),
            (Call::Remove, 13, "a text of a later version", Ambiguous),
            (Call::Remove, 9, "a text of a later version", Refused),
        ] {
            assert_eq!(classify_status(call, code, message), class, "{call:?} {code} {message}");
        }
    }

    #[test]
    fn a_change_without_a_response_is_ambiguous() {
        for call in Call::ALL.into_iter().filter(|call| call.changes()) {
            for error in [RawError::NoAnswer, RawError::Lost, RawError::Nonsense] {
                assert_eq!(classify(call, error).class, Ambiguous, "{call:?} {error:?}");
            }
            for code in [1, 2, 4, 10, 13, 14, 99] {
                assert_eq!(classify_status(call, code, "unheard of"), Ambiguous, "{call:?} {code}");
            }
            assert_eq!(classify(call, RawError::NotSent).class, after(500));
        }
    }

    #[test]
    fn a_read_is_never_ambiguous_and_every_row_can_be_reached() {
        let mut reached = vec![false; TABLE.len()];
        for call in Call::ALL {
            for (index, row) in TABLE.iter().enumerate() {
                let error = match row.sign {
                    Says(message) | Begins(message) => RawError::Said { code: Code::Unknown, message },
                    Codes(codes) => RawError::Said { code: codes[0], message: "" },
                    Otherwise => RawError::Said { code: Code::Internal, message: "" },
                    NotSent => RawError::NotSent,
                    NoAnswer => RawError::NoAnswer,
                    Lost => RawError::Lost,
                    Nonsense => RawError::Nonsense,
                };
                let found = classify(call, error);
                reached[index] |= found == row;
                assert!(call.changes() || found.class != Ambiguous, "{call:?} {error:?}");
            }
        }
        let missed: Vec<_> = TABLE
            .iter()
            .zip(&reached)
            .filter(|(_, hit)| !**hit)
            .map(|(row, _)| row)
            .collect();
        assert!(missed.is_empty(), "{missed:?}");
    }
}
