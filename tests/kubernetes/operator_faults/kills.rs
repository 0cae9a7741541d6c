//! The operator is killed repeatedly in the middle of its work, and loses its in-memory state each time.

use quorate_kubernetes::labels::REPLACE_DATA;
use quorate_test::{SECONDS, tag};
use serde_json::json;

use super::{
    crash_loop::CrashLoop,
    observation::Observation,
    scenario::{Scenario, TLS},
    script::Script,
};

/// Creates a cluster of three, scales it to five and back, and runs `more`, all with operator processes that
/// follow `script`. `ids` is the expected number of distinct etcd member IDs over the whole run.
fn through(
    scenario: &Scenario,
    script: impl Fn(usize) -> Script + 'static,
    more: impl FnOnce(&Scenario, &mut CrashLoop<'_>),
    ids: usize,
) {
    let mut crash_loop = CrashLoop::new(scenario, script);
    crash_loop.until("create", |observed| observed.ready(3));
    scenario.write();
    for size in [5, 3] {
        scenario.namespace.scale(size);
        crash_loop.until(&format!("to {size}"), |observed| {
            observed.ready(size) && observed.members.len() as i64 == size
        });
        scenario.write();
    }
    more(scenario, &mut crash_loop);
    scenario.write();
    scenario.report(&format!("{} processes killed in total", crash_loop.killed()));
    drop(crash_loop);
    let _free = scenario.operator(Script::default());
    let observed = scenario.settled(3, SECONDS(60));
    assert_eq!(scenario.member_ids(), ids, "members were replaced unnecessarily\n{observed:#?}");
    scenario.assert_nothing_lost();
    scenario.report("settled");
}

#[tag(gate, no_operator)]
#[test]
fn the_operator_is_killed_after_each_write_under_tls() {
    let scenario = Scenario::under_tls("quorate-kill-after");
    let roll = |scenario: &Scenario, crash_loop: &mut CrashLoop<'_>| {
        scenario
            .namespace
            .apply("demo", &format!("{TLS}\netcd: {{snapshotCount: 5000}}"));
        crash_loop.until("a flag", |observed| observed.ready(3) && observed.updated() == 3);
    };
    // Three remaining members, and two that were added and removed.
    through(&scenario, |_| Script::kill_at(1, true), roll, 5);
}

#[tag(gate, no_operator)]
#[test]
fn the_operator_is_killed_before_its_second_write_and_responses_are_lost() {
    let scenario = Scenario::under_tls("quorate-kill-before");
    // Every third process also loses the response to its first write, which the server has applied.
    let script =
        |run: usize| Script { lost: run.is_multiple_of(3).then_some(1), ..Script::kill_at(2, false) };
    let replace = |scenario: &Scenario, crash_loop: &mut CrashLoop<'_>| {
        assert!(crash_loop.faults() > 0, "no response was lost");
        let old = scenario.namespace.follower();
        scenario.replace(&old);
        let gone = |observed: &Observation| !observed.members.iter().any(|(name, _)| *name == old);
        crash_loop.until("replace", |observed| gone(observed) && observed.ready(3));
    };
    // Five as in the other test, plus one replacement.
    through(&scenario, script, replace, 6);
}

#[tag(gate, no_operator)]
#[test]
fn the_operator_is_killed_after_each_write_of_a_recovery() {
    let scenario = Scenario::new("quorate-kill-restore");
    let operator = scenario.operator(Script::default());
    let before = scenario.settled(3, SECONDS(120));
    scenario.write();
    let survivor = scenario.namespace.leader();
    let from = json!({"store": {"claimName": survivor}});
    drop(operator);
    // A recovery is refused while a quorum has its data.
    for lost in scenario.namespace.names().iter().filter(|name| **name != survivor) {
        scenario.namespace.kubectl.must(&["delete", "pvc", lost, "--wait=false"], "");
        scenario
            .namespace
            .kubectl
            .must(&["delete", "pod", lost, "--grace-period=1"], "");
    }
    // The same request that `quorate restore` and `quorate recover` make. The operator then writes the
    // intent, the seed member, the cluster record and the learners.
    let request = format!("{REPLACE_DATA}={}", json!({"asked": "now", "from": from}));
    scenario.namespace.kubectl.must(&["annotate", "etcd", "demo", &request], "");
    scenario.expect_another_cluster();
    let mut crash_loop = CrashLoop::new(&scenario, |_| Script::kill_at(1, true));
    let id = |observed: &Observation| observed.cluster.as_ref()?.status.as_ref()?.cluster_id.clone();
    let after = crash_loop.until("recover", |observed| id(observed) != id(&before) && observed.ready(3));
    scenario.assert_nothing_lost();
    assert!(after.members.is_disjoint(&before.members) && after.members.len() == 3, "{after:#?}");
    let is_kept = after.pvcs.intersection(&before.pvcs).any(|(name, _)| *name == survivor);
    assert!(is_kept, "the survivor's volume must be kept\n{after:#?}");
}
