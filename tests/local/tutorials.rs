//! Runs the tutorials that need only etcd.

use std::{path::Path, time::Duration};

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::binary,
    pages::{Page, ROOT},
    ports::free_port,
    shell::{self, Shell},
};

/// Returns a shell with quorate and etcd in `PATH`, which replaces each of `ports` with a free port.
fn shell(dir: &Path, ports: &[&str]) -> Shell {
    let etcd = binary(Minor::V3_6).path;
    let sibling = |name: &str| etcd.with_file_name(name);
    let (etcdctl, etcdutl) = (sibling("etcdctl"), sibling("etcdutl"));
    let binaries = shell::link_binaries(
        dir,
        &[
            ("quorate", Path::new(env!("CARGO_BIN_EXE_quorate"))),
            ("etcd", &etcd),
            ("etcdctl", &etcdctl),
            ("etcdutl", &etcdutl),
        ],
    );
    std::os::unix::fs::symlink(Path::new(ROOT).join("examples"), dir.join("examples")).unwrap();
    Shell {
        dir: dir.to_owned(),
        path_dirs: vec![binaries],
        replacements: ports.iter().map(|port| ((*port).to_owned(), free_port().to_string())).collect(),
        limit: Duration::from_secs(240),
        variables: vec![],
    }
}

#[test]
fn the_local_mode_tutorial_runs() {
    let dir = tempfile::tempdir().unwrap();
    shell(dir.path(), &[]).run(&Page::read("docs/getting-started/local.md"));
}

#[test]
fn the_manual_operation_tutorial_runs() {
    let dir = tempfile::tempdir().unwrap();
    let ports = ["12379", "12380", "22379", "22380", "32379", "32380", "42379", "42380"];
    shell(dir.path(), &ports).run(&Page::read("docs/concepts/manual-operation.md"));
}
