//! An operator that is told at its start how things were long ago, as by an API server that lags behind.

use std::collections::BTreeSet;

use crate::{
    common::SECONDS,
    observation::Observation,
    scenario::Scenario,
    script::{Lists, Script, Watches},
};

/// All that is in use, as one line each.
fn in_use(observed: &Observation) -> BTreeSet<String> {
    let kinds = [("EtcdMember", &observed.members), ("Pod", &observed.pods), ("claim", &observed.claims)];
    let objects =
        kinds.into_iter().flat_map(|(kind, all)| all.iter().map(move |one| format!("{kind} {one:?}")));
    let listed = observed.etcd.iter().flat_map(|etcd| &etcd.members);
    objects.chain(listed.map(|one| format!("etcd {one:x?}"))).collect()
}

/// What there was and is not any more. More may be there for a while: a Pod that is made for a member which is gone has no
/// owner, and the garbage collector takes it.
fn taken(before: &Observation, now: &Observation) -> Vec<String> {
    in_use(before).difference(&in_use(now)).cloned().collect()
}

/// An operator that begins with old lists over a cluster that wants for nothing.
fn believes(scenario: &Scenario, what: &str, stale: &Lists, held: u64, size: i64) {
    let before = scenario.settled(size, SECONDS(60));
    let watches = Watches { held: SECONDS(held), ..Watches::default() };
    let operator = scenario.operator(Script { stale: stale.clone(), watches, ..Script::default() });
    let until = std::time::Instant::now() + SECONDS(held + 5);
    while std::time::Instant::now() < until {
        let gone = taken(&before, &scenario.observe());
        assert!(gone.is_empty(), "{what}: it took {gone:#?}\n{}", operator.log());
        std::thread::sleep(SECONDS(1) / 5);
    }
    let after = scenario.settled(size, SECONDS(60));
    assert_eq!(in_use(&after), in_use(&before), "{what}");
    scenario.tell(&format!("{what}: writes {:?}", operator.connection.writes()));
}

#[test]
fn old_lists_take_nothing_away() {
    let scenario = Scenario::new("quorate-stale");
    let operator = scenario.operator(Script::default());
    scenario.settled(3, SECONDS(120));
    operator.kill();
    scenario.write();
    // Lists of a cluster of three that is ready.
    let operator = scenario.operator(Script::default());
    scenario.until("its lists are answered", crate::common::HANG_TIMEOUT, |_| {
        operator.connection.recorded().len() >= 6
    });
    let young = operator.connection.recorded();
    scenario.tell(&format!("recorded {:?}", young.keys().collect::<Vec<_>>()));

    let old = scenario.namespace.follower();
    scenario.replace(&old);
    let gone = |observed: &Observation| !observed.members.iter().any(|(name, _)| *name == old);
    scenario.until("replace", SECONDS(90), |observed| gone(observed) && observed.ready(3));
    scenario.namespace.scale(5);
    scenario.settled(5, SECONDS(120));
    operator.kill();
    scenario.tell("one was replaced, and two more are there");
    believes(&scenario, "three at first, and the watches catch up", &young, 0, 5);
    believes(&scenario, "three at first, and the watches are held", &young, 5, 5);

    // And the other way: what it believes in was taken away by the process before.
    let operator = scenario.operator(Script::default());
    scenario.until("its lists are answered", crate::common::HANG_TIMEOUT, |_| {
        operator.connection.recorded().len() >= 6
    });
    let large = operator.connection.recorded();
    scenario.namespace.scale(3);
    scenario.settled(3, SECONDS(120));
    operator.kill();
    let before = scenario.settled(3, SECONDS(60));
    let watches = Watches { held: SECONDS(5), ..Watches::default() };
    let operator = scenario.operator(Script { stale: large, watches, ..Script::default() });
    scenario.until("the watches are let go", SECONDS(60), {
        let start = std::time::Instant::now();
        move |_| start.elapsed() > SECONDS(10)
    });
    let observed = scenario.settled(3, SECONDS(120));
    assert_eq!(in_use(&observed), in_use(&before), "it gave up what is in use\n{}", operator.log());
    scenario.tell(&format!("five at first: writes {:?}", operator.connection.writes()));
    scenario.nothing_lost();
}
