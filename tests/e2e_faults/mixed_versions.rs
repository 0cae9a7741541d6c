//! An operator of an earlier release beside the current one, as during an upgrade and a rollback.

use std::path::Path;

use crate::{
    common::{
        SECONDS,
        up::{quorate_path, release},
    },
    operator::Operator,
    scenario::Scenario,
    script::Script,
};

#[test]
fn an_operator_of_cfcb24f_and_the_current_one_take_over_from_each_other() {
    assert_operators_take_over(&release("cfcb24f"));
}

#[test]
fn an_operator_of_08effe3_and_the_current_one_take_over_from_each_other() {
    assert_operators_take_over(&release("08effe3"));
}

/// Each release begins to scale the cluster and is killed, and the other release finishes.
fn assert_operators_take_over(old: &Path) {
    let scenario = Scenario::new("quorate-mixed");
    let candidate = |binary: &Path, identity: &str| {
        let namespaces = [scenario.namespace.kubectl.name()];
        Operator::start_binary(binary, &scenario.proxy, &namespaces, Script::default(), Some(identity))
    };
    let mut leader = candidate(old, "old");
    scenario.settled(3, SECONDS(150));
    scenario.write();

    for (binary, identity, from, to) in [(&*quorate_path(), "new", 3, 5), (old, "old-again", 5, 3)] {
        let standby = candidate(binary, identity);
        scenario.namespace.scale(to);
        scenario.until("scaling has begun", SECONDS(60), |observed| observed.members.len() != from);
        assert!(standby.connection.writes().is_empty(), "{identity}: {:?}", standby.connection.writes());
        std::mem::replace(&mut leader, standby).kill();
        scenario.settled(to, SECONDS(150));
        assert!(!leader.connection.writes().is_empty(), "{identity} did not take over");
        scenario.write();
    }
    assert!(scenario.member_ids() <= 5, "etcd has had {} members", scenario.member_ids());
    scenario.assert_nothing_lost();
}
