//! One file of the archive: its collection within a deadline, and the redaction that its kind of content needs.

use std::time::Duration;

use quorate_standalone::hosts::logs::LIMIT;
use quorate_telemetry::redact;
use quorate_util::yaml;
use serde::Serialize;
use serde_json::Value;

use crate::cli::{ExplainOutput, commands::explain::Explanation, ui::exit::CommandError};

/// How long one part may take. A host that is down takes up to 14 s: 9 s for its agent, and then 5 s for SSH.
pub(super) const DEADLINE: Duration = Duration::from_secs(20);

/// The content of a file before redaction.
pub(super) enum Content {
    /// A spec, a status or Kubernetes objects.
    Object(Value),
    Explanation(Explanation),
    /// The end of a log of etcd or Quorate. If it has [`LIMIT`] bytes or more, it may begin within a line.
    Log(String),
    /// Text that neither the spec nor stored data can reach: the version, and etcd's metrics.
    Verbatim(String),
}

impl Content {
    pub(crate) fn object(value: impl Serialize) -> Result<Self, CommandError> {
        Ok(Self::Object(serde_json::to_value(value)?))
    }

    fn redacted_text(self) -> Result<String, CommandError> {
        Ok(match self {
            Self::Object(value) => yaml::to_string(&redact::object(&value))?,
            Self::Explanation(explanation) => redacted(explanation).text(ExplainOutput::Text),
            Self::Log(text) => redact::log(&text, LIMIT),
            Self::Verbatim(text) => text,
        })
    }
}

/// A file of the archive, or the reason why it is missing.
pub(super) struct Part {
    name: String,
    content: Result<Content, CommandError>,
}

impl Part {
    pub(crate) fn new(name: impl Into<String>, content: Result<Content, CommandError>) -> Self {
        Self { name: name.into(), content }
    }

    pub(crate) async fn collect(
        name: impl Into<String>,
        content: impl Future<Output = Result<Content, CommandError>>,
    ) -> Self {
        Self::new(name, with_deadline(content).await)
    }

    /// Returns the name of the file, and its redacted text or the redacted reason why it is missing.
    pub(crate) fn redacted(self) -> (String, Result<String, String>) {
        // A name can come from a directory listing, and is printed to the terminal.
        let name = self.name.replace(char::is_control, "_");
        let text = self.content.and_then(Content::redacted_text);
        (name, text.map_err(|error| redact::message(&error.to_string())))
    }
}

/// Fails if `work` takes longer than [`DEADLINE`].
pub(super) async fn with_deadline<T>(
    work: impl Future<Output = Result<T, impl Into<CommandError>>>,
) -> Result<T, CommandError> {
    match tokio::time::timeout(DEADLINE, Box::pin(work)).await {
        Ok(result) => result.map_err(Into::into),
        Err(_) => Err(CommandError::failed(format!("no response within {} s", DEADLINE.as_secs()))),
    }
}

fn redacted(mut explanation: Explanation) -> Explanation {
    for text in explanation.not_applied.iter_mut().chain([&mut explanation.reason]) {
        *text = redact::message(text);
    }
    for member in &mut explanation.members {
        for flag in member.flags.iter_mut().flatten() {
            *flag = redact::flag(flag);
        }
    }
    explanation
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_part_that_never_arrives_is_missing() {
        let part = Part::collect("a.log", std::future::pending()).await;
        assert_eq!(part.redacted(), ("a.log".into(), Err("no response within 20 s".into())));
    }

    #[test]
    fn the_reason_for_a_missing_part_is_redacted() {
        let error = CommandError::failed("no response from https://me:hunter2@api:6443\n\u{1b}[2J");
        let reason = Part::new("a", Err(error)).redacted().1.unwrap_err();
        assert_eq!(reason, "no response from https://[redacted]@api:6443  [2J");
    }
}
