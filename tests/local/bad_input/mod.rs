//! User errors and failures in the environment. Each results in an exit code or a condition, with a message
//! that names the object and the fix. None of them costs the cluster a member.

mod binaries;
mod cluster_dir;
mod disk;
mod edits;
mod foreign_files;
mod manifest;
mod options;
mod ports;
mod quota;

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use quorate_plan::{status::ClusterStatus, version::Minor};
use quorate_test::{etcd::binary, in_process::member_dirs, up::Up};

#[test]
fn a_cluster_survives_a_wrong_flag_damaged_files_and_taken_ports() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);

    options::an_unknown_flag_is_reported_with_etcds_error_and_fixed_by_an_edit(&mut up);
    cluster_dir::lost_or_damaged_files_are_survived(&mut up);
    ports::a_port_conflict_is_reported_and_the_member_starts_once_it_is_resolved(&mut up);
}

/// A tmpfs that is unmounted on drop.
pub struct Mounted(PathBuf);

impl Mounted {
    pub fn new(path: &Path, options: &str) -> Self {
        let done = Command::new("mount")
            .args(["-t", "tmpfs", "-o", options, "tmpfs"])
            .arg(path)
            .status();
        assert!(done.is_ok_and(|status| status.success()), "this test needs permission to mount a tmpfs");
        Self(path.to_owned())
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

/// The timeout for a status change, which normally takes a second or two.
const STATUS_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a cluster manifest with the given spec, which is in YAML flow style.
fn manifest_of(name: &str, spec: &str) -> String {
    format!("apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata: {{name: {name}}}\nspec: {spec}\n")
}

/// Returns the message of a condition, or an empty string if the condition is missing.
pub fn message(status: &ClusterStatus, kind: &str) -> String {
    status
        .condition(kind)
        .map(|condition| condition.message.clone())
        .unwrap_or_default()
}

/// Waits until a condition has the given status and its message contains all of `expected`.
#[track_caller]
pub fn wait_for(up: &Up, kind: &str, status: &str, expected: &[&str]) -> ClusterStatus {
    up.wait(&format!("{kind} {status} with {expected:?}"), STATUS_TIMEOUT, |now| {
        let message = message(now, kind);
        now.condition(kind).is_some_and(|item| item.status == status)
            && expected.iter().all(|fragment| message.contains(fragment))
    });
    up.status()
}

/// Returns the name and ID of each member, which change if a member is replaced.
fn ids(status: &ClusterStatus) -> Vec<(String, Option<String>)> {
    status
        .members
        .iter()
        .map(|member| (member.name.clone(), member.id.clone()))
        .collect()
}

/// Returns the name and PID of each member, which change if a member is restarted or replaced.
pub fn member_processes(up: &Up) -> Vec<(String, Option<i32>)> {
    member_dirs(&up.dir())
        .into_iter()
        .map(|name| (name.clone(), up.member_pid(&name)))
        .collect()
}
