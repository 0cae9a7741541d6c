//! Further cases of [`crate::scaling`].

use std::thread;

use quorate_kubernetes::labels;
use quorate_test::{SECONDS, kubernetes::namespace::TestNamespace, load::RATE, tag, voters::VoterWatch};

use crate::{
    adoption::until,
    load_report::planned,
    long::restores::run,
    scaling::{sizes, wait_not_applied},
    storage::spec,
};

#[tag(gate)]
#[test]
fn members_are_replaced_one_by_one_for_larger_volumes_under_load() {
    let namespace = TestNamespace::new("quorate-larger");
    namespace.apply("demo", &spec("standard", "1Gi"));
    namespace.wait_ready("demo", 3);
    let names = namespace.names();
    namespace.apply("demo", &spec("standard", "2Gi"));
    wait_not_applied(
        &namespace,
        &[
            "StorageClass \"standard\" does not allow volume expansion",
            "1Gi",
            "2Gi",
            "set spec.storage.resizePolicy to Replace",
        ],
    );
    assert!(namespace.status("demo").is("Available"));
    assert_eq!(namespace.names(), names, "no member may be replaced without resizePolicy: Replace");

    let load = namespace.load(RATE);
    let voters = VoterWatch::begin(&load);
    let policy = format!("{}\n  resizePolicy: Replace", spec("standard", "2Gi"));
    namespace.apply("demo", &policy);
    wait_not_applied(&namespace, &["members have the desired storage; still to be replaced"]);
    let elapsed = namespace.wait_up_to("demo", "all members have larger volumes", SECONDS(720), |status| {
        status.is("Ready") && status.is("SpecApplied") && status.updated_members == 3
    });
    std::thread::sleep(SECONDS(1));
    println!("three members on larger volumes: {:.1} s", elapsed.as_secs_f64());
    planned("larger volumes", &load.finish());
    assert_eq!(voters.finish().fewest, 3);
    assert!(
        namespace.names().iter().all(|name| !names.contains(name)),
        "{names:?} → {:?}",
        namespace.names()
    );
    namespace.wait_for_pvcs();
    let sizes = sizes(&namespace);
    assert!(sizes.len() == 3 && sizes.iter().all(|(requested, _)| requested == "2Gi"), "{sizes:?}");
}

#[tag(gate)]
#[test]
fn a_wait_fails_when_someone_else_takes_the_request_back() {
    let namespace = TestNamespace::with_cluster("quorate-reverted", 3);
    let kubectl = &namespace.kubectl;
    let get = |path: &str| kubectl.must(&["get", "etcd/demo", &format!("--output=jsonpath={path}")], "");

    for (command, path, stored, reversal, expected) in [
        (
            &["scale", "demo", "5"][..],
            "{.spec.size}",
            "5",
            ["scale", "etcd/demo", "--replicas=3"],
            "someone else has set spec.size to 3",
        ),
        (
            &["restart", "demo", "--all"],
            "{.metadata.annotations}",
            labels::RESTART_ALL,
            ["annotate", "etcd/demo", &format!("{}-", labels::RESTART_ALL)],
            "someone else has removed the annotation",
        ),
    ] {
        let (code, stderr) = thread::scope(|scope| {
            let waiting = scope.spawn(|| run(&namespace, &[command, &["--wait", "--timeout=4m"]].concat()));
            until("the request is stored", || get(path), |found| found.contains(stored));
            kubectl.must(&reversal, "");
            waiting.join().unwrap()
        });
        assert!(code == Some(1) && stderr.contains(expected), "{command:?}: {code:?} {stderr}");
        namespace.wait_applied();
    }
}
