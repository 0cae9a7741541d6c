//! Tests of the library and both binaries, against real etcd where that matters.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a panic is how a test says that it failed"
)]

mod adoption;
mod backup;
mod bad_input;
mod chaos;
mod chart;
mod commands;
mod common;
mod crash;
mod directions;
mod divergence;
mod docs;
mod etcd_client;
mod etcd_impostor;
mod faults;
mod formats;
mod guard;
mod hosts;
mod join;
mod leader_election;
mod maintenance;
mod observability;
mod public_paths;
mod purity;
mod registrator;
mod render;
mod repair;
mod resize;
mod rolling;
mod scaling;
mod tls;
mod users;

/// Cargo and the compiler say nothing of a file that nobody names.
#[test]
fn every_test_file_is_in_a_program() {
    let (programs, modules) = (include_str!("../Cargo.toml"), include_str!("main.rs"));
    for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests")).unwrap() {
        let path = entry.unwrap().path();
        let has_tests = path.extension().is_some_and(|kind| kind == "rs") || path.join("main.rs").exists();
        let name = path.file_stem().unwrap().to_str().unwrap();
        // By its path: where there are no tests, as in the Dockerfile, cargo takes a program without one for a mistake.
        let named = programs.contains(&format!("path = \"tests/{name}.rs\""))
            || programs.contains(&format!("path = \"tests/{name}/main.rs\""))
            || modules.contains(&format!("mod {name};"));
        assert!(
            !has_tests || name == "main" || named,
            "tests/{name} is neither in Cargo.toml nor in tests/main.rs"
        );
    }
}
