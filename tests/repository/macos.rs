//! What Linux can check of the command for macOS. The workflow `check` builds and runs it on macOS.

use std::{env, process::Command};

use quorate_plan::version::Minor;
use quorate_test::{etcd, tag, tree};

#[tag(soak)]
#[test]
fn the_binaries_compile_for_macos() {
    tree::output_text(&tree::run(&tree::path("scripts/build/macos"), &["check"])).unwrap();
}

#[tag(soak)]
#[test]
fn the_smoke_test_passes_on_linux() {
    let etcd = etcd::binary(Minor::V3_6).path;
    let path = format!("{}:{}", etcd.parent().unwrap().display(), env::var("PATH").unwrap());
    let mut smoke = Command::new(tree::path("scripts/build/macos"));
    smoke.args(["smoke", env!("CARGO_BIN_EXE_quorate")]).env("PATH", path);
    assert_eq!(tree::output_text(&smoke.output().unwrap()).unwrap(), "the smoke test passed\n");
}
