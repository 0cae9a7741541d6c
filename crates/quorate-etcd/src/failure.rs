//! The error type of calls to a member.

use std::error::Error;

use super::{
    Call,
    causes::chain,
    class::{Class, RawError, classify, strip_component},
    http::HttpError,
};

/// A failed call to a member, with its cause and class.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot {call} via {member}: {}: {reason}", self.detail())]
pub struct Failure {
    /// The call that failed.
    pub call: Call,
    /// The URL that was called.
    pub member: String,
    /// How the caller should handle the failure.
    pub class: Class,
    /// The gRPC code, if etcd returned the error.
    pub code: Option<tonic::Code>,
    /// The message from etcd or the transport, without the `etcdserver: ` prefix.
    pub message: String,
    /// The likely cause and any remedy.
    pub reason: &'static str,
}

impl Failure {
    /// Classifies a failed call. `message` is used only if `response` has no message from etcd.
    pub fn new(call: Call, member: &str, response: RawError<'_>, message: String) -> Self {
        let row = classify(call, response);
        let (code, message) = match response {
            RawError::Said { code, message } => (Some(code), strip_component(message).to_owned()),
            _ => (None, message),
        };
        Self { call, member: member.to_owned(), class: row.class, code, message, reason: row.reason }
    }

    /// Returns whether etcd's authentication denied the call, and not merely because a login went unanswered.
    pub fn is_forbidden(&self) -> bool {
        self.class == Class::Forbidden && self.code.is_some()
    }

    /// Returns whether etcd has received the request, and considers it invalid or not allowed.
    pub fn is_refusal(&self) -> bool {
        matches!(self.code, Some(tonic::Code::InvalidArgument | tonic::Code::FailedPrecondition))
    }

    /// Returns whether a new token may help. Every change to a user invalidates a JSON Web Token.
    pub(super) fn needs_login(&self) -> bool {
        self.is_forbidden() || self.message.starts_with("revision")
    }

    /// Names the login as the cause of a denial, if etcd has not judged the password. The class stays, because callers
    /// then fall back to the endpoints that need no login.
    pub(super) fn after_failed_login(self, reason: &str) -> Self {
        let message = format!("the login failed: {reason}");
        Self { code: None, message, reason: "only a voter that has a quorum can check a password", ..self }
    }

    /// Creates the failure for a call that exceeded its deadline.
    pub(super) fn timed_out(call: Call, member: &str) -> Self {
        Self::timed_out_after(call, member, call.deadline())
    }

    /// Like [`Self::timed_out`], for a call that waited for `deadline`.
    pub(super) fn timed_out_after(call: Call, member: &str, deadline: std::time::Duration) -> Self {
        let message = format!("no response within {} s", deadline.as_secs_f64());
        Self::new(call, member, RawError::NoAnswer, message)
    }

    /// Creates the failure for an unexpected response.
    pub(super) fn unexpected_response(call: Call, member: &str, message: String) -> Self {
        Self::new(call, member, RawError::Nonsense, message)
    }

    /// Converts the error of an HTTP request.
    pub(super) fn from_http_error(call: Call, url: &str, error: &HttpError) -> Self {
        let response = match error {
            HttpError::NotSent(_) => RawError::NotSent,
            HttpError::NoAnswer(deadline) => return Self::timed_out_after(call, url, *deadline),
            HttpError::TooLarge | HttpError::Url(_) => RawError::Nonsense,
            HttpError::Lost(_) => RawError::Lost,
        };
        Self::new(call, url, response, error.to_string())
    }

    /// Creates the failure for a request that was not sent because the URL is unusable.
    pub(super) fn bad_url(call: Call, member: &str, error: &dyn Error) -> Self {
        let reason = "the member URL is not usable";
        let message = chain(error);
        Self { call, member: member.to_owned(), class: Class::Broken, code: None, message, reason }
    }

    /// Converts an error of etcd-client.
    pub(super) fn from_client_error(call: Call, member: &str, error: &etcd_client::Error) -> Self {
        let etcd_client::Error::GRpcStatus(status) = error else {
            return Self::new(call, member, RawError::Lost, chain(error));
        };

        // A status from etcd has no source. A status synthesized by the transport has one.
        let response = match status.source() {
            None => RawError::Said { code: status.code(), message: status.message() },
            Some(source) if never_sent(source) => RawError::NotSent,
            Some(_) if status.code() == tonic::Code::Internal => RawError::Nonsense,
            Some(_) => RawError::Lost,
        };
        Self::new(call, member, response, status.source().map(chain).unwrap_or_default())
    }

    fn detail(&self) -> String {
        match self.code {
            Some(code) => format!("{} ({code:?})", self.message),
            None => self.message.clone(),
        }
    }
}

/// Returns whether the error occurred while connecting.
fn never_sent(error: &(dyn Error + 'static)) -> bool {
    let mut next = Some(error);
    while let Some(error) = next {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        next = error.source();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_says_which_call_failed_where_and_why() {
        let response =
            RawError::Said { code: tonic::Code::Unavailable, message: "etcdserver: unhealthy cluster" };
        let text = Failure::new(Call::AddLearner, "http://a:1", response, String::new()).to_string();
        assert!(
            text.starts_with(
                "cannot add a learner via http://a:1: unhealthy cluster (Unavailable): etcd rejects membership"
            ),
            "{text}"
        );
        let text = Failure::timed_out(Call::Status, "http://a:1").to_string();
        assert!(text.contains("no response within 1.5 s"), "{text}");
    }
}
