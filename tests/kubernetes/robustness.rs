//! etcd's own validator during a drain, a move and the failure of a node. See docs/development/test-suites.md.

use std::process::Command;

use quorate_test::{tag, tree, up::quorate_path};

#[tag(soak, nodes)]
#[test]
fn drains_and_node_failures_are_linearizable() {
    let mut check = Command::new(tree::path("scripts/check/robustness"));
    check.arg("kubernetes").env("QUORATE_BINARY", quorate_path());

    assert!(check.status().unwrap().success());
}
