//! Runs the tutorials that need only etcd.

use std::{path::Path, time::Duration};

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::binary,
    pages::{Page, ROOT},
    ports::free_port,
    shell::{self, Shell},
    tag,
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

/// The commands of the tutorial for local mode, each with what the page asks the reader to do around it.
const READER: [(&str, &str); 5] = [
    (
        "quorate up -f demo.yaml",
        "quorate up -f demo.yaml >first-terminal.log 2>&1 &
         until quorate status 2>/dev/null | grep '^Ready .*True' >/dev/null; do sleep 1; done
         grep 'the cluster is ready' first-terminal.log",
    ),
    ("quorate status\n", "NO_COLOR=1 script -qec 'quorate status' /dev/null\n"),
    (
        "etcdctl put greeting hello",
        r#"eval "$(grep -m1 -o 'export ETCDCTL_.*' first-terminal.log)"; etcdctl put greeting hello"#,
    ),
    (
        "rm -rf quorate/members/MEMBER/data",
        r#"member=$(quorate member list | awk -F', ' 'NR == 1 { print $3 }')
           test -d "quorate/members/$member/data"
           rm -rf "quorate/members/$member/data"
           until [[ $(quorate status) != *"$member"* && $(quorate status) = *AllMembersReady* ]]; do sleep 1; done"#,
    ),
    ("quorate down", "quorate down; wait $!"),
];

#[test]
fn the_local_mode_tutorial_runs() {
    let dir = tempfile::tempdir().unwrap();
    let mut shell = shell(dir.path(), &[]);
    shell.replacements = Vec::from(READER.map(|(shown, typed)| (shown.to_owned(), typed.to_owned())));
    shell.run(&Page::read("docs/getting-started/local.md"));
}

#[tag(soak)]
#[test]
fn the_manual_operation_tutorial_runs() {
    let dir = tempfile::tempdir().unwrap();
    let ports = ["12379", "12380", "22379", "22380", "32379", "32380", "42379", "42380"];
    shell(dir.path(), &ports).run(&Page::read("docs/concepts/manual-operation.md"));
}
