//! A restore tells the store what it meant, and a later restore relies on that instead of on clocks.

use std::{fs, path::Path};

use jiff::{SignedDuration, Timestamp};
use quorate_backup::format::layout::BackupLocation;
use quorate_plan::version::Minor;
use quorate_test::{
    contents,
    etcd::binary,
    output::{assert_contains_all, assert_exit_code, succeeds},
    tag,
    up::Up,
};

use crate::{
    backups::{
        continuous::{log, policy, recorded, wait_recorded},
        manifests, put, restore, restored, serve,
        timelines::{id, write},
        with, with_client,
    },
    bad_input::wait_for,
};

/// Restores a new cluster with the manifest of production, and waits until it writes to the same store.
fn copy(store: &Path, flags: &[&str]) -> Up {
    let mut copy = Up::prepare(&binary(Minor::V3_6), 3);
    with(&copy, &policy(store));
    succeeds(&restore(&copy, store.to_str().unwrap(), flags));
    copy.run();
    wait_for(&copy, "Recording", "True", &[]);
    copy
}

#[tag(soak)]
#[test]
fn a_trial_after_a_total_loss_never_becomes_the_successor() {
    let store = tempfile::tempdir().unwrap();
    let (production, url) = (recorded(Minor::V3_6, store.path()), store.path().to_str().unwrap());
    let early = put(&production, "/config").to_string();
    write(&production, "/orders/", 20);
    let (orders, lost) = (with_client(&production, contents::all), id(&production));
    production.succeed(&["down", "--wipe", "--yes"]);

    copy(store.path(), &["--at", &early, "--drill"]).succeed(&["down", "--wipe", "--yes"]);
    // The second try in a scratch directory is a restore in place.
    let scratch = Up::prepare(&production.binary, 3);
    for _ in 0..2 {
        succeeds(&restore(&scratch, url, &["--at", &early, "--yes"]));
    }
    assert_eq!(restored(&production, url, "latest").0, orders);
    // The drill has the newest timeline, but a restore depends on the log of production.
    let segment = log(&store.path().join("_/demo").join(&lost)).remove(0).key();
    let intact = fs::read(&segment).unwrap();
    fs::write(&segment, &intact[1..]).unwrap();
    let etcd = production.binary.path.to_str().unwrap();
    assert_exit_code(
        &production.command(&["backup", "verify", "--latest", "--store", url, "--etcd", etcd]),
        1,
    );
    fs::write(&segment, intact).unwrap();

    let (trial, new) = (copy(store.path(), &["--at", &early]), Up::prepare(&production.binary, 3));
    for cluster in [&trial, &new] {
        let refusal = assert_exit_code(&restore(cluster, url, &["--yes"]), 3);
        assert_contains_all(
            &refusal,
            &["several timelines", &lost, &id(&trial), "key count 1 ", "drill, copied"],
        );
    }
    trial.succeed(&["down", "--wipe", "--yes"]);

    let successor = copy(store.path(), &["--timeline", &lost, "--supersede"]);
    put(&successor, "/orders/later");
    let orders = with_client(&successor, contents::all);
    successor.succeed(&["down", "--wipe", "--yes"]);
    assert_eq!(orders.len(), 22);
    assert_eq!(restored(&production, url, "latest").0, orders);
}

#[tag(soak)]
#[test]
fn a_copy_that_backs_up_elsewhere_supersedes_nothing_in_its_source() {
    let [store, elsewhere] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (production, url) = (recorded(Minor::V3_6, store.path()), store.path().to_str().unwrap());
    let early = put(&production, "/config").to_string();
    put(&production, "/order");
    let orders = with_client(&production, contents::all);
    production.succeed(&["down", "--wipe", "--yes"]);

    let mut copy = Up::prepare(&production.binary, 3);
    with(
        &copy,
        &format!("{}, bootstrap: {{from: {{store: {{url: 'file://{url}'}}}}}}", policy(elsewhere.path())),
    );
    serve(&mut copy);
    succeeds(&restore(&copy, url, &["--at", &early, "--yes"]));
    assert_eq!(restored(&production, url, "latest").0, orders);
}

#[tag(soak)]
#[test]
fn a_revision_is_ambiguous_before_the_first_backup_of_a_recreated_cluster() {
    let store = tempfile::tempdir().unwrap();
    let lost = recorded(Minor::V3_6, store.path());
    let revision = put(&lost, "/order").to_string();
    lost.succeed(&["down", "--wipe", "--yes"]);

    let mut new = Up::prepare(&lost.binary, 3);
    with(&new, &policy(store.path()).replace(", continuous: true", ""));
    serve(&mut new);
    write(&new, "/heartbeat/", 3);
    let refusal = assert_exit_code(&new.command(&["diff", "--from", &revision]), 3);
    assert_contains_all(&refusal, &["--timeline", &format!("--cluster-id {}", id(&new))]);
    new.succeed(&["diff", "--from", &revision, "--cluster-id", &id(&new)]);
}

