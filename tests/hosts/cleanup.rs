//! What an interrupted `make test` does with test hosts.

use std::path::Path;

use quorate_test::{
    hosts::{Hosts, succeeded},
    tree,
};

#[test]
fn only_the_hosts_of_the_interrupted_run_are_deleted() {
    let dir = tempfile::Builder::new().prefix("run.").rand_bytes(10).tempdir().unwrap();
    let run = dir.path().to_str().unwrap();
    let interrupted =
        Hosts::create("scripts/testbed/manage-hosts", &[("QUORATE_TEST_RUN", run)], 140..200, 1);
    let other = Hosts::bare(1);
    let state = Path::new("/run/quorate-hosts").join(interrupted.address(1).trim_end_matches(".201"));
    let init = std::fs::read_to_string(state.join("1/init")).unwrap();

    succeeded(tree::run(&tree::path("scripts/testbed/clean-up"), &[run]));

    assert!(!state.exists());
    assert!(!Path::new(&format!("/proc/{}/exe", init.trim())).exists());
    assert_eq!(other.sh(1, "hostname"), "host1");
}
