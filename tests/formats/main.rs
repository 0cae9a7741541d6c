//! Compatibility with data that earlier builds stored, and with running clusters of the last release. The current
//! binaries must read all of the data, without restarting or replacing a member.
//!
//! The `write` script in this directory created each fixture with the build that the fixture's directory is
//! named after. Never regenerate a fixture with a later build: it represents the data that users have.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests report failure by panicking"
)]
#![allow(unreachable_pub, reason = "a binary exports nothing")]

mod added_fields;
mod backups;
mod cluster_dir;
mod encrypted;
mod hosts;
mod kubernetes;
mod registrator;
mod rejection;
mod upgrades;

use std::{
    collections::BTreeMap,
    fs,
    net::TcpListener,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use quorate_test::tree;
use serde::Deserialize;

/// The last release, which has the newest fixtures.
const LAST: &str = "782ad6a";

fn fixture(name: &str) -> PathBuf {
    tree::path("tests/formats").join(name)
}

fn unpack(archive: &str, into: &Path) {
    fs::create_dir_all(into).unwrap();
    let tar = Command::new("tar")
        .arg("xzf")
        .arg(fixture(archive))
        .arg("-C")
        .arg(into)
        .status();
    assert!(tar.unwrap().success());
}

/// Binds a port that stands for the fixed ports of a fixture, so that two runs of a test on one machine do not
/// conflict.
fn lock_fixture_ports(lock: u16) -> TcpListener {
    loop {
        match TcpListener::bind(("127.0.0.1", lock)) {
            Ok(turn) => return turn,
            Err(_) => std::thread::sleep(Duration::from_millis(200)),
        }
    }
}

/// Reads the saved output of `etcdctl member list`, and returns names and IDs in the format of the status.
fn members(file: PathBuf) -> BTreeMap<String, Option<String>> {
    #[derive(Deserialize)]
    struct MemberListResponse {
        members: Vec<Member>,
    }
    #[derive(Deserialize)]
    struct Member {
        name: String,
        #[serde(rename = "ID")]
        id: u64,
    }
    let response: MemberListResponse = serde_json::from_str(&fs::read_to_string(file).unwrap()).unwrap();
    response
        .members
        .into_iter()
        .map(|member| (member.name, Some(format!("{:x}", member.id))))
        .collect()
}
