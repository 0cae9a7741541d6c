//! Counts the events that the seeds produced. A run that never loses quorum proves nothing about quorum loss.

use std::{collections::BTreeMap, fmt};

/// The events that must all occur in a run of at least 1,000 seeds.
pub const EXPECTED: &[&str] = &[
    "add",
    "add: answer lost",
    "add: refused, unhealthy cluster",
    "admit",
    "authority dropped",
    "authority made",
    "authority signs",
    "authority: answer lost",
    "bootstrap",
    "bootstrap started over",
    "call: commits late",
    "call: never commits",
    "certificate reissued",
    "discard",
    "cluster version: down",
    "cluster version: up",
    "divergence",
    "downgrade: answer lost",
    "downgrade: enabled",
    "downgrade: ended by itself",
    "downgrade: given up",
    "drain",
    "election",
    "end: converged",
    "end: majority of data lost",
    "fault: certificates missing",
    "fault: clients are not sent to a member",
    "fault: damaged data",
    "fault: emptied, running",
    "fault: emptied, stopped",
    "fault: kill",
    "fault: learner added manually",
    "fault: kill between mark and data",
    "fault: nothing left of a member",
    "fault: operator cut off from members",
    "fault: partition",
    "fault: record spoilt",
    "fault: start blocked",
    "learner given up",
    "leader moved",
    "leader move: no answer",
    "log advanced",
    "move: added first",
    "operator crashed after an effect",
    "operator crashed before an effect",
    "platform call failed",
    "probe: stale",
    "probe: unanswered",
    "promote",
    "promote: answer lost",
    "quorum lost",
    "raft snapshot",
    "raft snapshot: forced by a downgrade",
    "raft snapshot: received",
    "remove",
    "remove: answer lost",
    "replacement for storage",
    "replacement of lost data",
    "request: replace",
    "request: restart",
    "request: rotation",
    "reserve",
    "roll: ended for a bad flag",
    "roll: minor down",
    "roll: minor up",
    "roll: options",
    "roll: transport",
    "roll: version",
    "restart on request",
    "removed member ended by itself",
    "scale in",
    "serial given out, place not made",
    "snapshot: answer lost",
    "snapshot: begun",
    "snapshot: failed",
    "snapshot: grew old",
    "snapshot: lost with its member",
    "snapshot: lost with the operator",
    "snapshot: taken",
    "spec: bad options",
    "spec: bad podTemplate",
    "spec: options",
    "spec: paused",
    "spec: TLS",
    "spec: podTemplate",
    "spec: size",
    "spec: storage",
    "spec: version",
    "spec: version put back",
    "spec: version, refused",
    "start",
    "start: refused, directory emptied",
    "start: refused, no certificate",
    "undrain",
    "update of a peer URL",
    "update of a peer URL: answer lost",
    "write acknowledged",
];

#[derive(Default, Clone)]
pub struct Coverage {
    counts: BTreeMap<&'static str, u64>,
    pub steps: u64,
    pub passes: u64,
    /// The longest time from the last fault until the cluster settled, in ms.
    pub longest: i64,
}

impl Coverage {
    pub fn hit(&mut self, description: &'static str) {
        *self.counts.entry(description).or_default() += 1;
    }

    pub fn count(&self, description: &str) -> u64 {
        self.counts.get(description).copied().unwrap_or_default()
    }

    pub fn merge(&mut self, other: &Self) {
        for (description, count) in &other.counts {
            *self.counts.entry(description).or_default() += count;
        }
        self.steps += other.steps;
        self.passes += other.passes;
        self.longest = self.longest.max(other.longest);
    }

    pub fn missing(&self) -> Vec<&'static str> {
        EXPECTED
            .iter()
            .filter(|description| !self.counts.contains_key(*description))
            .copied()
            .collect()
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts: Vec<_> = self
            .counts
            .iter()
            .map(|(description, count)| format!("{description} {count}"))
            .collect();
        f.write_str(&counts.join(" | "))
    }
}
