//! Follows `quorate status` during a step, to find conditions that report a fault that does not exist.

use std::{
    collections::BTreeSet,
    fs,
    process::Command,
    sync::mpsc::{self, RecvTimeoutError},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use quorate_plan::status::{ClusterStatus, Condition, ConditionType, Reason};

use super::printed;
use crate::MILLIS;

pub(super) struct Watch {
    stop: mpsc::Sender<()>,
    seen: JoinHandle<Seen>,
}

/// What a watch has seen.
#[derive(Default)]
pub struct Seen {
    pub statuses: Vec<ClusterStatus>,
    /// The output of the commands that printed no status.
    pub errors: BTreeSet<String>,
    pub duration: Duration,
    /// The largest share of that time in which tasks waited for a CPU, a disk or memory, if the kernel reports it.
    pub pressure: Option<f64>,
}

impl Watch {
    /// Repeats `status`, which prints JSON. Without that command, only the machine is watched.
    pub(super) fn start(mut status: Option<Command>) -> Self {
        let (stop, stopped) = mpsc::channel();
        let seen = thread::spawn(move || {
            let start = Instant::now();
            let stalled_before = stalled();

            let mut seen = Seen::default();
            loop {
                if let Some(status) = &mut status {
                    let output = status.output().unwrap();
                    match serde_json::from_slice(&output.stdout) {
                        Ok(status) => seen.statuses.push(status),
                        Err(_) => _ = seen.errors.insert(printed(&output)),
                    }
                }
                if stopped.recv_timeout(MILLIS(500)) != Err(RecvTimeoutError::Timeout) {
                    break;
                }
            }

            seen.duration = start.elapsed();
            let stalls = stalled()
                .into_iter()
                .zip(stalled_before)
                .filter_map(|(now, before)| now?.checked_sub(before?));
            seen.pressure = stalls.max().map(|stall| stall.div_duration_f64(seen.duration));
            seen
        });
        Self { stop, seen }
    }

    pub(super) fn finish(self) -> Seen {
        drop(self.stop);
        self.seen.join().unwrap()
    }
}

impl Seen {
    /// Fails on any loss of health, even on an overloaded machine. The member `restarted` is really down for a while.
    pub(super) fn assert_no_fault(&self, restarted: Option<&str>) {
        let mut faults = self.errors.clone();
        for status in &self.statuses {
            let unexpected = status
                .conditions
                .iter()
                .filter(|condition| !is_expected(condition, status, restarted));
            faults.extend(unexpected.filter_map(fault));
        }

        assert!(faults.is_empty(), "the status reported faults: {faults:#?}");
    }
}

/// Returns whether a condition reports unhealthy members or an operation, and names no member but `restarted`.
fn is_expected(condition: &Condition, status: &ClusterStatus, restarted: Option<&str>) -> bool {
    let names_other_member = status
        .members
        .iter()
        .filter(|member| Some(member.name.as_str()) != restarted)
        .any(|member| condition.message.contains(&member.name));
    matches!(condition.reason(), Some(Reason::MembersUnhealthy | Reason::Operation(_))) && !names_other_member
}

/// Returns how long tasks have waited for each resource. Asks the kernel, so that Quorate cannot excuse itself.
fn stalled() -> [Option<Duration>; 3] {
    ["cpu", "io", "memory"].map(|resource| {
        let text = fs::read_to_string(format!("/proc/pressure/{resource}")).ok()?;
        let total = text.split_whitespace().find_map(|field| field.strip_prefix("total="))?;
        total.parse().ok().map(Duration::from_micros)
    })
}

fn fault(condition: &Condition) -> Option<String> {
    let is_fault = match condition.kind()? {
        ConditionType::Available => !condition.is_true(),
        ConditionType::Degraded | ConditionType::QuorumLost => !condition.is_false(),
        _ => false,
    };
    is_fault.then(|| format!("{}={}: {}", condition.kind, condition.status, condition.message))
}
