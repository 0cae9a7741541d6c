//! Two operators that manage the same namespace at the same time.

use std::time::Instant;

use quorate_plan::status::ClusterStatus;
use quorate_test::{HANG_TIMEOUT, SECONDS, kubernetes::namespace::TestNamespace, tag};

use super::{scenario::Scenario, script::Script};

#[tag(gate, no_operator)]
#[test]
fn two_operators_without_leader_election_do_no_harm() {
    let scenario = Scenario::new("quorate-two");
    let mut both = [scenario.operator(Script::default()), scenario.operator(Script::default())];
    let report = |description: &str| {
        let writes = both.each_ref().map(|item| item.connection.writes().len());
        scenario
            .report(&format!("{description}: writes {writes:?}, members so far {}", scenario.member_ids()));
    };
    scenario.settled(3, SECONDS(150));
    report("created");
    scenario.write();
    for size in [5, 3] {
        scenario.namespace.scale(size);
        scenario.settled(size, SECONDS(150));
        report(&format!("to {size}"));
        scenario.write();
    }
    for operator in &mut both {
        let is_active = operator.exit_status().is_none() && !operator.connection.recorded().is_empty();
        assert!(is_active, "only one operator was running\n{}", operator.log());
    }
    assert!(scenario.member_ids() <= 5, "etcd has had {} members", scenario.member_ids());
    scenario.assert_nothing_lost();
}

#[tag(soak, no_operator)]
#[test]
fn only_the_leader_writes_and_an_unreadable_member_blocks_only_its_own_cluster() {
    let scenario = Scenario::new("quorate-elected");
    let other = TestNamespace::new("quorate-elected-too");
    other.apply("demo", "size: 3\nstorage: {emptyDir: {}}");
    let namespaces = [scenario.namespace.kubectl.name(), other.kubectl.name()];
    let candidate = |identity: &str| scenario.candidate_for(&namespaces, Script::default(), Some(identity));
    let mut both = vec![candidate("a"), candidate("b")];
    scenario.settled(3, SECONDS(150));
    other.wait_ready("demo", 3);
    scenario.report("a cluster in each of two namespaces");
    scenario.write();
    both.sort_by_key(|item| item.connection.writes().len());
    let writes: Vec<_> = both.iter().map(|item| item.connection.writes()).collect();
    assert!(writes[0].is_empty(), "the standby operator wrote {:?}", writes[0]);
    // Make one cluster unreadable. It stays so through the failover to the second operator.
    let affected = other.names().remove(0);
    let version = |version: &str| {
        let change = format!(r#"{{"spec":{{"version":"{version}"}}}}"#);
        other
            .kubectl
            .must(&["patch", "etcdmember", &affected, "--type=merge", "--patch", &change], "");
    };
    let named = |status: &ClusterStatus| {
        !status.is("Ready") && status.conditions.iter().any(|condition| condition.message.contains(&affected))
    };
    let right = other.status("demo").version.expect("a version");
    version("x");
    other.wait("demo", "the unreadable member is reported", named);
    let before = scenario.observe().members.len();
    scenario.namespace.scale(5);
    scenario
        .until("the other cluster starts scaling", SECONDS(60), |observed| observed.members.len() > before);
    let mut first = both.pop().unwrap();
    first.connection.cut_off();
    let cut = Instant::now();
    while first.exit_status().is_none() {
        assert!(cut.elapsed() < HANG_TIMEOUT, "the disconnected leader did not exit:\n{}", first.log());
        std::thread::sleep(SECONDS(1) / 10);
    }
    scenario.report(&format!("the disconnected leader exited after {:.1} s", cut.elapsed().as_secs_f64()));
    assert!(first.log().contains("failed to renew Lease"), "{}", first.log());
    assert!(
        both[0].connection.writes().is_empty(),
        "the second operator wrote before the first exited: {:?}",
        both[0].connection.writes()
    );
    scenario.settled(5, SECONDS(150));
    assert!(named(&other.status("demo")), "{:?}", other.status("demo").conditions);
    scenario.report("the second operator manages one cluster and reports the unreadable member of the other");
    version(&right);
    other.scale(5);
    other.wait_ready("demo", 5);
    scenario.report(&format!(
        "the first wrote {} times, the second {}",
        first.connection.writes().len(),
        both[0].connection.writes().len()
    ));
    for namespace in namespaces {
        let of = format!("/namespaces/{namespace}/");
        let wrote = both[0].connection.writes().iter().any(|write| write.contains(&of));
        assert!(wrote, "the second operator wrote nothing in {namespace}");
    }
    scenario.assert_nothing_lost();
}
