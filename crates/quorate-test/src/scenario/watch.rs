//! Follows `quorate status` during a step, to find conditions that report a fault that does not exist.

use std::{
    collections::BTreeSet,
    process::Command,
    sync::mpsc::{self, RecvTimeoutError},
    thread::{self, JoinHandle},
};

use quorate_plan::status::{ClusterStatus, Condition, ConditionType, Reason};

use super::printed;
use crate::MILLIS;

pub(super) struct Watch {
    stop: mpsc::Sender<()>,
    faults: JoinHandle<BTreeSet<String>>,
}

impl Watch {
    /// Repeats `status`, which prints JSON. The member `restarted` is really down for a while.
    pub(super) fn start(mut status: Command, restarted: Option<String>) -> Self {
        let (stop, stopped) = mpsc::channel();
        let faults = thread::spawn(move || {
            let mut faults = BTreeSet::new();
            loop {
                let output = status.output().unwrap();
                match serde_json::from_slice::<ClusterStatus>(&output.stdout) {
                    Ok(status) => {
                        let others = Vec::from_iter(
                            status.members.iter().filter(|member| Some(&member.name) != restarted.as_ref()),
                        );
                        let is_expected = |condition: &&Condition| {
                            matches!(
                                condition.reason(),
                                Some(Reason::MembersUnhealthy | Reason::Operation(_))
                            ) && others.iter().all(|member| !condition.message.contains(&member.name))
                        };
                        faults.extend(
                            status
                                .conditions
                                .iter()
                                .filter(|condition| !is_expected(condition))
                                .filter_map(fault),
                        );
                    }
                    Err(_) => _ = faults.insert(printed(&output)),
                }
                if stopped.recv_timeout(MILLIS(500)) != Err(RecvTimeoutError::Timeout) {
                    return faults;
                }
            }
        });
        Self { stop, faults }
    }

    pub(super) fn assert_no_fault(self) {
        drop(self.stop);
        let faults = self.faults.join().unwrap();
        assert!(faults.is_empty(), "the status reported faults: {faults:#?}");
    }
}

fn fault(condition: &Condition) -> Option<String> {
    let is_fault = match condition.kind()? {
        ConditionType::Available => !condition.is_true(),
        ConditionType::Degraded | ConditionType::QuorumLost => !condition.is_false(),
        _ => false,
    };
    is_fault.then(|| format!("{}={}: {}", condition.kind, condition.status, condition.message))
}
