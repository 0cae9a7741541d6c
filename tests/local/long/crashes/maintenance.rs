//! Further cases of [`crate::maintenance`].

use std::collections::BTreeSet;

use quorate_plan::{Step, World, version::Minor};
use quorate_reconciler::StepError;
use quorate_test::{
    in_process::{AfterStep, drive, fast_policy, runtime, settled},
    load::endpoints,
    old::{Etcdctl, Watcher},
    tag,
};

use crate::maintenance::{LIMIT, SMALL, fill, start, wait_for_writes};

/// The operator crashes after every step. The leader must never be defragmented, because that would expire
/// the watcher's lease.
#[tag(gate)]
#[test]
fn space_is_reclaimed_by_an_operator_that_crashes_after_each_step() {
    let retention = "autoCompactionMode: revision, autoCompactionRetention: '10'";
    let fields = format!("tls: {{client: {{mode: Disabled}}}}, etcd: {{{SMALL}, {retention}}}");
    let mut up = start(Minor::V3_6, &format!("maintenance: {{makeSpace: Never}}, {fields}"));
    let watcher = Watcher::start(Etcdctl::new(&up.binary, &endpoints(&up.dir()), ""));
    fill(&up, |_| "same".into());
    up.kill();
    up.apply(&fields, "");
    let mut steps = BTreeSet::new();
    let crash = |_: &World, step: &Step, _: &Result<(), StepError>| {
        steps.insert(step.kind());
        AfterStep::Crash
    };
    runtime().block_on(drive(&up, fast_policy(), LIMIT, crash, settled(3)));
    assert!(steps.is_superset(&["Compact", "Defragment", "MoveLeader", "DisarmNospace"].into()), "{steps:?}");
    up.run();
    wait_for_writes(&up);
    watcher.finish();
}
