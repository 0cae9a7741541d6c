//! The cases of [`crate::scaling`] that run in the suite `e2e-changes`.

use quorate_test::{SECONDS, kubernetes::namespace::TestNamespace, load::RATE, voters::VoterWatch};

use crate::{
    load_report::planned,
    scaling::{sizes, wait_not_applied},
    storage::spec,
};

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
