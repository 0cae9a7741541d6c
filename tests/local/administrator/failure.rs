//! The ways in which a run can fail.

use std::{
    fmt,
    time::{Duration, Instant},
};

use quorate_test::MILLIS;

/// Shrinking keeps the kind of a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A cluster or a restore has other data than the model.
    WrongData,
    /// A restore was refused, although the model finds it unambiguous and reachable.
    Refused,
    /// A command failed or hung.
    Command,
    /// The cluster did not become ready.
    NotReady,
    /// The change log did not catch up.
    NotRecorded,
    /// A client that was already running cannot work.
    RunningClient,
    /// A client that starts with the published credentials cannot work.
    NewClient,
    /// `BackedUp` is True, but nothing can be restored.
    FalselyBackedUp,
    /// `BackedUp` is True, but a restore has former users or CAs.
    FormerAccess,
    /// The store keeps more backups than the schedule and the administrator have asked for.
    GrowingStore,
    /// Another cluster has written to production's store.
    ChangedStore,
}

pub struct Failure {
    pub kind: Kind,
    pub details: String,
}

pub type Checked<T = ()> = Result<T, Failure>;

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.kind, self.details)
    }
}

impl Kind {
    pub fn fail<T>(self, details: impl ToString) -> Checked<T> {
        Err(Failure { kind: self, details: details.to_string() })
    }

    /// Repeats an attempt until it succeeds. Fails with its last error after `limit`, which only detects a hang.
    pub fn unless_within<T>(
        self,
        limit: Duration,
        mut attempt: impl FnMut() -> Result<T, String>,
    ) -> Checked<T> {
        let start = Instant::now();
        loop {
            match attempt() {
                Ok(value) => return Ok(value),
                Err(error) if start.elapsed() > limit => {
                    return self.fail(format!("after {limit:?}: {error}"));
                }
                Err(_) => std::thread::sleep((start.elapsed() / 8).clamp(MILLIS(500), MILLIS(3000))),
            }
        }
    }
}
