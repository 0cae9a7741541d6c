//! Which etcd binaries the hosts get and run.

use std::fs;

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::{binary, former_default},
    hosts::{Hosts, assert_refused, succeeded},
    tag,
};

#[tag(soak)]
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

    // An older installation has these files.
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

#[tag(soak, former_etcd)]
#[test]
fn a_manifest_without_a_version_takes_the_offered_release_and_keeps_it() {
    let (hosts, former) = (Hosts::prepare(3), former_default());
    let newest = hosts.binary.version;
    let manifest =
        hosts.edited_manifest("size: 3", 3, |text| text.replace(&format!(", version: {newest}"), ""));
    let etcd = former.path.to_str().unwrap();
    let output = hosts.command(&["up", "-f", &manifest, "--etcd", etcd, "--timeout", "180"]);
    let (warnings, fix) =
        (String::from_utf8_lossy(&output.stderr).into_owned(), format!("upgrade to {newest}"));
    succeeded(output);
    assert!(warnings.contains(&fix), "{warnings}");

    succeeded(hosts.apply(&manifest, &[]));
    let status = hosts.wait("the cluster is ready", |status| status.is("Ready"));
    assert_eq!(status.version, Some(former.version.to_string()));
    assert!(status.condition("AtRisk").unwrap().message.contains(&fix));
}
