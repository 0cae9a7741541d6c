//! An operator that receives stale lists at startup, as it could from a lagging API server.

use std::collections::BTreeSet;

use quorate_test::{SECONDS, etcd::wait_until, tag};

use super::{
    observation::Observation,
    scenario::Scenario,
    script::{Lists, Script, Watches},
};

/// Returns one line for each EtcdMember, Pod, PVC and etcd member.
fn in_use(observed: &Observation) -> BTreeSet<String> {
    let kinds = [("EtcdMember", &observed.members), ("Pod", &observed.pods), ("PVC", &observed.pvcs)];
    let objects = kinds
        .into_iter()
        .flat_map(|(kind, all)| all.iter().map(move |item| format!("{kind} {item:?}")));
    let listed = observed.etcd.iter().flat_map(|etcd| &etcd.members);
    objects.chain(listed.map(|item| format!("etcd {item:x?}"))).collect()
}

/// Returns the objects and members that have disappeared. Extra objects are allowed temporarily: a Pod
/// created for a deleted member has no owner, so the garbage collector deletes it.
fn removed(before: &Observation, now: &Observation) -> Vec<String> {
    in_use(before).difference(&in_use(now)).cloned().collect()
}

/// Starts an operator with stale lists on a settled cluster, and asserts that it removes nothing.
fn assert_removes_nothing(scenario: &Scenario, description: &str, stale: &Lists, delay: u64, size: i64) {
    let before = scenario.settled(size, SECONDS(60));
    let watches = Watches { initial_delay: SECONDS(delay), ..Watches::default() };
    let operator = scenario.operator(Script { stale: stale.clone(), watches, ..Script::default() });
    wait_until("the operator receives a stale list", || operator.connection.faults() > 0);
    let until = std::time::Instant::now() + SECONDS(delay + 5);
    while std::time::Instant::now() < until {
        let gone = removed(&before, &scenario.observe());
        assert!(gone.is_empty(), "{description}: the operator removed {gone:#?}\n{}", operator.log());
        std::thread::sleep(SECONDS(1) / 5);
    }
    let after = scenario.settled(size, SECONDS(60));
    assert_eq!(in_use(&after), in_use(&before), "{description}");
    scenario.report(&format!("{description}: writes {:?}", operator.connection.writes()));
}

#[tag(gate, no_operator)]
#[test]
fn stale_lists_cause_no_deletion() {
    let scenario = Scenario::new("quorate-stale");
    let operator = scenario.operator(Script::default());
    scenario.settled(3, SECONDS(120));
    operator.kill();
    scenario.write();
    // Record the lists of a ready cluster of three.
    let operator = scenario.operator(Script::default());
    scenario.until("the lists are recorded", quorate_test::HANG_TIMEOUT, |_| {
        operator.connection.recorded().len() >= 6
    });
    let young = operator.connection.recorded();
    scenario.report(&format!("recorded {:?}", young.keys().collect::<Vec<_>>()));

    let old = scenario.namespace.follower();
    scenario.replace(&old);
    let gone = |observed: &Observation| !observed.members.iter().any(|(name, _)| *name == old);
    scenario.until("replace", SECONDS(90), |observed| gone(observed) && observed.ready(3));
    scenario.namespace.scale(5);
    scenario.settled(5, SECONDS(120));
    operator.kill();
    scenario.report("replaced one member and added two");
    assert_removes_nothing(&scenario, "stale lists of three members, with prompt watches", &young, 0, 5);
    assert_removes_nothing(&scenario, "stale lists of three members, with delayed watches", &young, 5, 5);

    // The opposite case: the stale lists contain members that the previous process removed.
    let operator = scenario.operator(Script::default());
    scenario.until("the lists are recorded", quorate_test::HANG_TIMEOUT, |_| {
        operator.connection.recorded().len() >= 6
    });
    let large = operator.connection.recorded();
    scenario.namespace.scale(3);
    scenario.settled(3, SECONDS(120));
    operator.kill();
    let before = scenario.settled(3, SECONDS(60));
    let watches = Watches { initial_delay: SECONDS(5), ..Watches::default() };
    let operator = scenario.operator(Script { stale: large, watches, ..Script::default() });
    wait_until("the operator receives a stale list", || operator.connection.faults() > 0);
    scenario.until("the watches resume", SECONDS(60), {
        let start = std::time::Instant::now();
        move |_| start.elapsed() > SECONDS(10)
    });
    let observed = scenario.settled(3, SECONDS(120));
    assert_eq!(in_use(&observed), in_use(&before), "the operator changed objects in use\n{}", operator.log());
    scenario.report(&format!("stale lists of five members: writes {:?}", operator.connection.writes()));
    scenario.assert_nothing_lost();
}
