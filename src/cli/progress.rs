//! How far a command is that takes its time: a line that changes on a terminal, else a line for each change.

use std::{
    io::{IsTerminal, stderr},
    time::Duration,
};

use indicatif::ProgressBar;
use parking_lot::Mutex;

use super::exit::{self, CommandError};
use crate::{backup::progress_text, shutdown::StopSignals};

/// Shown on standard error as long as it lives.
#[derive(Debug)]
pub(super) struct Progress {
    line: Option<ProgressBar>,
    said: Mutex<String>,
}

impl Progress {
    pub(super) fn new() -> Self {
        let line = stderr().is_terminal().then(|| {
            let line = ProgressBar::new_spinner();
            line.enable_steady_tick(Duration::from_millis(120));
            line
        });
        Self { line, said: Mutex::default() }
    }

    /// Shows what is being done, and how much of how much is done.
    pub(super) fn show(&self, what: &'static str, done: u64, total: u64) {
        self.say(progress_text(what, done, total));
    }

    /// Shows a text, unless it was the last one.
    pub(super) fn say(&self, text: String) {
        if std::mem::replace(&mut *self.said.lock(), text.clone()) != text {
            match &self.line {
                Some(line) => line.set_message(text),
                None => exit::note(&text),
            }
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

/// Does something that has to clean up after itself, also when it is told to stop.
pub(super) async fn stoppable<T>(
    work: impl Future<Output = Result<T, CommandError>>,
) -> Result<T, CommandError> {
    let mut signals = StopSignals::listen()?;
    tokio::select! {
        done = work => done,
        () = signals.received() => Err(CommandError::failed("stopped before it was done; nothing changed")),
    }
}
