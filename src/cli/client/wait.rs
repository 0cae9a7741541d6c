//! `--wait`: polls the status until a request is complete.

use std::{io::IsTerminal, mem::discriminant, ops::ControlFlow, time::Duration};

use quorate_plan::{
    OperationKind,
    status::{ClusterStatus, ConditionType, Reason},
};
use tokio::time::Instant;

use super::{
    Actor, Client, Receipt, Request,
    outcome::{Goal, Outcome, is_idle},
};
use crate::cli::ui::{
    exit::{self, CommandError},
    live::LiveView,
    timeout::{Deadline, poll_until},
};

/// How long a fault must last before it ends a wait. The user may have just removed its cause, and the reconciler reuses the
/// result of a trial for several seconds.
const CONFIRMATION: Duration = Duration::from_secs(15);

/// Waits until a submitted request is complete.
pub(crate) async fn until_done(
    client: &mut dyn Client,
    request: &Request,
    receipt: &Receipt,
    deadline: Deadline,
) -> Result<(), CommandError> {
    follow(&client.actor(), deadline, async || {
        let poll = client.poll(request, receipt).await?;
        let outcome = Goal::Request(request, receipt).outcome(&poll)?;
        if outcome != Outcome::Done {
            client.watch_actor(&poll.status).await?;
        }
        Ok((poll.status, outcome))
    })
    .await
}

/// Polls until `poll` reports completion, and prints the result.
pub(crate) async fn follow<O: Into<Outcome>>(
    actor: &Actor,
    deadline: Deadline,
    poll: impl AsyncFnMut() -> Result<(ClusterStatus, O), CommandError>,
) -> Result<(), CommandError> {
    let status = show_progress(actor, deadline, poll).await?;
    if let Some(fault) = other_fault(&status) {
        exit::warn(fault);
    }

    let is_growing = status
        .operation
        .as_ref()
        .is_some_and(|operation| operation.kind() == Some(OperationKind::ScaleOut));
    // A restore or a migration is done before all members are ready, and a count would look like a failure.
    if status.holds(ConditionType::Available) && (is_growing || status.ready_members < status.size) {
        return exit::print(
            "done: the cluster is available; follow the other members with `quorate status`\n",
        );
    }
    exit::print(&format!("done: {} of {} members are ready\n", status.ready_members, status.size))
}

/// Polls until `poll` reports completion, and returns the last status.
///
/// Shows the live view on a terminal, and otherwise prints a line whenever the reason changes.
pub(super) async fn show_progress<O: Into<Outcome>>(
    actor: &Actor,
    deadline: Deadline,
    mut poll: impl AsyncFnMut() -> Result<(ClusterStatus, O), CommandError>,
) -> Result<ClusterStatus, CommandError> {
    let mut view = std::io::stderr().is_terminal().then(LiveView::new);
    let mut last_reason = String::new();
    let mut last_kind = discriminant(&Outcome::Pending);
    let mut since = Instant::now();

    poll_until(deadline, actor.poll_interval, async || {
        let (status, outcome) = poll().await?;
        let outcome: Outcome = outcome.into();
        if discriminant(&outcome) != last_kind {
            last_kind = discriminant(&outcome);
            since = Instant::now();
        }

        let is_confirmed = since.elapsed() >= CONFIRMATION;
        match outcome {
            Outcome::Done => return Ok(ControlFlow::Break(status)),
            Outcome::DoneDespiteFault if is_confirmed || deadline.remaining().is_zero() => {
                return Ok(ControlFlow::Break(status));
            }
            Outcome::Blocked(cause) if is_confirmed => return Err(not_in_effect(&cause)),
            _ => {}
        }

        let reason = reason(&status, actor);
        match &mut view {
            Some(view) => view.show(&status),
            None if reason != last_reason => exit::print(&format!("{reason}\n"))?,
            None => {}
        }
        last_reason.clone_from(&reason);
        Ok(ControlFlow::Continue(reason))
    })
    .await
}

/// Returns the error for a change that is stored but cannot proceed.
pub(crate) fn not_in_effect(cause: &str) -> CommandError {
    CommandError::failed(format!(
        "the change is not in effect: {cause}\nit stays requested, and proceeds once the cause is removed"
    ))
}

/// Describes what is wrong with a cluster in which a change is complete.
fn other_fault(status: &ClusterStatus) -> Option<&str> {
    // Another operation, such as the growth of a restored cluster, is no fault.
    if !is_idle(status) {
        return None;
    }

    let degraded = status.get(ConditionType::Degraded).filter(|condition| condition.is_true());
    let unready = status.get(ConditionType::Ready).filter(|condition| condition.is_false());
    degraded.or(unready).map(|condition| condition.message.as_str())
}

/// Describes what the reconciler is doing or waiting for.
fn reason(status: &ClusterStatus, actor: &Actor) -> String {
    match (&status.operation, status.get(ConditionType::Progressing)) {
        (Some(operation), _) => format!("{}: {}", operation.kind, operation.reason),
        (None, Some(condition)) if condition.reason() == Some(Reason::Settled) => {
            format!("waiting for {} to pick up the request", actor.name)
        }
        (None, Some(condition)) => condition.message.clone(),
        (None, None) => "no status yet".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::ui::exit::ExitCode;

    #[tokio::test(start_paused = true)]
    async fn only_a_rejection_that_lasts_ends_a_wait() {
        let actor = Actor { name: "", poll_interval: Duration::from_secs(1) };
        for (rejected_for, expected) in [(10, Ok(())), (20, Err(ExitCode::Failed))] {
            let start = Instant::now();
            let poll = async || {
                let outcome = match start.elapsed().as_secs() {
                    seconds if seconds % 30 < rejected_for => Outcome::Blocked(String::new()),
                    seconds => Outcome::from(seconds > 100),
                };
                Ok((ClusterStatus::default(), outcome))
            };
            let result = show_progress(&actor, Deadline::after(None), poll).await;
            assert_eq!(result.map(drop).map_err(|error| error.code), expected);
        }
    }
}
