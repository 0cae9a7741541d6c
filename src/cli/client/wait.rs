//! `--wait`: polls the status until a request is complete.

use std::io::IsTerminal;

use tokio::time::Instant;

use super::{Actor, Client, Receipt, Request};
use crate::{
    cli::{
        WaitArgs,
        exit::{self, CommandError, ExitCode},
        live::LiveView,
    },
    plan::status::{ClusterStatus, ConditionType, Reason},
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
///
/// Shows the live view on a terminal, and otherwise prints a line whenever the reason changes.
pub(in crate::cli) async fn follow(
    actor: &Actor,
    args: &WaitArgs,
    mut poll: impl AsyncFnMut() -> Result<(ClusterStatus, bool), CommandError>,
) -> Result<(), CommandError> {
    if !args.wait {
        return Ok(());
    }
    let mut view = std::io::stderr().is_terminal().then(LiveView::new);
    let deadline = Instant::now() + args.timeout;
    let mut last_reason = String::new();
    loop {
        let (status, done) = poll().await?;
        if done {
            drop(view);
            return exit::print(&format!(
                "done: {} of {} members are ready\n",
                status.ready_members, status.size
            ));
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
            let seconds = args.timeout.as_secs();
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
