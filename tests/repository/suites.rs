//! Tests of `scripts/suites`, which assigns tests to suites, and suites to groups.

use quorate_test::tree;
use quorate_util::yaml;
use serde_json::{Value, json};

use crate::checkout::Checkout;

const TABLE: &str = "
[group first]
hosts # A comment.
mixed-versions
[group second]
versions
disk
[repeat disk]
local::tls::renew
[needs root]
hosts::
";

#[test]
fn the_module_assigns_a_test_and_every_pattern_must_match() {
    let checkout = Checkout::new(TABLE, &["suites"]);
    let list = |local: &str| {
        format!(
            "binary() {{ echo \"Running $1 (deps/$2-0a1b)\"; printf '%s: test\\n' \"${{@:3}}\"; }}
             {{ binary 'unittests lib.rs' quorate v3_5; binary main.rs hosts first long::hosts::v3_5
                binary main.rs kubernetes v3_7 long::mixed_versions::old; binary main.rs local {local}
             }} | scripts/suites tests"
        )
    };
    let all = list("first tls::renew::v3_5 tls::renew::v3_6");
    let tests = |suite| checkout.run(&format!("{all} {suite}"));
    assert_eq!(tests("main"), "quorate::v3_5, hosts::first root, local::first, local::tls::renew::v3_6");
    assert_eq!(tests("e2e"), "kubernetes::v3_7");
    assert_eq!(tests("hosts"), "hosts::long::hosts::v3_5 root");
    assert_eq!(tests("mixed-versions"), "kubernetes::long::mixed_versions::old");
    assert_eq!(tests("versions"), "local::tls::renew::v3_5");
    assert_eq!(tests("disk"), "local::tls::renew::v3_5, local::tls::renew::v3_6");

    let error = |local| checkout.sh(&format!("cd a; {} main", list(local))).unwrap_err();
    assert_eq!(error("tls::renewal long::hosts::a"), "tests/suites.txt: no test matches local::tls::renew\n");
    assert_eq!(
        error("tls::renew long::new::a"),
        "tests/suites.txt: no group has the suite new of local::long::new::a\n"
    );
}

#[test]
fn a_suite_needs_only_the_binaries_that_have_its_module_or_a_repeated_test() {
    let checkout = Checkout::new(TABLE, &["suites"]);
    checkout.run(
        "mkdir -p tests/{formats/long/{hosts,mixed_versions},hosts/long/hosts,kubernetes/long} crates/plan/tests/simulator
         touch tests/kubernetes/long/mixed_versions.rs {tests/{formats,hosts,kubernetes},crates/plan/tests/simulator}/main.rs",
    );
    for (suite, expected) in [
        ("main", "formats, hosts, lib, simulator"),
        ("versions", "formats, hosts, simulator"),
        ("e2e", "kubernetes"),
        ("hosts", "formats, hosts"),
        ("mixed-versions", "formats, kubernetes"),
        ("disk", "local"),
    ] {
        assert_eq!(checkout.run(&format!("scripts/suites binaries {suite}")), expected, "{suite}");
    }
}

#[test]
fn a_release_requires_every_long_suite() {
    let jobs = |name: &str| {
        let workflow = tree::read(&format!(".github/workflows/{name}.yaml"));
        yaml::from_str::<Value>(workflow.split_once("\njobs:\n").unwrap().1).unwrap()
    };
    let release = jobs("release");
    assert_eq!(release["long"]["uses"], "./.github/workflows/long.yaml");
    assert_eq!(release["build"]["needs"], json!(["check", "long"]));
    assert_eq!(release["publish"]["needs"], "build");

    let list =
        |group: &str| tree::output_text(&tree::run(&tree::path("scripts/suites"), &["list", group])).unwrap();
    let groups = jobs("long")["group"]["strategy"]["matrix"]["group"].take();
    let suites: String = groups
        .as_array()
        .unwrap()
        .iter()
        .map(|group| list(group.as_str().unwrap()))
        .collect();
    assert_eq!(suites, list(""));

    let binaries = std::fs::read_dir(tree::path("tests")).unwrap();
    for module in binaries
        .flat_map(|binary| binary.unwrap().path().join("long").read_dir())
        .flatten()
    {
        let name = module.unwrap().path().file_stem().unwrap().to_str().unwrap().replace('_', "-");
        assert!(name == "mod" || suites.lines().any(|suite| suite == name), "no group has the suite {name}");
    }
}
