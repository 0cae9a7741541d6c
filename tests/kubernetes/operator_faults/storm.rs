//! A fault storm: a fifth of all API calls fail, and watches are cut and delay or drop events.

use std::time::{Duration, Instant};

use quorate_test::{SECONDS, tag};

use super::{
    observation::Observation,
    scenario::Scenario,
    script::{Script, Watches},
};

/// How long the test waits for a change during the storm before it makes the next change anyway.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(40);

/// The minimum number of injected faults, out of well over a hundred calls.
const FAULTS: usize = 10;

fn storm() -> Script {
    let watches = Watches { cut: true, late: 30, dropped: 3, ..Watches::default() };
    Script { faults: 20, watches, ..Script::default() }
}

#[tag(gate, no_operator, write_load, seeded)]
#[test]
fn the_cluster_converges_after_a_fault_storm() {
    let scenario = Scenario::new("quorate-storm");
    let first = scenario.operator(Script::default());
    scenario.settled(3, SECONDS(120));
    first.kill();
    let mut operator = scenario.operator(storm());
    let load = scenario.namespace.load(50);
    let wait = |description: &str, done: &dyn Fn(&Observation) -> bool| {
        let start = Instant::now();
        let mut reached = false;
        scenario.until(description, CHANGE_TIMEOUT * 2, |observed| {
            reached = done(observed);
            reached || start.elapsed() > CHANGE_TIMEOUT
        });
        let how = if reached { "done" } else { "stopped waiting" };
        scenario.report(&format!("{description}: {how} after {:.1} s", start.elapsed().as_secs_f64()));
    };
    // Pick a member that already has a volume and a Pod, regardless of how far the scale-up gets.
    let lost = scenario.namespace.follower();
    scenario.namespace.scale(5);
    wait("to 5 in the storm", &|observed| observed.ready(5));
    scenario.namespace.delete_with_data(&lost);
    wait("a volume lost in the storm", &|observed| {
        observed.ready(5) && !observed.members.iter().any(|(name, _)| *name == lost)
    });
    scenario.namespace.scale(3);
    wait("to 3 in the storm", &|observed| observed.ready(3));
    assert_eq!(operator.exit_status(), None, "the operator exited\n{}", operator.log());
    scenario.report(&format!(
        "{} faults, {} writes",
        operator.connection.faults(),
        operator.connection.writes().len()
    ));
    assert!(
        operator.connection.faults() >= FAULTS,
        "only {} faults were injected",
        operator.connection.faults()
    );
    assert!(operator.connection.resumed_watches() > 0, "no watch was cut");
    operator.connection.stop_faults();
    let calm = Instant::now();
    let observed = scenario.settled(3, SECONDS(180));
    scenario.report(&format!("settled {:.1} s after the storm", calm.elapsed().as_secs_f64()));
    let outcome = load.finish();
    scenario.report(&outcome.to_string());
    assert_eq!(outcome.lost, 0, "acknowledged writes were lost");
    outcome.assert_most_acknowledged("a storm");
    // Three initial members, two added members, and one replacement for the lost volume.
    assert!(scenario.member_ids() <= 6, "etcd has had {} members\n{observed:#?}", scenario.member_ids());
}
