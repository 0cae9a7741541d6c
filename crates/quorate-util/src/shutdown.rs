//! Handles the signals that end a process, so that it can clean up first.

use std::{fs, io};

use tokio::signal::unix::{Signal, SignalKind, signal};

/// Listens for the signals that request a graceful shutdown.
#[derive(Debug)]
pub struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
}

impl StopSignals {
    /// Installs the signal handlers. After this call, the signals no longer terminate the process.
    ///
    /// # Errors
    /// Returns an error if a signal handler cannot be installed.
    pub fn listen() -> io::Result<Self> {
        Ok(Self { interrupt: signal(SignalKind::interrupt())?, terminate: signal(SignalKind::terminate())? })
    }

    /// Waits for SIGINT or SIGTERM.
    pub async fn received(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// Listens for SIGHUP, which a closed terminal sends, and SIGQUIT (Ctrl-\).
#[derive(Debug)]
pub struct AbortSignals {
    /// `None` under `nohup`.
    hangup: Option<Signal>,
    quit: Signal,
}

impl AbortSignals {
    /// Installs the signal handlers. After this call, the signals no longer terminate the process. If SIGHUP is
    /// ignored, it stays ignored.
    ///
    /// # Errors
    /// Returns an error if a signal handler cannot be installed.
    pub fn listen() -> io::Result<Self> {
        let hangup = if ignores_hangup() {
            None
        } else {
            Some(signal(SignalKind::hangup())?)
        };
        Ok(Self { hangup, quit: signal(SignalKind::quit())? })
    }

    /// Waits for SIGHUP or SIGQUIT.
    pub async fn received(&mut self) {
        tokio::select! {
            Some(()) = async { self.hangup.as_mut()?.recv().await } => {}
            _ = self.quit.recv() => {}
        }
    }
}

/// Reads the mask of ignored signals, whose lowest bit is SIGHUP. Calling `sigaction` would need `unsafe`.
fn ignores_hangup() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok())
        .is_some_and(|mask| mask & 1 == 1)
}
