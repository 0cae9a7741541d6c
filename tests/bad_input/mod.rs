//! What people get wrong, and what goes wrong around a cluster: each has an exit code or a condition, and a message that
//! names the thing and the way out. Nobody loses a member over it.

mod disk;
mod edits;
mod folder;
mod manifest;
mod options;
mod ports;
mod programs;

use std::{
    path::{Path, PathBuf},
    process::{Command, Output},
    time::Duration,
};

use quorate::plan::status::ClusterStatus;

use crate::common::{in_process::folders, up::Up};

/// A small file system, gone when it is dropped.
pub struct Mounted(PathBuf);

impl Mounted {
    pub fn new(path: &Path, options: &str) -> Self {
        let done = Command::new("mount").args(["-t", "tmpfs", "-o", options, "tmpfs"]).arg(path).status();
        assert!(done.is_ok_and(|status| status.success()), "this test needs permission to mount a tmpfs");
        Self(path.to_owned())
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

/// How long something may take that takes a second or two.
const STATUS_TIMEOUT: Duration = Duration::from_secs(60);

/// What a command wrote to standard error, after a check of how it ended.
#[track_caller]
pub fn ends(output: &Output, code: i32) -> String {
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(code), "{text}{}", String::from_utf8_lossy(&output.stdout));
    text
}

#[track_caller]
pub fn says(text: &str, words: &[&str]) {
    for word in words {
        assert!(text.contains(word), "{word:?} is not in\n{text}");
    }
}

/// A manifest of a cluster with this spec, in flow style.
fn manifest_of(name: &str, spec: &str) -> String {
    format!("apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata: {{name: {name}}}\nspec: {spec}\n")
}

/// The message of a condition.
pub fn message(status: &ClusterStatus, kind: &str) -> String {
    status.condition(kind).map(|one| one.message.clone()).unwrap_or_default()
}

/// Waits until a condition has a status, and a message with all of these words.
#[track_caller]
pub fn wait_for(up: &Up, kind: &str, status: &str, words: &[&str]) -> ClusterStatus {
    up.wait(&format!("{kind} {status} with {words:?}"), STATUS_TIMEOUT, |now| {
        let message = message(now, kind);
        now.condition(kind).is_some_and(|one| one.status == status)
            && words.iter().all(|word| message.contains(word))
    });
    up.status()
}

/// Who the members are: nobody is replaced as long as these stay.
fn ids(status: &ClusterStatus) -> Vec<(String, Option<String>)> {
    status.members.iter().map(|one| (one.name.clone(), one.id.clone())).collect()
}

/// The members and their processes: what must not change when nothing is to be touched.
pub fn lives(up: &Up) -> Vec<(String, Option<i32>)> {
    folders(&up.dir()).into_iter().map(|name| (name.clone(), up.member_pid(&name))).collect()
}
