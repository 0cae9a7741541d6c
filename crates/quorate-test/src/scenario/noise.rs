//! Checks that a healthy cluster is quiet: planned operations cause no Warning Event, no warning or error in a log,
//! and no condition that reports a fault.
//!
//! Whether timeouts and elections are excused depends on the [`Machine`].

use std::{collections::BTreeSet, time::Duration};

use quorate_plan::status::{Condition, ConditionType, Reason};

pub use super::watch::Seen;

/// The share of a whole step in which tasks wait for a resource, from which timeouts and elections are expected.
const OVERLOADED: f64 = 0.5;
/// How long a report may follow its cause.
const AFTERMATH: Duration = Duration::from_secs(60);

/// What is correct to report: the step or "" for all steps, a part of the line, and the reason.
const EXCEPTIONS: [(&str, &str, &str); 9] = [
    ("", "QUORATE_TEST_TIMERS", "the tests set this variable"),
    ("", "AtRisk", "it describes the test machine, which has one disk and few nodes"),
    ("", "waiting for DNS names", "Kubernetes may really need that long to publish the name of a Pod"),
    ("restart", "Degraded=True Restart:", "one voter is really down"),
    ("reboot", "Degraded=True", "one host is really off"),
    ("restore", "Degraded=", "the restored cluster begins with one member"),
    ("restore", "Available=", "no member serves during the switch"),
    ("restore", "QuorumLost=Unknown", "no member responds during the switch"),
    ("restore", "has not written a status", "the switch replaces the cluster directory"),
];

/// What timeouts and elections cause. These reports are true on an overloaded machine, and are excused only there.
const OVERLOAD: [&str; 20] = [
    "timed out",
    "no response",
    "deadline",
    "has lasted more than",
    "did not exit after SIGTERM",
    "no leader",
    "leader changed",
    "proposal dropped",
    "no member is available",
    "leading agent",
    "NoLeader",
    "Unreachable",
    "NotObserved",
    "MembersUnhealthy",
    "HostsUnhealthy",
    "unreachable hosts",
    "TooFewVoters",
    "RolloutStopped",
    "CPUStarved",
    "CPUThrottled",
];

/// The conditions under which a scenario runs.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub enum Machine {
    /// No other test runs. No timeout and no election is excused.
    Exclusive,
    /// Other tests run too. Timeouts and elections are excused in a step with measured overload, and shortly after it.
    #[default]
    Shared,
    /// The test itself delays the disks or the network, which excuses timeouts and elections in every step.
    Slow,
}

/// All that was reported, each with the step in which it appeared.
#[derive(Default)]
pub struct Noise {
    found: BTreeSet<(String, String)>,
    machine: Machine,
    /// The steps in which [`OVERLOAD`] is excused.
    overloaded: BTreeSet<String>,
    /// What is left of the [`AFTERMATH`] of the last overloaded step.
    aftermath: Duration,
}

impl Noise {
    pub fn new(machine: Machine) -> Self {
        Self { machine, ..Self::default() }
    }

    /// Adds the findings of a step. `logs` covers the earlier steps too.
    pub fn add(&mut self, step: &str, seen: &Seen, logs: &str) {
        self.add_pressure(step, seen);

        let conditions = seen
            .statuses
            .iter()
            .flat_map(|status| &status.conditions)
            .filter(|condition| is_fault(condition));
        let mut lines: Vec<_> = conditions
            .map(|Condition { kind, status, reason, message, .. }| {
                format!("{kind}={status} {reason}: {message}")
            })
            .collect();
        lines.extend(seen.errors.iter().cloned());

        for line in logs.lines() {
            let is_warning =
                line.starts_with("Warning ") || line.contains(" WARN ") || line.contains(" ERROR ");
            if is_warning && self.found.iter().all(|(_, known)| known != line) {
                lines.push(line.to_owned());
            }
        }

        self.found.extend(lines.into_iter().map(|line| (step.to_owned(), line)));
    }

    fn add_pressure(&mut self, step: &str, seen: &Seen) {
        let percentage = seen.pressure.map_or("unknown".into(), |share| format!("{:.0}%", share * 100.0));
        println!("--- step {step} had pressure: {percentage}");

        if self.machine == Machine::Exclusive {
            return;
        }

        let is_overloaded = seen.pressure.is_some_and(|share| share >= OVERLOADED);
        if self.machine == Machine::Slow || is_overloaded || !self.aftermath.is_zero() {
            self.overloaded.insert(step.to_owned());
        }

        self.aftermath = if is_overloaded {
            AFTERMATH
        } else {
            self.aftermath.saturating_sub(seen.duration)
        };
    }

    /// Prints every finding that is excused, and returns the others.
    pub fn unexcused(&self) -> String {
        let mut unexcused = String::new();
        for (step, line) in &self.found {
            match self.excuse(step, line) {
                Some(reason) => println!("excused, because {reason}: [{step}] {line}"),
                None => unexcused += &format!("[{step}] {line}\n"),
            }
        }
        unexcused
    }

    /// Returns why a line is correct to report in this step.
    fn excuse(&self, step: &str, line: &str) -> Option<&'static str> {
        for (only_step, text, reason) in EXCEPTIONS {
            let applies = only_step.is_empty() || only_step == step;
            if applies && line.contains(text) {
                return Some(reason);
            }
        }

        let is_overload = self.overloaded.contains(step) && OVERLOAD.iter().any(|text| line.contains(text));
        is_overload.then_some("the machine is overloaded")
    }

    pub(super) fn assert_quiet(&self) {
        let noise = self.unexcused();
        println!("quiet check: steps in which overload is an excuse: {:?}", self.overloaded);
        assert!(noise.is_empty(), "a healthy cluster reported faults:\n{noise}");
    }
}

fn is_fault(condition: &Condition) -> bool {
    use ConditionType::{
        Asleep, AtRisk, Available, CpuPressure, Degraded, Evicted, MemoryPressure, Paused, Progressing,
        QuorumLost, Ready, Stalled,
    };

    match condition.kind() {
        // These show progress, or repeat another condition.
        Some(Ready | Progressing | Paused | Asleep) => false,
        Some(Available) => !condition.is_true(),
        Some(Stalled) => condition.is_true(),
        Some(Degraded | QuorumLost | AtRisk | MemoryPressure | CpuPressure | Evicted) => {
            !condition.is_false()
        }
        _ => {
            let is_progress =
                matches!(condition.reason(), Some(Reason::RollingOut | Reason::Replacing | Reason::Changing));
            condition.is_false() && !is_progress
        }
    }
}
