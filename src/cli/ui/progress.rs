//! Progress output for long-running commands: a spinner on a terminal, otherwise one line for each change.

use std::{
    io::{IsTerminal, stderr},
    sync::mpsc,
    time::Duration,
};

use indicatif::ProgressBar;
use parking_lot::Mutex;
use quorate_backup::progress_text;
use quorate_util::shutdown::{AbortSignals, StopSignals};

use super::{
    exit::{self, CommandError},
    timeout::Deadline,
};

/// How long a command waits without saying so. etcdctl gives up after this time.
const SILENT_WAIT: Duration = Duration::from_secs(5);

/// The error of a command that a signal ended before it changed anything.
pub(crate) const UNCHANGED: &str = "interrupted; the cluster's data was not changed";

/// A progress indicator on standard error. The spinner is cleared on drop.
#[derive(Debug)]
pub(crate) struct Progress {
    line: Option<ProgressBar>,
    last_text: Mutex<String>,
}

impl Progress {
    pub(crate) fn new() -> Self {
        let line = stderr().is_terminal().then(|| {
            let line = ProgressBar::new_spinner();
            line.enable_steady_tick(Duration::from_millis(120));
            line
        });
        Self { line, last_text: Mutex::default() }
    }

    /// Shows the current activity, with `done` out of `total` as a percentage.
    pub(crate) fn show(&self, description: &'static str, done: u64, total: u64) {
        self.set_message(progress_text(description, done, total));
    }

    /// Shows `text` unless it is already shown.
    pub(crate) fn set_message(&self, text: String) {
        let previous = std::mem::replace(&mut *self.last_text.lock(), text.clone());
        if previous == text {
            return;
        }

        match &self.line {
            Some(line) => line.set_message(text),
            None => exit::note(&text),
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some(line) = &self.line {
            line.finish_and_clear();
        }
    }
}

/// Tells the user what a command waits for, unless it is dropped within [`SILENT_WAIT`].
pub(crate) struct WaitNotice {
    _cancel: mpsc::Sender<()>,
}

impl WaitNotice {
    /// Starts the timer for a command that may wait for `subject`. It has a thread, because a hung disk blocks the command's.
    pub(crate) fn start(subject: String) -> Self {
        let (cancel, canceled) = mpsc::channel();
        // Without a thread, the command only waits silently.
        let _ = std::thread::Builder::new().spawn(move || {
            if canceled.recv_timeout(SILENT_WAIT) == Err(mpsc::RecvTimeoutError::Timeout) {
                exit::note(&format!("waiting for {subject}"));
            }
        });
        Self { _cancel: cancel }
    }
}

/// Runs `work` and cancels it on SIGINT, SIGTERM, SIGHUP or SIGQUIT, so that its destructors can clean up before the process
/// exits.
pub(crate) async fn stoppable<T>(
    work: impl Future<Output = Result<T, CommandError>>,
) -> Result<T, CommandError> {
    until_signal(work, || UNCHANGED.to_owned()).await
}

/// Like [`stoppable`], but also cancels `work` at the deadline.
pub(crate) async fn stoppable_until<T>(
    deadline: Deadline,
    work: impl Future<Output = Result<T, CommandError>>,
) -> Result<T, CommandError> {
    stoppable(async {
        match tokio::time::timeout(deadline.remaining(), Box::pin(work)).await {
            Ok(result) => result,
            Err(_) => {
                Err(deadline.error("so the operation was canceled; the cluster's data was not changed"))
            }
        }
    })
    .await
}

/// Runs `wait` until a stop signal arrives. After [`stoppable`], a signal no longer ends the process by itself.
pub(crate) async fn detachable(
    wait: impl Future<Output = Result<(), CommandError>>,
) -> Result<(), CommandError> {
    until_signal(wait, || "interrupted; the restored cluster continues to start".to_owned()).await
}

/// Like [`stoppable`], with the `message` for an interruption.
pub(crate) async fn until_signal<T>(
    work: impl Future<Output = Result<T, CommandError>>,
    message: impl FnOnce() -> String,
) -> Result<T, CommandError> {
    let mut stop = StopSignals::listen()?;
    let mut abort = AbortSignals::listen()?;

    tokio::select! {
        done = work => return done,
        () = stop.received() => {}
        () = abort.received() => {}
    }
    Err(CommandError::failed(message()))
}
