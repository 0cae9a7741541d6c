//! Further cases of [`crate::backup::continuous`].

use std::{fs, path::Path, time::Duration};

use etcd_client::CompactionOptions;
use jiff::Timestamp;
use quorate_plan::version::Minor;
use quorate_test::{
    output::{assert_contains_all, assert_exit_code, succeeds},
    tag,
    up::Up,
};

use crate::backup::{
    continuous::{log, recorded, wait_recorded},
    manifests, put, restore, restored, with_client,
};

#[tag(gate)]
#[test]
fn gaps_in_the_change_log_are_reported() {
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("store");
    let (mut up, url) = (recorded(Minor::V3_6, &store), store.display().to_string());
    wait_recorded(&store, put(&up, "recorded"));

    let first = format!("/{}", manifests(&store)[0].0.dir);
    let output = succeeds(&restore(&Up::prepare(&up.binary, 3), &first, &[]));
    assert!(
        !output.contains("the change log"),
        "the location of a backup selects only that backup: {output}"
    );

    // The time of a change that was made while the recorder was down is unknown.
    up.kill();
    let between = Timestamp::now().to_string();
    let late = put(&up, "late");
    up.run();
    wait_recorded(&store, late);
    let output = assert_exit_code(&restore(&up, &url, &["--at", &between]), 3);
    assert_contains_all(
        &output,
        &["the recorder was down or delayed", &format!("revisions {late} to {late}")],
    );
    assert_eq!(restored(&up, &url, &late.to_string()).0.len(), 2);

    // Revisions that are compacted while the recorder is down cannot be recorded.
    up.kill();
    let (lost, compacted) = (put(&up, "lost"), put(&up, "compacted"));
    with_client(&up, async |client| {
        client
            .compact(compacted, Some(CompactionOptions::new().with_physical()))
            .await
            .unwrap()
    });
    up.run();
    let revision = format!(" revision={late}");
    let reports_gap =
        |line: &str| line.contains("were compacted before they were recorded") && line.ends_with(&revision);
    up.wait("the gap is logged", Duration::from_secs(40), |_| up.log().lines().any(reports_gap));
    assert_eq!(manifests(&store).len(), 2, "the change log continues from a new backup");
    let end = put(&up, "end");
    wait_recorded(&store, end);
    let output = assert_exit_code(&restore(&up, &url, &["--at", &lost.to_string()]), 3);
    assert_contains_all(
        &output,
        &[&format!("the change log has a gap between revisions {late} and {end}"), "--nearest"],
    );
    let output =
        succeeds(&restore(&Up::prepare(&up.binary, 3), &url, &["--at", &lost.to_string(), "--nearest"]));
    assert_contains_all(&output, &[&format!("up to revision {late}"), "nearest earlier point"]);
    assert_eq!(restored(&up, &url, "latest").0.len(), 5);
    assert_contains_all(
        &assert_exit_code(&restore(&up, &url, &["--at", "4711"]), 3),
        &[&format!("nothing was recorded after revision {end}")],
    );

    // A damaged segment fails the restore before any data is replaced.
    let segment = log(&store).into_iter().find(|segment| segment.last == end).unwrap();
    let file = Path::new("/").join(segment.key());
    let mut bytes = fs::read(&file).unwrap();
    bytes[2] ^= 1;
    fs::write(&file, bytes).unwrap();
    let new = Up::prepare(&up.binary, 3);
    for mode in ["--dry-run", "--yes"] {
        assert_contains_all(&assert_exit_code(&restore(&new, &url, &[mode]), 1), &["is damaged", "SHA-256"]);
    }
}
