//! The steps of GitHub's workflows. Programs that would publish something or change this machine are stubs.

use std::fs;

use quorate_test::{tag, tree};
use quorate_util::yaml;
use serde_json::Value;

use crate::checkout::Checkout;

/// The files that run the steps. Each call has a line of its own.
const CALLERS: [&str; 4] = [
    "scripts/release/rehearse",
    "tests/repository/images.rs",
    "tests/repository/quick_start.rs",
    "tests/repository/workflows.rs",
];

/// Returns the words of a command, with `*` for each argument that contains a variable.
fn words(command: &str) -> Vec<String> {
    let command = command
        .trim_end_matches(" >/dev/null")
        .replace("$scripts/", "scripts/")
        .replace('"', "");
    command
        .split_whitespace()
        .map(|word| if word.contains('$') { "*" } else { word }.to_owned())
        .collect()
}

/// Returns the commands of all `run:` steps in a part of a workflow.
fn commands(value: &Value) -> Vec<&str> {
    match value {
        Value::Array(items) => items.iter().flat_map(commands).collect(),
        Value::Object(fields) => fields.values().flat_map(commands).chain(value["run"].as_str()).collect(),
        _ => Vec::new(),
    }
}

#[test]
fn a_test_or_the_rehearsal_runs_every_step_for_linux() {
    let calls: Vec<_> = CALLERS.map(tree::read).concat().lines().map(words).collect();
    let list = |dir: &str| fs::read_dir(tree::path(dir)).unwrap().map(|entry| entry.unwrap().path());
    let actions = list(".github/actions").map(|dir| (dir.join("action.yaml"), "\nruns:\n"));
    let mut untested = Vec::new();
    for (file, key) in list(".github/workflows").map(|file| (file, "\njobs:\n")).chain(actions) {
        let text = fs::read_to_string(file).unwrap();
        let jobs: Value = yaml::from_str(text.split_once(key).unwrap().1).unwrap();
        for command in commands(&jobs) {
            if !(command.starts_with("scripts/") && calls.contains(&words(command))) {
                untested.push(command.to_owned());
            }
        }
    }
    assert_eq!(untested, ["scripts/build/macos build target/build/${{ matrix.arch }}/assets"]);
}

#[tag(programs)]
#[test]
fn a_runner_gets_the_oldest_rust_and_trusts_the_checkout() {
    let checkout = Checkout::new(&["scripts/ci/run-step"]);
    checkout.stub("rustup", r#"echo "$*""#);
    let output = checkout.run(
        r#"
        scripts/ci/run-step rust
        scripts/ci/run-step trust
        test "$(git config --global safe.directory)" = "$PWD""#,
    );
    assert!(output.ends_with(concat!(", default ", env!("CARGO_PKG_RUST_VERSION"))), "{output}");
}

#[test]
fn an_advisory_fails_its_workflow() {
    let checkout = Checkout::new(&["scripts/ci/run-step"]);
    checkout.stub("cargo-deny", r#"echo "$*"; exit 1"#);
    checkout.write("scripts/install-tool", r#"echo "$1""#);
    let output = checkout.run(
        r#"set +e
        scripts/ci/run-step advisories
        echo "exit $?""#,
    );
    assert_eq!(output, "--locked --workspace check advisories, exit 1");
}

#[test]
fn ci_returns_all_files_but_system_images_even_after_a_failure() {
    let checkout = Checkout::new(&["scripts/ci/run-step"]);
    checkout.stub("sudo", r#"[ "$1" != --preserve-env ] || shift; "$@""#);
    checkout.stub("chown", r#"printf '%s\n' "$@" | grep -o 'quorate/.*/file$'"#);
    checkout.stub("run", r#"echo "$#:$*"; exit $#"#);
    let output = checkout.run(
        r#"ln -s ~/bin .ci
        mkdir -p ~/.cargo ~/.cache/quorate/{target,debian,vm-node}
        touch ~/.cache/quorate/{target,debian,vm-node}/file
        set +e
        for SUITE in '' nodes; do
          scripts/ci/run-step ci "$SUITE"
          echo "exit $?"
        done"#,
    );
    assert_eq!(output, "0:, quorate/target/file, exit 0, 2:all nodes, quorate/target/file, exit 2");
}

#[test]
fn what_was_pushed_is_signed_and_announced() {
    let checkout = Checkout::new(&["scripts/release/run-step", "scripts/release/print-version"]);
    for program in ["cosign", "gh"] {
        checkout.stub(program, r#"echo "$*""#);
    }
    let output = checkout.run(
        r#"echo 'version = "1.0.0"' >Cargo.toml
        export RELEASE_DIR=out
        install -D /dev/null out/assets/SHA256SUMS
        printf '%s\n' r/quorate:1.0.0-arm64@a r/quorate:1.0.0@b r/charts/quorate:1.0.0@c >out/pushed
        scripts/release/run-step sign
        scripts/release/run-step announce
        "#,
    );
    let expected = [
        "sign --yes r/quorate@a",
        "attest --yes --type cyclonedx --predicate out/assets/quorate-arm64.cdx.json r/quorate@a",
        "sign --yes r/quorate@b",
        "sign --yes r/charts/quorate@c",
        "release create v1.0.0 --verify-tag --title Quorate 1.0.0 --notes-file out/notes.md out/assets/SHA256SUMS",
    ];
    assert_eq!(output, expected.join(", "));
}

#[tag(programs)]
#[test]
fn etcd_is_installed_from_the_release_archive_of_each_runner() {
    for (os, cpu, platform) in [
        ("Darwin", "x86_64", "darwin-amd64"),
        ("Darwin", "arm64", "darwin-arm64"),
        ("Linux", "x86_64", "linux-amd64"),
        ("Linux", "aarch64", "linux-arm64"),
    ] {
        let checkout = Checkout::new(&["scripts/etcd"]);
        checkout.stub("uname", &format!("case $1 in -s) echo {os} ;; -m) echo {cpu} ;; esac"));
        checkout.stub("go", "exit 1");
        checkout.stub("placeholder", "echo 'etcd Version: 9.9.9'");
        let pack = if os == "Darwin" {
            "python3 -m zipfile -c $dir.zip"
        } else {
            "tar -czf $dir.tar.gz"
        };
        let installed = checkout.run(&format!(
            "dir=etcd-v9.9.9-{platform}
            for name in etcd etcdctl etcdutl; do install -D ~/bin/placeholder v9.9.9/$dir/$name; done
            (cd v9.9.9; {pack} $dir; sha256sum $dir.* >SHA256SUMS)
            ETCD_DOWNLOAD_URL=file://$PWD scripts/etcd 9.9.9 >/dev/null
            ls ~/.cache/quorate/bin/etcd-9.9.9"
        ));
        assert_eq!(installed, "etcd, etcdctl, etcdutl", "{platform}");
    }
}
