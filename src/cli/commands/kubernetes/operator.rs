//! Tells the user when no operator is running to carry out a request.

use std::time::Duration;

use quorate_kubernetes::admin::{OperatorHealth, OperatorState, Server};
use tokio::time::Instant;

use crate::cli::ui::exit::{self, CommandError, ExitCode};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long a waiting command tolerates a missing operator, which may be restarting or being upgraded.
const GRACE_PERIOD: Duration = Duration::from_secs(60);

/// Checks on the operator before a request, and while a command waits for it.
pub(super) struct OperatorWatch {
    /// `None` until the wait begins.
    checked_at: Option<Instant>,
    /// When there was last no reason to doubt that the operator works on the request.
    trusted_at: Instant,
    is_picked_up: bool,
    has_warned: bool,
    /// The result of the last check.
    pub health: OperatorHealth,
}

impl OperatorWatch {
    pub(crate) fn new() -> Self {
        Self {
            checked_at: None,
            trusted_at: Instant::now(),
            is_picked_up: false,
            has_warned: false,
            health: OperatorState::Unknown.into(),
        }
    }

    /// Warns if no operator is running. A command that `waits` fails if the operator cannot start by itself, so that
    /// no request is left behind to take effect at an unexpected time.
    pub(crate) async fn before_request(&mut self, server: &Server, waits: bool) -> Result<(), CommandError> {
        let health = OperatorHealth::read(server).await;
        self.health.clone_from(&health);
        let Some(problem) = health.warning() else {
            return Ok(());
        };

        if waits && matches!(health.state, OperatorState::ScaledToZero(_)) {
            return Err(CommandError::new(ExitCode::NotFound, format!("{problem}\nnothing was changed")));
        }
        self.warn(&format!("{problem}\nthe request takes effect when an operator starts"));
        Ok(())
    }

    /// Fails once no operator has been running for [`GRACE_PERIOD`]. `is_picked_up` is whether the status shows the
    /// request.
    pub(crate) async fn while_waiting(
        &mut self,
        server: &Server,
        is_picked_up: bool,
    ) -> Result<(), CommandError> {
        self.is_picked_up |= is_picked_up;
        if self.checked_at.is_none() {
            self.checked_at = Some(Instant::now());
            self.trusted_at = Instant::now();
        }

        if self.checked_at.is_some_and(|at| at.elapsed() < CHECK_INTERVAL) {
            return Ok(());
        }
        self.checked_at = Some(Instant::now());

        self.check_health(&OperatorHealth::read(server).await)
    }

    fn check_health(&mut self, health: &OperatorHealth) -> Result<(), CommandError> {
        self.health.clone_from(health);

        let is_overdue = self.trusted_at.elapsed() >= GRACE_PERIOD;
        // An operator that picks up a request without a Deployment runs outside Kubernetes.
        let problem = if self.is_picked_up {
            health.outage()
        } else {
            health.warning()
        };
        match problem {
            Some(problem) if is_overdue => {
                let message = format!("{problem}\nstopped waiting; the request takes effect when an operator starts");
                return Err(CommandError::new(ExitCode::NotFound, message));
            }
            Some(problem) => self.warn(&problem),
            None if self.is_picked_up => self.trusted_at = Instant::now(),
            None if is_overdue => self.warn(
                "the operator has not picked up the request; check that it is running and watches this namespace",
            ),
            None => {}
        }
        Ok(())
    }

    fn warn(&mut self, text: &str) {
        if !self.has_warned {
            self.has_warned = true;
            text.lines().for_each(exit::warn);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{OperatorState::*, *};

    #[tokio::test(start_paused = true)]
    async fn a_wait_ends_only_after_a_lasting_outage() {
        let down = || NotReady("system".into());
        for (states, is_picked_up, fails, warns) in [
            ([Running, Running, Running], true, false, false),
            ([down(), Running, down()], true, false, true),
            ([Running, down(), down()], true, true, true),
            ([NotInstalled, NotInstalled, NotInstalled], false, true, true),
            ([NotInstalled, NotInstalled, NotInstalled], true, false, false),
            ([Unknown, Unknown, Unknown], false, false, true),
        ] {
            let (mut watch, mut failure) = (OperatorWatch { is_picked_up, ..OperatorWatch::new() }, None);
            for state in &states {
                tokio::time::sleep(GRACE_PERIOD / 2).await;
                failure = failure.or(watch.check_health(&state.clone().into()).err().map(|error| error.code));
            }
            assert_eq!(
                (failure, watch.has_warned),
                (fails.then_some(ExitCode::NotFound), warns),
                "{states:?}"
            );
        }
    }
}
