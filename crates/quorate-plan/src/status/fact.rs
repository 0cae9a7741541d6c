//! Builds conditions and tracks their transition times.

use jiff::Timestamp;

use super::{ClusterStatus, Condition, ConditionType, Reason, format_time};

/// A condition without its transition time and generation.
pub(super) struct Fact {
    pub kind: ConditionType,
    /// `None` stands for `Unknown`.
    pub status: Option<bool>,
    pub reason: Reason,
    pub message: String,
}

impl Fact {
    pub(super) fn new(kind: ConditionType, holds: bool, reason: Reason, message: impl Into<String>) -> Self {
        Self { kind, status: Some(holds), reason, message: message.into() }
    }

    pub(super) fn unknown(kind: ConditionType, reason: Reason, message: impl Into<String>) -> Self {
        Self { kind, status: None, reason, message: message.into() }
    }

    /// Returns a True condition with the first reason and all messages, or `None` if there are no problems.
    pub(super) fn from_problems(
        kind: ConditionType,
        problems: impl IntoIterator<Item = (Reason, String)>,
    ) -> Option<Self> {
        let (reasons, messages): (Vec<_>, Vec<_>) = problems.into_iter().unzip();
        Some(Self::new(kind, true, *reasons.first()?, messages.join("; ")))
    }

    /// Converts this into a condition. The transition time is kept from `previous` unless the status changed.
    pub(super) fn into_condition(
        self,
        generation: Option<i64>,
        previous: Option<&ClusterStatus>,
        now: Timestamp,
    ) -> Condition {
        let last_transition_time = match previous.and_then(|status| status.get(self.kind)) {
            Some(old) if old.status() == self.status => old.last_transition_time.clone(),
            _ => format_time(now),
        };
        let status = match self.status {
            Some(true) => "True",
            Some(false) => "False",
            None => "Unknown",
        };

        Condition {
            kind: self.kind.name().to_owned(),
            status: status.to_owned(),
            reason: self.reason.name().to_owned(),
            message: self.message,
            last_transition_time,
            observed_generation: generation,
        }
    }
}
