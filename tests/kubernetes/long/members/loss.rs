//! Further cases of [`crate::loss`].

use std::path::PathBuf;

use quorate_test::{SECONDS, kubernetes::namespace::TestNamespace, load::RATE, tag};

use crate::{
    consistency::assert_one_state,
    load_report::{interrupted, unplanned},
    loss::all_ready,
    storage::volume_dir,
};

#[tag(gate)]
#[test]
fn all_pods_deleted_at_once_come_back_with_the_data() {
    let namespace = TestNamespace::with_cluster("quorate-all", 3);
    let load = namespace.load(RATE);
    std::thread::sleep(SECONDS(1));
    let before = namespace.names();
    for name in &before {
        namespace.delete_pod(name);
    }
    let elapsed = namespace.wait("demo", "not available", |status| !status.is("Ready"));
    let elapsed = elapsed + namespace.wait_ready("demo", 3);
    interrupted("all Pods deleted", elapsed, load);
    assert_one_state(&namespace, "all Pods deleted");
    assert_eq!(namespace.names(), before, "no member may be replaced");
}

fn empty(dir: &PathBuf) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            std::fs::remove_dir_all(path).unwrap()
        } else {
            std::fs::remove_file(path).unwrap()
        }
    }
}

/// Kills a member's container, so that the kubelet restarts it in the same Pod.
fn kill(member: &str) {
    let pattern = format!("--name={member} ");
    let killed = std::process::Command::new("pkill")
        .args(["-KILL", "-f", "--", &pattern])
        .status()
        .unwrap();
    assert!(killed.success(), "found no process for {member}");
}

#[tag(gate)]
#[test]
fn an_emptied_data_directory_never_loses_an_acknowledged_write() {
    let namespace = TestNamespace::with_cluster("quorate-emptied", 3);
    // The oldest member first, then the leader. Each is replaced before the next volume is emptied.
    for (n, running) in [true, false].into_iter().enumerate() {
        let name = if n == 0 {
            oldest_member(&namespace)
        } else {
            namespace.leader()
        };
        let load = namespace.load(RATE);
        std::thread::sleep(SECONDS(1));
        let dir = volume_dir(&namespace, &name);
        empty(&dir);
        if !running {
            kill(&name);
        }
        let description = if running {
            "volume emptied while etcd is running"
        } else {
            "volume emptied, etcd killed"
        };
        let elapsed = namespace.wait("demo", description, all_ready(&name, false));
        unplanned(description, elapsed, &load.finish());
        assert_one_state(&namespace, description);
    }
}

/// Returns the oldest founding member, which could bootstrap a separate cluster after losing its data.
fn oldest_member(namespace: &TestNamespace) -> String {
    let first = namespace
        .members()
        .into_iter()
        .min_by_key(|member| member.spec.serial)
        .expect("members");
    first.metadata.name.expect("a name")
}
