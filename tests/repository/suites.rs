//! Tests of `scripts/suites`, which assigns tests to suites and selects the long suites for CI.

use quorate_test::tree;

use crate::checkout::Checkout;

const TABLE: &str = "
[suite hosts]
minutes 10
paths agent/ shared/
[suite versions]
minutes 4
paths etcd/ shared/
[suite mixed-versions]
minutes 2
commits 0123456
paths formats/
[repeat disk]
minutes 3
paths shared/
tests local::tls::renew
[needs root]
tests hosts::
";

impl Checkout {
    fn plan(&self, minutes: u32, paths: &str) -> String {
        self.run(&format!("printf '%s\\n' {paths} | scripts/suites plan {minutes}"))
    }
}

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
    let tests = |suite| checkout.run(&format!("{all} {suite} default"));
    assert_eq!(tests("main"), "quorate::v3_5, hosts::first root, local::first, local::tls::renew::v3_6");
    assert_eq!(tests("e2e"), "kubernetes::v3_7");
    assert_eq!(tests("hosts"), "hosts::long::hosts::v3_5 root");
    assert_eq!(tests("mixed-versions"), "kubernetes::long::mixed_versions::old");
    assert_eq!(tests("versions"), "local::tls::renew::v3_5");
    assert_eq!(tests("disk"), "local::tls::renew::v3_5, local::tls::renew::v3_6");

    let error = |local| checkout.sh(&format!("cd a; {} main default", list(local))).unwrap_err();
    assert_eq!(error("tls::renewal"), "tests/suites.txt: no test matches local::tls::renew\n");
    assert_eq!(
        error("tls::renew long::new::a"),
        "tests/suites.txt: no [suite new] for local::long::new::a\n"
    );
}

#[test]
fn a_suite_runs_in_the_targets_that_have_its_module_or_a_repeated_test() {
    let checkout = Checkout::new(TABLE, &["suites"]);
    checkout.run(
        "mkdir -p tests/{formats/long/{hosts,mixed_versions},hosts/long/hosts,kubernetes/long}
         touch tests/kubernetes/long/mixed_versions.rs",
    );
    let targets = |suite| checkout.run(&format!("scripts/suites targets {suite}"));
    assert_eq!(["main", "hosts", "versions", "disk"].map(targets), ["default"; 4]);
    assert_eq!(["e2e", "mixed-versions"].map(targets), ["kubernetes", "default, kubernetes"]);
}

#[test]
fn the_most_relevant_suites_run_within_the_budget() {
    let checkout = Checkout::new(TABLE, &["suites"]);
    assert_eq!(checkout.plan(0, "README.md"), "");
    assert_eq!(checkout.plan(0, "tests/hosts/long/hosts/power.rs"), "run hosts");
    assert_eq!(checkout.plan(0, "tests/local/tls/mod.rs"), "run disk");
    assert_eq!(checkout.plan(0, "shared/a"), "run disk, run versions, run hosts");
    assert_eq!(checkout.plan(0, "shared/a agent/a agent/b etcd/a"), "run hosts, run versions, run disk");
    assert_eq!(
        checkout.plan(22, "shared/a agent/a agent/b etcd/a"),
        "run hosts, omit versions takes about 4 minutes, run disk"
    );
    // Only the first suite may exceed the budget, and none may exceed the ceiling.
    assert_eq!(checkout.plan(60, "agent/a agent/b etcd/a"), "run hosts, omit versions takes about 4 minutes");
    assert_eq!(
        checkout.plan(61, "agent/a agent/b etcd/a"),
        "omit hosts takes about 10 minutes, run versions"
    );
    assert_eq!(
        checkout.plan(0, "tests/kubernetes/long/mixed_versions.rs"),
        "omit mixed-versions this clone lacks the commit 0123456"
    );
}

#[test]
fn changes_count_from_the_previous_landing_or_else_from_recent_commits() {
    let checkout = Checkout::new(TABLE, &["suites"]);
    let changed = |before: &str| checkout.run(&format!("{before}; scripts/suites changed | sort -V"));
    let count = |before: &str| changed(before).split(", ").count();
    assert_eq!(changed(":"), "scripts/suites, tests/suites.txt", "without git, every file counts");

    checkout.run(
        "git config --global user.name Test; git config --global user.email test@example.com
         git init --initial-branch=main
         for n in {1..25}; do echo $n >$n; git add .; git commit --message=$n; done
         git clone . ../full; for n in 1 3; do git clone --depth=$n file://$PWD ../depth-$n; done",
    );
    assert_eq!(count("cd ../full"), 20);
    assert_eq!(changed("cd ../depth-3"), "24, 25");
    assert_eq!(count("cd ../depth-1"), 27);
    assert_eq!(changed("export SINCE=HEAD~1"), "25");
    assert!(checkout.sh("SINCE=unknown a/scripts/suites changed").is_err());

    checkout.run("git checkout HEAD~3; scripts/suites landed; git checkout main");
    assert_eq!(changed("cd ../full"), "23, 24, 25");
    assert_eq!(changed("cd ../depth-3"), "24, 25", "this clone lacks the previous landing");
    assert_eq!(changed("cd ../full; git mv 1 moved; git commit --quiet --message=moved"), "1, moved");
}

#[test]
fn every_source_file_selects_a_suite_and_every_suite_can_be_selected() {
    let table = tree::read("tests/suites.txt");
    let checkout = Checkout::new(&table, &["suites"]);
    let root = tree::path("");
    let files =
        checkout.run(&format!("cd '{}'; find * -path target -prune -o -type f -print", root.display()));
    let values =
        |key| table.lines().filter_map(move |line| line.strip_prefix(key)).flat_map(str::split_whitespace);
    for prefix in values("paths ") {
        assert!(files.split(", ").any(|file| file.starts_with(prefix)), "no file starts with {prefix}");
    }
    for file in
        files.split(", ").filter(|file| file.starts_with("crates/quorate-") || file.starts_with("src/"))
    {
        assert!(values("paths ").any(|prefix| file.starts_with(prefix)), "no suite lists {file}");
    }

    let suites = checkout.run("scripts/suites list").split(", ").count();
    assert_eq!(values("minutes ").count(), suites, "every long suite needs `minutes`");
    // A change to every file, after 27 minutes of other stages.
    let plan = checkout.plan(27, &values("paths ").collect::<Vec<_>>().join(" "));
    assert_eq!(plan.split(", ").count(), suites, "{plan}");
    assert!(plan.contains("run ") && plan.contains("takes about"), "{plan}");
}
