//! etcd's own validator of linearizability and watches, in local mode. See docs/development/test-suites.md.

use std::process::Command;

use quorate_test::{tag, tree, up::quorate_path};

#[tag(soak, alone)]
#[test]
fn every_operation_is_linearizable() {
    let mut check = Command::new(tree::path("scripts/check/robustness"));
    check.env("QUORATE_BINARY", quorate_path());

    assert!(check.status().unwrap().success());
}
