//! Tests of the library and both binaries, against real etcd where that matters.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests report failure by panicking"
)]

mod adoption;
mod backup;
mod bad_input;
mod chaos;
mod chart;
mod clients;
mod commands;
mod common;
mod crash;
mod directions;
mod divergence;
mod docs;
mod environment;
mod etcd_client;
mod etcd_impostor;
mod faults;
mod foreign_certificates;
mod formats;
mod gitops;
mod guard;
mod hosts;
mod interface;
mod isolation;
mod join;
mod keys;
mod leader_election;
mod maintenance;
mod monitoring;
mod observability;
mod old_kernel;
mod out_of_memory;
mod passwords;
mod purity;
mod registrator;
mod render;
mod repair;
mod report;
mod resize;
mod rolling;
mod scaling;
mod scenario;
mod suites;
mod systemd;
mod tls;
mod users;
mod v2;

/// Cargo and the compiler silently ignore a test file that no target or module declares.
#[test]
fn every_test_file_is_in_a_test_binary() {
    let (binaries, modules) = (include_str!("../Cargo.toml"), include_str!("main.rs"));
    for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests")).unwrap() {
        let path = entry.unwrap().path();
        let has_tests = path.extension().is_some_and(|kind| kind == "rs") || path.join("main.rs").exists();
        let name = path.file_stem().unwrap().to_str().unwrap();
        // A target needs an explicit path, or cargo fails without `tests/`, as in the Dockerfile.
        let named = binaries.contains(&format!("path = \"tests/{name}.rs\""))
            || binaries.contains(&format!("path = \"tests/{name}/main.rs\""))
            || modules.contains(&format!("mod {name};"));
        assert!(
            !has_tests || name == "main" || named,
            "tests/{name} is neither in Cargo.toml nor in tests/main.rs"
        );
    }
}
