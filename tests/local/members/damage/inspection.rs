//! What the inspection finds in the files of a real etcd.

use std::{fs, path::Path, process::Command};

use quorate_member::damage::Inspection;
use quorate_plan::{Contents, evidence::Integrity, version::Minor};
use quorate_test::{
    corruption::duplicate_child,
    etcd::{Cluster, binary},
    in_process::runtime,
};

use super::{DATABASE, SECTOR, break_meta_checksum, edit, fill, segment};

quorate_test::test_versions!(
    only_files_that_etcd_cannot_use_are_damaged:
    #[tag(soak)] V3_5, V3_6, #[tag(soak)] V3_7
);

fn only_files_that_etcd_cannot_use_are_damaged(minor: Minor) {
    let inspect = |data: &Path| runtime().block_on(Inspection::start(data, minor).finish());
    let mut cluster = Cluster::start(&binary(minor), 1, &["--snapshot-count=50"]);
    let etcd = &mut cluster.members[0];
    let original = etcd.dir.join("data");
    etcd.freeze();
    let stale = fs::read(original.join(DATABASE)).unwrap();
    etcd.thaw();
    fill(&etcd.client_url);
    assert_eq!(inspect(&original), Contents::Inspected(Integrity::Unknown), "the database is locked");
    etcd.kill();

    let after = |change: &dyn Fn(&Path)| {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        assert!(
            Command::new("cp")
                .arg("-r")
                .args([&original, &data])
                .status()
                .unwrap()
                .success()
        );
        change(&data);
        inspect(&data)
    };
    let expect = |case: &str, integrity, change: &dyn Fn(&Path)| {
        assert_eq!(after(change), Contents::Inspected(integrity), "{case} on {minor}");
    };
    expect("SIGKILL", Integrity::Intact, &|_| {});
    expect("a torn write", Integrity::Intact, &|data| {
        edit(&segment(data), |bytes| bytes.last_chunk_mut::<SECTOR>().unwrap().fill(0));
    });
    expect("a torn meta page", Integrity::Intact, &|data| {
        edit(&data.join(DATABASE), |bytes| {
            // The next transaction overwrites the older page.
            let size = quorate_test::corruption::page_size(bytes);
            let transaction =
                |page: &usize| u64::from_ne_bytes(*bytes[page * size + 64..].first_chunk().unwrap());
            let older = (0..2).min_by_key(transaction).unwrap();
            break_meta_checksum(bytes, older);
        });
    });
    expect("a pending snapshot", Integrity::Intact, &|data| {
        let dir = data.join("member/snap");
        for name in quorate_util::files::names(&dir).unwrap() {
            if let Some((_, index)) = name.split_once('-') {
                fs::copy(data.join(DATABASE), dir.join(format!("{index}.db"))).unwrap();
            }
        }
        fs::write(data.join(DATABASE), &stale).unwrap();
    });
    expect("an old database", Integrity::StaleDatabase, &|data| {
        fs::write(data.join(DATABASE), &stale).unwrap()
    });
    expect("a branch page", Integrity::CorruptDatabase, &|data| edit(&data.join(DATABASE), duplicate_child));
    expect("an emptied log", Integrity::IncompleteLog, &|data| edit(&segment(data), |bytes| bytes.fill(0)));
    expect("a changed entry", Integrity::CorruptLog, &|data| {
        edit(&segment(data), |bytes| {
            let value = bytes.windows(16).position(|part| part == [b'v'; 16]).unwrap();
            bytes[value + 8] = b'w';
        });
    });
    let unreadable = after(&|data| {
        edit(&data.join(DATABASE), duplicate_child);
        // Unlike a permission, a link to itself stops root too.
        fs::remove_file(segment(data)).unwrap();
        std::os::unix::fs::symlink(segment(data), segment(data)).unwrap();
    });
    assert!(matches!(unreadable, Contents::Unreadable(_)), "{unreadable:?}");
}
