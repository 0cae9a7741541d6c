//! A full disk crashes etcd, and the cluster recovers when space is freed.

use std::{
    fs,
    io::Write,
    path::Path,
    time::{Duration, Instant},
};

use quorate_plan::version::Minor;
use quorate_test::{
    SECONDS,
    etcd::binary,
    load::{Load, RATE, connect},
    output::{assert_contains_all, assert_exit_code},
    tag,
    up::Up,
};

use super::{Mounted, STATUS_TIMEOUT, ids};

fn fill(path: &Path) {
    let mut file = fs::File::create(path).unwrap();
    for size in [1 << 20, 4096] {
        while file.write_all(&vec![0; size]).is_ok() {}
    }
}

#[tag(gate, root)]
#[test]
fn a_full_disk_is_reported_and_survived() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    // A member preallocates 128 MiB for its first two write-ahead log files.
    let _mounted = Mounted::new(&up.dir(), "size=480m");
    up.write_manifest(&format!("{{size: 3, version: {}}}", up.binary.version));
    up.run();
    up.wait_ready(3);
    let before = up.status();

    // Members that crash for lack of space must not get this edit, or the outage would outlast its cause.
    let version = up.binary.version;
    up.write_manifest(&format!("{{size: 3, version: {version}, etcd: {{extraArgs: {{no-such-flag: x}}}}}}"));
    up.wait("the edit is rejected", STATUS_TIMEOUT, |status| {
        status
            .condition("SpecApplied")
            .is_some_and(|applied| applied.message.contains("is rejected"))
    });

    let load = Load::start(&up.dir(), RATE);
    std::thread::sleep(Duration::from_secs(1));
    let ballast = up.dir().join("ballast");
    let start = Instant::now();
    // A large value grows the databases, and crashes the members that cannot write it.
    let url = before.members[0].client_url.clone();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let reported = |up: &Up| up.log().contains(".yaml failed: No space left on device");
    while !reported(&up) {
        assert!(start.elapsed() < STATUS_TIMEOUT, "the full disk was not logged:\n{}", up.log());
        fill(&ballast);
        runtime.block_on(async {
            if let Some(mut client) = connect(&url).await {
                let _ = client.put("large", vec![b'x'; 1 << 20], None).await;
            }
        });
    }
    assert_contains_all(&up.log(), &["free some space", "Quorate resumes automatically"]);
    // Leave time for a wrong decision.
    std::thread::sleep(Duration::from_secs(5));
    let output = up.command(&["status"]);
    if !output.status.success() {
        assert_contains_all(&assert_exit_code(&output, 1), &["is full; free some space"]);
    }
    // Members may serve again with space that others released, and the status may report that. If there is
    // no space to write a new status, the old one must not keep reporting the cluster as available.
    let serves = async |url: &str| match connect(url).await {
        Some(mut client) => client.get("large", None).await.is_ok(),
        None => false,
    };
    up.wait("an accurate status", STATUS_TIMEOUT, |status| {
        let mut ready = status.members.iter().filter(|member| member.ready);
        !status.is("Available") || ready.all(|member| runtime.block_on(serves(&member.client_url)))
    });
    fs::remove_file(&ballast).unwrap();
    let elapsed = up.wait("all members serve", SECONDS(180), |status| status.members_are_ready());
    println!("ready again {elapsed:.1?} after space was freed");
    let after = up.status();
    assert_eq!(after.cluster_id, before.cluster_id);
    assert_eq!(ids(&after), ids(&before), "no member was replaced");
    let outcome = load.finish();
    assert_eq!(outcome.lost, 0, "of {} acknowledged", outcome.acknowledged());
    for step in ["step=\"Remove\"", "step=\"Discard\"", "step=\"Renew\""] {
        assert!(!up.log().contains(step), "{step} in\n{}", up.log());
    }
}
