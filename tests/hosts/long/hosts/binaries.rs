//! A package upgrade on the workstation, and a host that has another etcd under the name of the cluster's version.

use std::fs;

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::binary,
    hosts::{Hosts, assert_refused, succeeded},
};

#[test]
fn no_other_release_is_installed_or_started_under_the_name_of_a_version() {
    let (hosts, newer) = (Hosts::prepare(3), binary(Minor::V3_7));
    let (version, packaged) = (hosts.binary.version, hosts.temp_dir.path().join("etcd"));
    let installed = format!("/usr/local/lib/quorate/etcd/{version}/etcd");
    let manifest = hosts.manifest("size: 3", 3);
    let up =
        || hosts.command(&["up", "-f", &manifest, "--etcd", packaged.to_str().unwrap(), "--timeout", "180"]);
    let assert_version =
        |host| hosts.sh(host, &format!("{installed} --version | grep -x 'etcd Version: {version}'"));
    fs::copy(&hosts.binary.path, &packaged).unwrap();
    succeeded(up());
    let members = hosts.wait_healthy();

    fs::remove_file(&packaged).unwrap();
    fs::copy(&newer.path, &packaged).unwrap();
    succeeded(up());
    (1..=3).for_each(|host| _ = assert_version(host));

    // This is what 08effe3 left behind.
    hosts.sh(3, &format!("ln -sf {} {installed}", newer.path.display()));
    ["off", "on"].iter().for_each(|verb| hosts.switch(verb, &[3]));
    hosts.wait_for_message(&format!("is now etcd {}", newer.version));
    hosts.sh(3, "! pgrep -x etcd");
    assert_refused(
        &hosts.apply(&manifest, &["--dry-run"]),
        0,
        &format!("would install {installed} on host3"),
    );
    succeeded(up());
    assert_version(3);
    assert_eq!(hosts.wait_healthy(), members);
}
