//! The table that decides whether a container has keys, and why not. Does no I/O.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use super::{
    container::{Container, Health, State, quoted},
    ignored::Ignored,
    metadata::{is_false, is_true},
};

/// The label that overrides `-health` for one container.
pub(super) const HEALTH_LABEL: &str = "registrator.health";

/// The options that determine in which states a container has keys.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Policy {
    /// `-health`: register a container only while its health check passes.
    pub requires_health: bool,
    /// `-pause=remove`: deregister a container while it is paused.
    pub removes_paused: bool,
    /// `-deregister-on-stop`: deregister a container at its stop signal, before it exits.
    pub removes_stopping: bool,
    /// `-deregister=on-success`: how long to keep the keys of a failed container, in milliseconds.
    pub failed_retention: Option<u64>,
}

impl Policy {
    /// Overrides the flags with a container's label.
    ///
    /// # Errors
    /// Returns a warning if the label is invalid.
    pub(super) fn for_container(self, container: &Container) -> Result<Self, Ignored> {
        match container.label(HEALTH_LABEL) {
            None => Ok(self),
            Some(text) if is_false(text) => Ok(Self { requires_health: false, ..self }),
            Some(text) if is_true(text) => Ok(Self { requires_health: true, ..self }),
            Some(text) => Err(Ignored::warning(format!(
                "the label {HEALTH_LABEL} must be true or false, got {}",
                quoted(text)
            ))),
        }
    }
}

/// Why a container has no keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// The container is not running.
    Exited,
    /// The container has received its stop signal.
    Stopping,
    /// The container is paused.
    Paused,
    /// The container has not passed its health check since it started.
    Starting,
    /// The container's health check fails.
    Unhealthy,
    /// A warning keeps each of the container's ports from being registered, whatever its state is.
    Misconfigured,
}

impl Reason {
    /// Returns the value of the `reason` metric label.
    pub fn name(self) -> &'static str {
        match self {
            Self::Exited => "exited",
            Self::Stopping => "stopping",
            Self::Paused => "paused",
            Self::Starting => "starting",
            Self::Unhealthy => "unhealthy",
            Self::Misconfigured => "misconfigured",
        }
    }
}

/// Decides whether a container's state allows keys. The first row that applies wins.
///
/// The state of an exited container must hold the health and the pause that it had last, so that an exit
/// never brings back keys that were removed.
///
/// # Errors
/// Returns the reason if the container must have no keys.
pub fn decide(state: &State, has_stop_signal: bool, policy: Policy) -> Result<(), Reason> {
    let outlives_exit = policy.failed_retention.is_some() && is_failure(state.exit_code);
    let rows = [
        (!state.running && !outlives_exit, Reason::Exited),
        (policy.removes_stopping && has_stop_signal, Reason::Stopping),
        (policy.removes_paused && state.paused, Reason::Paused),
        (policy.requires_health && state.health == Some(Health::Starting), Reason::Starting),
        (policy.requires_health && state.health == Some(Health::Unhealthy), Reason::Unhealthy),
    ];

    match rows.into_iter().find(|(applies, _)| *applies) {
        Some((_, reason)) => Err(reason),
        None => Ok(()),
    }
}

/// As in gliderlabs/registrator, an exit code with bit 7 set means a signal and thus a deliberate stop. That
/// includes -1 and 255.
fn is_failure(exit_code: i64) -> bool {
    exit_code != 0 && exit_code & 128 == 0
}
