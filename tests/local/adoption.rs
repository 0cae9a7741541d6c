//! Members outlive `quorate up`. The next `up` adopts them and finishes any operation in progress.

use std::{fs, process::Command, time::Duration};

use quorate_plan::version::Minor;
use quorate_standalone::supervisor::{cluster_dir::ClusterDir, lock::Lock};
use quorate_test::{
    etcd::binary,
    load::{Load, RATE},
    seed, tag,
    up::{Up, command, processes_below},
};

#[test]
fn members_outlive_up_until_they_are_stopped() {
    let mut up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);

    a_reused_pid_is_not_mistaken_for_a_member(&mut up);
    ctrl_c_stops_the_members_and_keeps_their_data(&mut up);
    // This case deletes a PID file, which the two above read.
    members_survive_a_killed_up_and_are_adopted_by_the_next(&mut up);
    down_stops_members_whether_or_not_up_runs_and_wipes_on_request(&mut up);
}

fn members_survive_a_killed_up_and_are_adopted_by_the_next(up: &mut Up) {
    let mut before = up.processes();
    before.sort_unstable();
    let load = Load::start(&up.dir(), RATE);
    up.kill();
    std::thread::sleep(Duration::from_secs(1));
    // Without its PID file, a member is found by its name and its directory.
    fs::remove_file(up.member_dir(&up.names()[0]).join("pid")).unwrap();
    up.run();
    std::thread::sleep(Duration::from_secs(3));
    up.wait_ready(3);
    let outcome = load.finish();
    let mut after = up.processes();
    after.sort_unstable();
    assert_eq!(before, after, "the same processes keep running");
    assert_eq!((outcome.lost, outcome.rejected), (0, 0), "{outcome}");
}

fn a_reused_pid_is_not_mistaken_for_a_member(up: &mut Up) {
    let name = up.follower();
    let other = up.names().into_iter().find(|item| *item != name).unwrap();
    up.kill();
    // Point the member's PID file at a running process of another binary, with a different start time.
    let pid_file = up.member_dir(&name).join("pid");
    let text = fs::read_to_string(&pid_file).unwrap();
    let victim = up.member_pid(&name).unwrap();
    let mut bystander = Command::new("sleep").arg("300").spawn().unwrap();
    up.signal_member(&name, rustix::process::Signal::KILL);
    fs::write(&pid_file, text.replace(&victim.to_string(), &bystander.id().to_string())).unwrap();
    up.run();
    up.wait("the member to run again", Duration::from_secs(30), |status| {
        status.is("Ready") && up.member_pid(&name).is_some_and(|pid| pid.unsigned_abs() != bystander.id())
    });
    up.succeed(&["restart", &name, "--wait"]);
    assert!(bystander.try_wait().unwrap().is_none(), "the bystander was left alone");
    bystander.kill().unwrap();
    bystander.wait().unwrap();
    assert!(up.names().contains(&other));
    up.wait_ready(3);
}

fn ctrl_c_stops_the_members_and_keeps_their_data(up: &mut Up) {
    let id = up.status().cluster_id;
    let load = Load::start(&up.dir(), RATE);
    std::thread::sleep(Duration::from_secs(1));
    let leader = up.member_pid(&up.leader()).unwrap();
    let dir = up.dir();
    let last = std::thread::spawn(move || {
        let mut last = Vec::new();
        loop {
            match processes_below(&dir) {
                now if now.is_empty() => return last,
                now => last = now,
            }
            std::thread::sleep(Duration::from_millis(2));
        }
    });
    assert_eq!(up.interrupt(), Some(0));
    assert_eq!(last.join().unwrap(), [leader], "the leader is stopped last");
    assert!(up.processes().is_empty(), "all members are stopped");
    assert_eq!(up.status().ready_members, 0, "the last status reports no stopped member as ready");
    up.run();
    up.wait_ready(3);
    assert_eq!(up.status().cluster_id, id);
    assert_eq!(load.finish().lost, 0);
}

