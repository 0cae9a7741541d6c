//! A full disk: etcd does not survive it, the cluster does.

use std::{
    fs,
    io::Write,
    path::Path,
    time::{Duration, Instant},
};

use quorate::plan::version::Minor;

use super::{Mounted, STATUS_TIMEOUT, ends, ids, says};
use crate::common::{
    etcd::binary,
    load::{Load, RATE, connect},
    up::Up,
};

fn fill(path: &Path) {
    let mut file = fs::File::create(path).unwrap();
    for size in [1 << 20, 4096] {
        while file.write_all(&vec![0; size]).is_ok() {}
    }
}

#[test]
fn a_full_disk_is_told_and_lived_through() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    // A member takes 128 MiB for its first two write-ahead log files at once.
    let _mounted = Mounted::new(&up.dir(), "size=480m");
    up.write_manifest(&format!("{{size: 3, version: {}}}", up.binary.version));
    up.run();
    up.wait_ready(3);
    let before = up.status();
    let load = Load::start(&up.dir(), RATE);
    std::thread::sleep(Duration::from_secs(1));
    let ballast = up.dir().join("ballast");
    let began = Instant::now();
    // A large value makes the databases grow, and ends the processes that can't write it.
    let url = before.members[0].client_url.clone();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let told = |up: &Up| up.log().contains(".yaml failed: No space left on device");
    while !told(&up) {
        assert!(began.elapsed() < STATUS_TIMEOUT, "nothing was said about the disk:\n{}", up.log());
        fill(&ballast);
        runtime.block_on(async {
            if let Some(mut client) = connect(&url).await {
                let _ = client.put("large", vec![b'x'; 1 << 20], None).await;
            }
        });
    }
    says(&up.log(), &["free some space", "it goes on by itself then"]);
    // Long enough for a wrong decision to be taken.
    std::thread::sleep(Duration::from_secs(5));
    let shown = up.command(&["status"]);
    if !shown.status.success() {
        says(&ends(&shown, 1), &["has written no status yet", "its log says why"]);
    }
    // Members that find the room that others left may all serve again, and then the status says so. Where there is no room for
    // a new one, it says that the old one is not true any more.
    let serves = async |url: &str| match connect(url).await {
        Some(mut client) => client.get("large", None).await.is_ok(),
        None => false,
    };
    up.wait("a status that is true", STATUS_TIMEOUT, |status| {
        let mut ready = status.members.iter().filter(|one| one.ready);
        !status.is("Available") || ready.all(|one| runtime.block_on(serves(&one.client_url)))
    });
    fs::remove_file(&ballast).unwrap();
    let took = up.wait_ready(3);
    println!("ready again {took:.1?} after there was space");
    let after = up.status();
    assert_eq!(after.cluster_id, before.cluster_id);
    assert_eq!(ids(&after), ids(&before), "nobody was replaced");
    let outcome = load.finish();
    assert_eq!(outcome.lost, 0, "of {} acknowledged", outcome.acknowledged());
    for step in ["step=\"Remove\"", "step=\"Discard\""] {
        assert!(!up.log().contains(step), "{step} in\n{}", up.log());
    }
}
