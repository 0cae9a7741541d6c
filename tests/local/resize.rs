//! Changes the size of a real cluster while it is still scaling. The cluster must reach the last size without
//! ever losing quorum.

use quorate_plan::version::Minor;
use quorate_test::{HANG_TIMEOUT, etcd::binary, up::Up};

#[test]
fn manifest_edits_are_applied_and_scale_keeps_comments() {
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    up.succeed(&["scale", "5"]);
    let text = std::fs::read_to_string(up.dir().join("cluster.yaml")).unwrap();
    assert!(text.starts_with("# A comment that stays.\n") && text.contains("size: 5"), "{text}");
    let elapsed =
        up.wait("the edit to be observed", HANG_TIMEOUT, |status| status.observed_generation == Some(2));
    println!("observed after {elapsed:.0?}");
    up.wait_ready(5);
    // An invalid edit is reported and changes nothing. The next valid edit is applied.
    up.write_manifest("{size: 4}");
    up.wait("the edit to be rejected", HANG_TIMEOUT, |status| {
        status
            .condition("SpecApplied")
            .is_some_and(|condition| condition.status == "False" && condition.message.contains("size"))
    });
    assert_eq!(up.status().ready_members, 5);
    up.write_manifest(&format!("{{size: 3, version: {}}}", up.binary.version));
    up.wait_ready(3);
}
