//! `--wait`: polls the status until a request is complete.

use std::{io::IsTerminal, time::Duration};

use tokio::time::Instant;

use super::{
    WaitArgs,
    exit::{self, CommandError, ExitCode},
    live::LiveView,
    status,
};
use crate::{
    plan::status::ClusterStatus,
    process::{folder::Folder, lock::Lock},
};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The component that carries out a request, and how often to poll it.
pub(super) struct Actor {
    /// The name to use in messages.
    pub name: &'static str,
    pub poll_interval: Duration,
}

/// With `--wait`, polls the status of a local mode cluster until `done` returns true.
pub(super) async fn until(
    folder: &Folder,
    args: &WaitArgs,
    done: impl Fn(&ClusterStatus) -> bool,
) -> Result<(), CommandError> {
    if !args.wait {
        return Ok(());
    }
    let actor = Actor { name: "`quorate up`", poll_interval: POLL_INTERVAL };
    follow(&actor, args, async || {
        check(folder, args)?;
        let status = status::read(folder)?;
        let done = done(&status);
        Ok((status, done))
    })
    .await
}

/// Polls until the request is complete or the timeout expires.
///
/// Shows the live view on a terminal, and otherwise prints a line whenever the reason changes.
pub(super) async fn follow(
    actor: &Actor,
    args: &WaitArgs,
    poll: impl AsyncFn() -> Result<(ClusterStatus, bool), CommandError>,
) -> Result<(), CommandError> {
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
    match (&status.operation, status.condition("Progressing")) {
        (Some(operation), _) => format!("{}: {}", operation.kind, operation.reason),
        (None, Some(condition)) if condition.reason == "Settled" => {
            format!("waiting for {} to pick up the request", actor.name)
        }
        (None, Some(condition)) => condition.message.clone(),
        (None, None) => "no status yet".to_owned(),
    }
}

/// Rejects `--wait` if `quorate up` is not running, since nothing would act on the request.
pub(super) fn check(folder: &Folder, args: &WaitArgs) -> Result<(), CommandError> {
    if !args.wait || Lock::is_held(folder) {
        return Ok(());
    }
    let root = folder.root().display();
    let message = format!("`quorate up` is not running in {root}; start it with `quorate up --dir {root}`");
    Err(CommandError::new(ExitCode::NotFound, message))
}
