//! Commands that need no cluster, and those that miss one.

use std::process::Command;

use super::{ends, says};
use crate::common::{etcd::binary, up::command};

const COMMANDS: [&str; 14] = [
    "up",
    "status",
    "member",
    "scale",
    "replace",
    "restart",
    "rotate-certificates",
    "explain",
    "validate",
    "crds",
    "down",
    "completions",
    "man",
    "version",
];

fn text(arguments: &[&str]) -> String {
    let output = command(arguments, None);
    assert_eq!(ends(&output, 0), "");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn the_definitions_are_the_checked_in_ones() {
    let mut checked_in = Vec::new();
    for plural in ["etcdbackups", "etcdclusters", "etcdmembers", "etcdusers"] {
        let file = format!("{}/crds/quorate.dev_{plural}.yaml", env!("CARGO_MANIFEST_DIR"));
        checked_in.push(std::fs::read_to_string(file).unwrap());
        assert_eq!(Some(&text(&["crds", plural])), checked_in.last());
    }
    assert_eq!(text(&["crds"]), checked_in.join("---\n"));
    says(&ends(&command(&["crds", "pods"], None), 2), &["pods", "possible values", "etcdclusters"]);
}

#[test]
fn help_manual_and_completions_know_every_command() {
    let manual = text(&["man"]);
    let help = text(&["--help"]);
    says(&help, &["Exit codes:", "3  the manifest or the size is refused"]);
    says(&manual, &[".TH quorate", "quorate\\-up(1)"]);
    for shell in ["bash", "zsh", "fish"] {
        says(&text(&["completions", shell]), &COMMANDS);
    }
    for name in COMMANDS {
        says(&help, &[&format!("\n  {name} ")]);
        says(&manual, &[&format!("quorate-{name}(1)").replace('-', "\\-")]);
    }
    says(&ends(&command(&["completions", "tcl"], None), 2), &["tcl", "possible values", "bash"]);
}

#[test]
fn a_folder_without_a_cluster_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().join("nothing-here");
    let name = dir.display().to_string();
    for arguments in [
        &["status"][..],
        &["member", "list"],
        &["scale", "5"],
        &["replace", "demo-x"],
        &["restart", "demo-x"],
        &["rotate-certificates"],
        &["explain"],
        &["down"],
        &["up"],
    ] {
        // By the environment and by the flag.
        says(&ends(&command(arguments, Some(&dir)), 4), &[&name]);
        let flag = [arguments, &["--dir", &name]].concat();
        says(&ends(&command(&flag, None), 4), &[&name]);
        assert!(!dir.exists(), "{arguments:?} made the folder");
    }
}

#[test]
fn programs_can_be_named_in_the_environment() {
    let folder = tempfile::tempdir().unwrap();
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/demo.yaml");
    let etcd = binary(quorate::plan::version::Minor::V3_6).path;
    // Several are separated by colons; the last one shows that it was looked at.
    let programs = format!("{}:/bin/true", etcd.display());
    let output = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(["up", "-f", file])
        .env("QUORATE_DIR", folder.path().join("cluster"))
        .env("QUORATE_ETCD", programs)
        .output()
        .unwrap();
    says(&ends(&output, 1), &["/bin/true is not etcd"]);
}

#[test]
fn a_manifest_that_is_replaced_is_told() {
    let folder = tempfile::tempdir().unwrap();
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/demo.yaml");
    let text = std::fs::read_to_string(file).unwrap();
    let inside = folder.path().join("cluster.yaml");
    // It ends for want of an etcd, after it has looked at the manifest.
    let up = || ends(&command(&["up", "-f", file, "--etcd", "/bin/true"], Some(folder.path())), 1);
    for (there, told) in [(None, false), (Some(text.clone()), false), (Some(text.replace('3', "5")), true)] {
        if let Some(there) = there {
            std::fs::write(&inside, there).unwrap();
        }
        assert_eq!(up().contains("cluster.yaml said something else"), told);
        assert_eq!(std::fs::read_to_string(&inside).unwrap(), text);
    }
}

#[test]
fn a_size_replaces_one_that_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("cluster.yaml");
    let text = |size: &str| {
        format!(
            "apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata: {{name: demo, x: &n 4}}\nspec: {{size: {size}}}\n"
        )
    };
    let scale = || command(&["scale", "5"], Some(folder.path()));
    std::fs::write(&file, text("4")).unwrap();
    let output = scale();
    assert_eq!(ends(&output, 0), "");
    says(&String::from_utf8_lossy(&output.stdout), &["cluster demo: size 4 → 5"]);
    assert_eq!(std::fs::read_to_string(&file).unwrap(), text("5"));
    std::fs::write(&file, text("*n")).unwrap();
    says(&ends(&scale(), 3), &["cluster.yaml: spec.size cannot be changed", "edit the file by hand"]);
}
