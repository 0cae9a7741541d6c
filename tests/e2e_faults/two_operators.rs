//! Two operators for one namespace at once.

use std::time::Instant;

use quorate::plan::status::ClusterStatus;

use crate::{
    common::{HANG_TIMEOUT, SECONDS},
    namespace::TestNamespace,
    scenario::Scenario,
    script::Script,
};

#[test]
fn two_without_an_election_do_no_harm() {
    let scenario = Scenario::new("quorate-two");
    let both = [scenario.operator(Script::default()), scenario.operator(Script::default())];
    let tell = |what: &str| {
        let writes = both.each_ref().map(|one| one.connection.writes().len());
        scenario.tell(&format!("{what}: writes {writes:?}, members so far {}", scenario.member_ids()));
    };
    scenario.settled(3, SECONDS(150));
    tell("created");
    scenario.write();
    for size in [5, 3] {
        scenario.namespace.scale(size);
        scenario.settled(size, SECONDS(150));
        tell(&format!("to {size}"));
        scenario.write();
    }
    assert!(scenario.member_ids() <= 5, "etcd has had {} members", scenario.member_ids());
    scenario.nothing_lost();
}

#[test]
fn only_the_elected_one_writes_in_both_namespaces_and_what_can_not_be_read_holds_up_its_own() {
    let scenario = Scenario::new("quorate-elected");
    let other = TestNamespace::new("quorate-elected-too");
    other.apply("demo", "size: 3\nstorage: {emptyDir: {}}");
    let namespaces = [scenario.namespace.kubectl.name(), other.kubectl.name()];
    let candidate = |identity: &str| scenario.candidate_for(&namespaces, Script::default(), Some(identity));
    let mut both = vec![candidate("a"), candidate("b")];
    scenario.settled(3, SECONDS(150));
    other.wait_ready("demo", 3);
    scenario.tell("a cluster in each of two namespaces");
    scenario.write();
    both.sort_by_key(|one| one.connection.writes().len());
    let writes: Vec<_> = both.iter().map(|one| one.connection.writes()).collect();
    assert!(writes[0].is_empty(), "the one that does not lead wrote {:?}", writes[0]);
    // From here on, to the end of the first and on under the second, one of the clusters can't be looked at.
    let hurt = other.names().remove(0);
    let version = |version: &str| {
        let change = format!(r#"{{"spec":{{"version":"{version}"}}}}"#);
        other.kubectl.must(&["patch", "etcdmember", &hurt, "--type=merge", "--patch", &change], "");
    };
    let named = |status: &ClusterStatus| {
        !status.is("Ready") && status.conditions.iter().any(|one| one.message.contains(&hurt))
    };
    let right = other.status("demo").version.expect("a version");
    version("x");
    other.wait("demo", "a member that can't be read is named", SECONDS(30), named);
    let before = scenario.observe().members.len();
    scenario.namespace.scale(5);
    scenario.until("the other cluster is acted on", SECONDS(60), |observed| observed.members.len() > before);
    let mut first = both.pop().unwrap();
    first.connection.cut_off();
    let cut = Instant::now();
    while first.ended().is_none() {
        assert!(cut.elapsed() < HANG_TIMEOUT, "who is cut off leads on:\n{}", first.log());
        std::thread::sleep(SECONDS(1) / 10);
    }
    scenario.tell(&format!("who led is cut off, and ended after {:.1} s", cut.elapsed().as_secs_f64()));
    assert!(first.log().contains("could not be renewed"), "{}", first.log());
    assert!(
        both[0].connection.writes().is_empty(),
        "the second began before: {:?}",
        both[0].connection.writes()
    );
    scenario.settled(5, SECONDS(150));
    assert!(named(&other.status("demo")), "{:?}", other.status("demo").conditions);
    scenario.tell("the second acts on one of them, and names what it can't read of the other");
    version(&right);
    other.scale(5);
    other.wait_ready("demo", 5);
    scenario.tell(&format!(
        "the first wrote {} times, the second {}",
        first.connection.writes().len(),
        both[0].connection.writes().len()
    ));
    for namespace in namespaces {
        let of = format!("/namespaces/{namespace}/");
        let wrote = both[0].connection.writes().iter().any(|write| write.contains(&of));
        assert!(wrote, "somebody else did its work in {namespace}");
    }
    scenario.nothing_lost();
}
