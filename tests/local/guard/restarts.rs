//! The restart of a stalled new member in local mode, where `quorate up` does what the guard does in a Pod.

use std::fs;

use quorate_plan::version::Minor;
use quorate_test::{etcd::binary, load::Load, tag, up::Up};

/// The members keep few raft entries, so they send a snapshot to each new member.
#[tag(soak)]
#[test]
fn a_joining_member_in_local_mode_serves_clients_immediately() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    let few = "snapshotCount: 100, extraArgs: {snapshot-catchup-entries: '10'}";
    up.write_manifest(&format!("{{size: 3, version: {}, etcd: {{{few}}}}}", up.binary.version));
    up.run();
    up.wait_ready(3);
    let load = Load::start(&up.dir(), 200);
    for size in [5, 3, 5] {
        up.succeed(&["scale", &size.to_string()]);
        up.wait_ready(size);
        for name in up.names() {
            let log = fs::read_to_string(up.member_dir(&name).join("etcd.log")).unwrap();
            assert!(!log.contains("failed to publish local member"), "{name} stalled: {log}");
        }
    }
    let outcome = load.finish();
    outcome.assert_most_acknowledged("adding members");
    assert_eq!(outcome.lost, 0, "{outcome}");
}
