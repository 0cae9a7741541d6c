//! Builds conditions and tracks their transition times.

use jiff::Timestamp;

use super::{ClusterStatus, Condition, format_time};

/// A condition without its transition time and generation.
pub(super) struct Fact {
    pub kind: &'static str,
    pub status: &'static str,
    pub reason: &'static str,
    pub message: String,
}

impl Fact {
    pub(super) fn new(
        kind: &'static str,
        holds: bool,
        reason: &'static str,
        message: impl Into<String>,
    ) -> Self {
        let status = if holds { "True" } else { "False" };
        Self { kind, status, reason, message: message.into() }
    }

    pub(super) fn unknown(kind: &'static str, reason: &'static str, message: impl Into<String>) -> Self {
        Self { kind, status: "Unknown", reason, message: message.into() }
    }

    /// Converts this into a condition. The transition time is kept from `previous` unless the status changed.
    pub(super) fn into_condition(
        self,
        generation: Option<i64>,
        previous: Option<&ClusterStatus>,
        now: Timestamp,
    ) -> Condition {
        let before =
            previous.and_then(|status| status.condition(self.kind)).filter(|old| old.status == self.status);
        Condition {
            kind: self.kind.to_owned(),
            status: self.status.to_owned(),
            reason: self.reason.to_owned(),
            message: self.message,
            last_transition_time: before
                .map_or_else(|| format_time(now), |old| old.last_transition_time.clone()),
            observed_generation: generation,
        }
    }
}
