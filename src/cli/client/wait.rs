//! `--wait`: polls the status until a request is complete.

use std::{io::IsTerminal, time::Duration};

use quorate_plan::{
    OperationKind,
    status::{ClusterStatus, ConditionType, Reason},
};
use tokio::time::Instant;

use super::{Actor, Client, Receipt, Request};
use crate::cli::{
    WaitArgs,
    exit::{self, CommandError, ExitCode},
    live::LiveView,
};

/// With `--wait`, waits until a submitted request is complete.
pub(in crate::cli) async fn until_done(
    client: &mut dyn Client,
    request: &Request,
    receipt: &Receipt,
    args: &WaitArgs,
) -> Result<(), CommandError> {
    follow(&client.actor(), args, async || {
        client.check_running()?;
        let poll = client.poll(request, receipt).await?;
        let done = request.is_done(receipt, &poll)?;
        Ok((poll.status, done))
    })
    .await
}

/// With `--wait`, polls until `poll` reports completion or the timeout expires.
pub(in crate::cli) async fn follow(
    actor: &Actor,
    args: &WaitArgs,
    poll: impl AsyncFnMut() -> Result<(ClusterStatus, bool), CommandError>,
) -> Result<(), CommandError> {
    if !args.wait {
        return Ok(());
    }
    let status = show_progress(actor, args.timeout, poll).await?;
    let grows = status.operation.as_ref().is_some_and(|one| one.kind() == Some(OperationKind::ScaleOut));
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
    timeout: Duration,
    mut poll: impl AsyncFnMut() -> Result<(ClusterStatus, bool), CommandError>,
) -> Result<ClusterStatus, CommandError> {
    let mut view = std::io::stderr().is_terminal().then(LiveView::new);
    let deadline = Instant::now() + timeout;
    let mut last_reason = String::new();
    loop {
        let (status, done) = poll().await?;
        if done {
            return Ok(status);
        }
        let reason = reason(&status, actor);
        match &mut view {
            Some(view) => view.show(&status),
            None if reason != last_reason => exit::print(&format!("{reason}\n"))?,
            None => {}
        }
        last_reason = reason;
        if Instant::now() >= deadline {
            drop(view);
            let seconds = timeout.as_secs();
            return Err(CommandError::new(
                ExitCode::TimedOut,
                format!(
                    "timed out after {seconds} s, but the operation continues; last status: {last_reason}"
                ),
            ));
        }
        tokio::time::sleep(actor.poll_interval).await;
    }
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
