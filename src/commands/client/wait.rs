//! `--wait`: polls the status until a request is complete.

use std::{io::IsTerminal, ops::ControlFlow};

use quorate_plan::{
    OperationKind,
    status::{ClusterStatus, ConditionType, Reason},
};

use super::{Actor, Client, Receipt, Request};
use crate::commands::{
    exit::{self, CommandError},
    live::LiveView,
    timeout::{Deadline, poll_until},
};

/// Waits until a submitted request is complete.
pub(in crate::commands) async fn until_done(
    client: &mut dyn Client,
    request: &Request,
    receipt: &Receipt,
    deadline: Deadline,
) -> Result<(), CommandError> {
    follow(&client.actor(), deadline, async || {
        let poll = client.poll(request, receipt).await?;
        let done = request.is_done(receipt, &poll)?;
        if !done {
            client.watch_actor(&poll.status).await?;
        }
        Ok((poll.status, done))
    })
    .await
}

/// Polls until `poll` reports completion, and prints the result.
pub(in crate::commands) async fn follow(
    actor: &Actor,
    deadline: Deadline,
    poll: impl AsyncFnMut() -> Result<(ClusterStatus, bool), CommandError>,
) -> Result<(), CommandError> {
    let status = show_progress(actor, deadline, poll).await?;
    let grows = status.operation.as_ref().is_some_and(|item| item.kind() == Some(OperationKind::ScaleOut));
    // A restore or a migration is done before all members are ready, and a count would look like a failure.
    if status.holds(ConditionType::Available) && (grows || status.ready_members < status.size) {
        return exit::print(
            "done: the cluster is available; follow the other members with `quorate status`\n",
        );
    }
    exit::print(&format!("done: {} of {} members are ready\n", status.ready_members, status.size))
}

/// Polls until `poll` reports completion, and returns the last status.
///
/// Shows the live view on a terminal, and otherwise prints a line whenever the reason changes.
pub(super) async fn show_progress(
    actor: &Actor,
    deadline: Deadline,
    mut poll: impl AsyncFnMut() -> Result<(ClusterStatus, bool), CommandError>,
) -> Result<ClusterStatus, CommandError> {
    let mut view = std::io::stderr().is_terminal().then(LiveView::new);
    let mut last_reason = String::new();
    poll_until(deadline, actor.poll_interval, async || {
        let (status, done) = poll().await?;
        if done {
            return Ok(ControlFlow::Break(status));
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
