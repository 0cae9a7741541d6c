//! The etcd version of a cluster whose manifest names none.

use std::fs;

use quorate_plan::version::{DEFAULT_VERSION, Minor};
use quorate_test::{
    etcd::{binary, former_default},
    output::{assert_contains_all, succeeds},
    up::Up,
};

use crate::{
    backup::{restore, serve},
    bad_input::message,
};

/// Prepares a cluster that is offered the former default, and these minor versions.
fn offered(others: &[Minor]) -> Up {
    let mut up = Up::prepare(&former_default(), 3);
    up.others.extend(others.iter().copied().map(binary));
    up.write_manifest("{size: 3}");
    up
}

#[test]
fn a_new_cluster_takes_the_newest_release_of_the_default_line() {
    let mut up = offered(&Minor::ALL);
    serve(&mut up);
    assert_eq!(up.status().version.unwrap(), DEFAULT_VERSION);
    assert!(!up.log().contains("upgrade to"), "{}", up.log());
}

#[test]
fn an_affected_release_is_taken_with_a_warning_and_kept() {
    let (mut up, fix) = (offered(&[Minor::V3_7]), format!("upgrade to {DEFAULT_VERSION}"));
    serve(&mut up);
    let log = up.log();
    assert!(log.lines().any(|line| line.contains("warning: ") && line.contains(&fix)), "{log}");

    assert_eq!(up.interrupt(), Some(0));
    fs::remove_file(up.dir().join("status.yaml")).unwrap();
    up.others.push(binary(Minor::V3_6));
    serve(&mut up);
    assert_eq!(up.status().version.unwrap(), "3.6.16");
    assert_contains_all(&message(&up.status(), "AtRisk"), &["etcd 3.6.16", &fix]);

    let (store, mut copy) = (up.dir().join("store").display().to_string(), offered(&[]));
    up.succeed(&["backup", "--to", &store]);
    succeeds(&restore(&copy, &store, &[]));
    serve(&mut copy);
    assert_eq!(copy.status().version.unwrap(), "3.6.16");
}