#[tag(soak)]
#[test]
fn a_cluster_that_still_writes_is_not_superseded() {
    let store = tempfile::tempdir().unwrap();
    let (production, url) = (recorded(Minor::V3_6, store.path()), store.path().to_str().unwrap());
    let directory = store.path().join("_/demo").join(id(&production));
    for drill in [true, false] {
        let mut copy = Up::prepare(&production.binary, 3);
        let from = format!("bootstrap: {{from: {{store: {{url: 'file://{url}'}}, drill: {drill}}}}}");
        with(&copy, &format!("{}, {from}", policy(store.path())));
        copy.run();
        wait_for(&copy, "Recording", "True", &[]);
        wait_recorded(&directory, put(&production, "/order"));
        let output = restore(&Up::prepare(&production.binary, 3), url, &[]);
        if drill {
            assert_contains_all(&succeeds(&output), &[&format!("parent    timeline {}", id(&production))]);
        } else {
            assert_contains_all(&assert_exit_code(&output, 3), &["several timelines", "successor, copied"]);
        }
    }
    assert_contains_all(&assert_exit_code(&restore(&production, url, &[]), 3), &["will be REPLACED"]);
}

#[tag(soak)]
#[test]
fn an_undone_mistake_does_not_return_before_the_next_backup() {
    let store = tempfile::tempdir().unwrap();
    let (mut up, url) = (Up::prepare(&binary(Minor::V3_6), 3), store.path().to_str().unwrap());
    serve(&mut up);
    let (good, before) = (put(&up, "good").to_string(), with_client(&up, contents::all));
    up.succeed(&["backup", "--store", url]);
    put(&up, "mistake");
    up.succeed(&["backup", "--store", url]);
    succeeds(&restore(&up, url, &["--yes", "--at", &good]));
    let (found, output) = restored(&up, url, "latest");
    assert_eq!(found, before);
    assert!(
        output.contains("revision  200000000"),
        "the revisions of the restored cluster are not reused: {output}"
    );
    assert_contains_all(&up.succeed(&["backup", "list", "--store", url]), &[&id(&up)]);
    assert_contains_all(&succeeds(&restore(&up, url, &["--yes"])), &["has no backup of its own"]);
    assert_eq!(with_client(&up, contents::all), before);

    // If the command could not tell the store, the check of the store does.
    let directory = store.path().join("_/demo").join(id(&up));
    fs::remove_dir_all(&directory).unwrap();
    with(&up, &policy(store.path()).replace(", continuous: true", ""));
    quorate_test::etcd::wait_until("the restore is announced", || directory.join("timeline.json").exists());
}

#[tag(soak)]
#[test]
fn an_undone_restore_is_not_taken_for_the_successor() {
    let store = tempfile::tempdir().unwrap();
    let (mut up, url) = (recorded(Minor::V3_6, store.path()), store.path().to_str().unwrap());
    put(&up, "order");
    assert_eq!(up.interrupt(), Some(0));
    succeeds(&restore(&up, url, &["--yes", "--at", "1"]));
    let former = fs::read_dir(up.dir().join("replaced")).unwrap().next().unwrap().unwrap().path();
    fs::remove_dir_all(up.dir().join("members")).unwrap();
    for name in ["members", "record.yaml"] {
        fs::rename(former.join(name), up.dir().join(name)).unwrap();
    }
    with(&up, &policy(store.path()).replace(", continuous: true", ""));
    serve(&mut up);
    wait_for(&up, "BackedUp", "False", &["has superseded it"]);
    with(&up, &policy(store.path()));
    let revived = format!("{}-2", id(&up));
    wait_for(&up, "BackedUp", "False", &["needs a choice", &revived]);
    let refusal = assert_exit_code(&restore(&Up::prepare(&up.binary, 3), url, &[]), 3);
    assert_contains_all(&refusal, &["several timelines", &revived]);
    up.succeed(&["backup", "choose"]);
    wait_for(&up, "BackedUp", "True", &[&revived]);
}

#[tag(soak)]
#[test]
fn the_change_log_outweighs_the_slow_clock_of_a_backup() {
    let store = tempfile::tempdir().unwrap();
    let (mut up, url) = (recorded(Minor::V3_6, store.path()), store.path().to_str().unwrap());
    wait_recorded(store.path(), put(&up, "good"));
    let (before, target) = (with_client(&up, contents::all), Timestamp::now());
    std::thread::sleep(std::time::Duration::from_millis(5));
    put(&up, "mistake");
    up.succeed(&["backup"]);
    assert_eq!(up.interrupt(), Some(0));
    let (late, _) = manifests(store.path()).pop().unwrap();
    let claimed = target - SignedDuration::from_millis(2);
    let misdated = BackupLocation::new(url, late.owner.clone(), late.cluster_id, claimed);
    fs::rename(&late.dir, format!("/{}", misdated.dir)).unwrap();
    assert_eq!(restored(&up, url, &target.to_string()).0, before);
}
