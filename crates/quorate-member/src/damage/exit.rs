//! Decides after which exit of etcd its data is inspected.
//!
//! An inspection reads every page and delays the restart, so it waits for a sign of damage. Damaged data makes etcd crash
//! again.

/// What ended an etcd process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// etcd was asked to stop, or exited with status 0.
    Orderly,
    /// A signal killed etcd, for example for lack of memory.
    Killed,
    /// etcd panicked, or exited with an error.
    Failed,
}

/// What a supervisor has observed about an exit of etcd.
#[derive(Debug, Clone, Copy)]
pub struct Exit {
    /// What ended the process.
    pub ending: Ending,
    /// Whether the process had finished its start.
    pub has_served: bool,
}

impl Exit {
    /// Returns whether damaged data may have caused the exit.
    pub fn is_crash(self) -> bool {
        match self.ending {
            Ending::Orderly => false,
            Ending::Killed => !self.has_served,
            // etcd may need minutes to reach the damaged page of a large database.
            Ending::Failed => true,
        }
    }

    /// Returns whether to inspect the data, if there is any. `follows_crash` tells whether the previous exit
    /// [was a crash](Self::is_crash).
    pub fn needs_inspection(self, follows_crash: bool) -> bool {
        self.is_crash() && follows_crash
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_inspected_after_the_second_crash_in_a_row() {
        let stopped = Exit { ending: Ending::Orderly, has_served: false };
        let killed_starting = Exit { ending: Ending::Killed, has_served: false };
        let killed_serving = Exit { ending: Ending::Killed, has_served: true };
        let failed_starting = Exit { ending: Ending::Failed, has_served: false };
        let failed_serving = Exit { ending: Ending::Failed, has_served: true };

        for (previous, last, expected) in [
            (stopped, failed_starting, false),
            (killed_serving, failed_starting, false),
            (failed_starting, failed_starting, true),
            (failed_serving, failed_starting, true),
            (failed_serving, failed_serving, true),
            (killed_starting, killed_starting, true),
            (killed_serving, killed_serving, false),
            (failed_starting, killed_serving, false),
            (failed_starting, stopped, false),
        ] {
            assert_eq!(last.needs_inspection(previous.is_crash()), expected, "{previous:?}, then {last:?}");
        }
    }
}
