//! The etcd version of a cluster whose manifest names none.

use std::fs;

use quorate_plan::version::{DEFAULT_VERSION, Minor};
use quorate_test::{
    etcd::{binary, former_default, wait_until},
    output::{assert_contains_all, succeeds},
    tag,
    up::Up,
};

use crate::{
    backups::{restore, serve},
    bad_input::message,
    maintenance::LIMIT,
};

/// Prepares a cluster that is offered the former default, and these minor versions.
fn offered(others: &[Minor]) -> Up {
    let mut up = Up::prepare(&former_default(), 3);
    up.others.extend(others.iter().copied().map(binary));
    up.write_manifest("{size: 3}");
    up
}

#[tag(soak, former_etcd)]
#[test]
fn a_new_cluster_takes_the_newest_release_of_the_default_line() {
    let mut up = offered(&Minor::ALL);
    serve(&mut up);
    assert_eq!(up.status().version.unwrap(), DEFAULT_VERSION);
    assert!(!up.log().contains("upgrade to"), "{}", up.log());
}

#[tag(soak)]
#[test]
fn removing_the_version_reverts_an_upgrade_that_has_not_reached_every_member() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    let old = up.binary.version.to_string();
    let new = binary(Minor::V3_7);
    up.others.push(new.clone());
    up.write_manifest("{size: 3}");
    serve(&mut up);

    let has_new_version = |name: &String| {
        let file = fs::read_to_string(up.member_dir(name).join("member.yaml")).unwrap();
        file.contains(&new.version.to_string())
    };
    let names = up.names();
    up.write_manifest(&format!("{{size: 3, version: {}}}", new.version));
    wait_until("the first member is upgraded", || names.iter().any(has_new_version));
    up.write_manifest("{size: 3}");

    up.wait("the update to end", LIMIT, |status| status.is("Ready") && status.updated_members == 3);
    assert_eq!(up.status().version.unwrap(), old);
    assert!(!names.iter().any(has_new_version));
}

#[tag(soak, former_etcd)]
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