fn down_stops_members_whether_or_not_up_runs_and_wipes_on_request(up: &mut Up) {
    let text = up.succeed(&["down"]);
    assert!(text.contains("kept their data"), "{text}");
    assert_eq!(up.join(), Some(0), "`up` exits successfully");
    assert!(up.processes().is_empty());
    up.run();
    up.wait_ready(3);
    up.kill();
    assert_eq!(up.processes().len(), 3);
    a_copied_directory_does_not_affect_the_members(up);
    // `down` also works through another path to the directory.
    let link = up.dir().with_file_name("link");
    std::os::unix::fs::symlink(up.dir(), &link).unwrap();
    let output = command(&["down", "--wipe", "--yes"], Some(&link.join("../link")));
    assert!(output.status.success(), "{output:?}");
    assert!(up.processes().is_empty(), "members without `up` are stopped too");
    assert!(!up.dir().join("members").exists() && !up.dir().join("record.yaml").exists());
    assert!(up.dir().join("cluster.yaml").exists(), "the manifest stays");
    assert_eq!(up.command(&["down"]).status.code(), Some(4));
}

/// The PID files in a copied directory refer to the running processes of the original.
fn a_copied_directory_does_not_affect_the_members(up: &Up) {
    let copy = up.dir().with_file_name("copy");
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([up.dir(), copy.clone()])
            .status()
            .unwrap()
            .success()
    );
    let output = command(&["up"], Some(&copy));
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{stderr}");
    for expected in ["this directory is a copy", &up.dir().display().to_string(), "quorate down"] {
        assert!(stderr.contains(expected), "{expected:?} is not in {stderr}");
    }
    assert!(command(&["down", "--wipe", "--yes"], Some(&copy)).status.success());
    assert_eq!(up.processes().len(), 3, "the original's members keep running");
}

#[tag(gate, seeded)]
#[test]
fn kill_9_at_any_moment_of_a_change_is_recovered_by_the_next_up() {
    let mut up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    let load = Load::start(&up.dir(), RATE);

    let mut rng = fastrand::Rng::with_seed(seed());
    for size in [5, 3] {
        up.succeed(&["scale", &size.to_string()]);
        for _ in 0..12 {
            std::thread::sleep(Duration::from_millis(rng.u64(50..950)));
            up.kill();
            up.run();
        }
        up.wait_ready(size);
    }

    let outcome = load.finish();
    assert_eq!(outcome.lost, 0);
    assert_eq!(up.processes().len(), 3, "no orphaned process is left");

    // The status may be that of a killed `up`, and the next case needs one that has adopted the members.
    up.kill();
    fs::remove_file(up.dir().join("status.yaml")).unwrap();
    up.run();
    up.wait_ready(3);
    a_deleted_directory_leaves_no_orphans(&mut up);
}

/// The members hold the last copy of the data, so they keep running until another `up` uses the directory.
fn a_deleted_directory_leaves_no_orphans(up: &mut Up) {
    let next = ClusterDir::new(up.dir().with_file_name("next"));
    fs::create_dir(next.root()).unwrap();
    let _other = Lock::take(&next).unwrap();
    // A copy at the same path has older data, on which no member may be restarted.
    let copy = up.dir().with_file_name("copy");
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([up.dir(), copy.clone()])
            .status()
            .unwrap()
            .success()
    );
    // Rename instead of deleting: a rename is atomic, and concurrent writes cannot make it fail.
    fs::rename(up.dir(), up.dir().with_file_name("gone")).unwrap();
    fs::rename(&copy, up.dir()).unwrap();
    up.wait("the deletion is logged", Duration::from_secs(30), |_| {
        up.log().contains("was deleted while its members were running")
    });
    assert_eq!(up.processes().len(), 3);
    fs::rename(up.dir(), &copy).unwrap();
    fs::rename(next.root(), up.dir()).unwrap();
    assert_eq!(up.join(), Some(1));
    let expected = "stopped the members: another `quorate up` is already running in";
    assert!(up.log().contains(expected), "{}", up.log());
    assert!(up.processes().is_empty());
}
