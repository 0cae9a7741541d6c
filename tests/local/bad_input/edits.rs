//! Invalid edits to the manifest of a running cluster are reported and have no other effect.

use std::fs;

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::binary,
    output::{assert_contains_all, assert_exit_code},
    up::Up,
};

use super::{STATUS_TIMEOUT, manifest_of, member_processes, wait_for};

const REST: &str = "storage: {volumeClaimTemplate: {spec: {resources: {requests: {storage: 2Gi}}}}}, bootstrap: {token: prod-1}, \
     tls: {peer: {mode: Disabled}, client: {mode: Disabled}}";

#[test]
fn an_invalid_edit_is_reported_and_changes_nothing() {
    let old = binary(Minor::V3_5);
    let mut up = Up::prepare(&old, 3);
    let version = old.version;
    let good = format!("{{size: 3, version: {version}, {REST}}}");
    up.write_manifest(&good);
    up.run();
    // spec.storage is not applied in local mode, which the status reports.
    let before = wait_for(&up, "SpecApplied", "False", &["spec.storage is not applied in local mode"]);
    up.wait("3 ready members", STATUS_TIMEOUT, |status| status.ready_members == 3 && status.is("Available"));
    let previous = member_processes(&up);

    let spec = |text: &str| manifest_of("demo", text);
    let smaller = REST.replace("2Gi", "1Gi");
    let cases: &[(String, &[&str])] = &[
        (
            spec(&format!("{{size: 3, version: 3.7.5, {REST}}}")),
            &["to 3.7.5: a minor version cannot be skipped", "go through 3.6 first"],
        ),
        (spec(&format!("{{size: 4, version: {version}, {REST}}}")), &["spec.size: 4", "use 3 or 5"]),
        (spec(&format!("{{sise: 3, size: 3, version: {version}, {REST}}}")), &["cluster.yaml", "spec.sise"]),
        (spec("{size: 3"), &["cluster.yaml: line 4"]),
        (spec(&format!("{{size: 3, version: {version}, {smaller}}}")), &["cannot shrink", "keep 2Gi"]),
        (
            spec(&format!("{{size: 3, version: {version}, {}}}", REST.replace("prod-1", "prod-2"))),
            &["token cannot be changed", "prod-1"],
        ),
        (manifest_of("other", &good), &["demo cannot be renamed to other", "create a new cluster"]),
        (String::new(), &["cluster.yaml", "the manifest is empty"]),
    ];
    let manifest = up.dir().join("cluster.yaml");
    for (text, words) in cases {
        fs::write(&manifest, text).unwrap();
        let now = wait_for(&up, "SpecApplied", "False", words);
        assert!(!now.is("Ready") && now.is("Available"));
        assert_eq!(now.observed_generation, before.observed_generation, "the edit was rejected");
    }
    fs::write(&manifest, b"kind: \xe9\n").unwrap();
    wait_for(&up, "SpecApplied", "False", &["cluster.yaml: line 1, column 7", "save the file as UTF-8"]);
    let specified = good.replace("peer: {mode: Disabled}", "peer: {mode: Secret, secretName: mine}");
    fs::write(&manifest, spec(&specified)).unwrap();
    wait_for(&up, "SpecApplied", "False", &["spec.tls.peer.mode is not applied", "use Managed or Disabled"]);
    fs::remove_file(&manifest).unwrap();
    wait_for(&up, "SpecApplied", "False", &["cluster.yaml is missing"]);
    up.write_manifest(&good);
    up.wait("the edit to be reverted", STATUS_TIMEOUT, |status| {
        status
            .condition("SpecApplied")
            .is_some_and(|condition| condition.message.starts_with("spec.storage is not applied"))
    });
    assert_eq!(member_processes(&up), previous, "no member was restarted or replaced");

    // Invalid sizes on the command line.
    let text = fs::read_to_string(&manifest).unwrap();
    assert_contains_all(&assert_exit_code(&up.command(&["scale", "4"]), 3), &["spec.size: 4", "use 3 or 5"]);
    assert_contains_all(
        &assert_exit_code(&up.command(&["scale", "--", "-3"]), 3),
        &["spec.size: -3", "use 3, 5, 7 or 9"],
    );
    assert_contains_all(
        &assert_exit_code(&up.command(&["scale", "three"]), 2),
        &["three", "expected a whole number: 3, 5, 7 or 9"],
    );
    assert_eq!(fs::read_to_string(&manifest).unwrap(), text);
    // A valid size in a manifest that has another error.
    let damaged = text.replace(&format!("version: {version}"), "version: 3.7.5");
    fs::write(&manifest, &damaged).unwrap();
    let output = assert_exit_code(&up.command(&["scale", "5", "--wait"]), 3);
    assert_contains_all(
        &output,
        &["cluster.yaml: line 5", "spec.version", "to 3.7.5: a minor version cannot be skipped"],
    );
    assert_eq!(fs::read_to_string(&manifest).unwrap(), damaged);
    fs::write(&manifest, text).unwrap();

    // `up -f` rejects the same manifests at startup.
    up.kill();
    let file = up.dir().with_file_name("wanted.yaml");
    for (text, words) in cases.iter().filter(|(text, _)| !text.contains("name: other")) {
        fs::write(&file, text).unwrap();
        let output = assert_exit_code(&up.command(&["up", "-f", &file.display().to_string()]), 3);
        let words: Vec<_> = words.iter().filter(|word| !word.starts_with("cluster.yaml")).copied().collect();
        assert_contains_all(&output, &words);
    }
    fs::write(&file, manifest_of("other", &good)).unwrap();
    let output = assert_exit_code(&up.command(&["up", "-f", &file.display().to_string()]), 3);
    assert_contains_all(&output, &["belongs to cluster demo", "the manifest is for cluster other", "--dir"]);
    assert_eq!(member_processes(&up), previous, "the members keep running without `up`");
}

/// Needs a cluster with the user `app`, and restores its manifest.
pub fn a_misspelled_kind_deletes_no_user(up: &Up) {
    let key = up.dir().join("users/app/tls.key");
    up.wait("the user", STATUS_TIMEOUT, |status| status.is("AuthReady") && key.exists());
    let generation = up.status().observed_generation;
    let manifest = up.dir().join("cluster.yaml");
    let text = fs::read_to_string(&manifest).unwrap();

    for (typed, expected) in [("Kind: EtcdUser", "found the key Kind"), ("kind: User", "unknown kind User")] {
        quorate_util::files::write(&manifest, &text.replace("kind: EtcdUser", typed)).unwrap();
        assert_eq!(wait_for(up, "SpecApplied", "False", &[expected]).observed_generation, generation);
        assert!(key.exists());
    }

    quorate_util::files::write(&manifest, &text).unwrap();
    up.wait_ready(3);
}
