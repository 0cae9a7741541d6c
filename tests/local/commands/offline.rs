//! Commands that need no cluster, and commands that do not find their cluster.

use std::process::Command;

use quorate_test::{
    etcd::binary,
    output::{assert_contains_all, assert_exit_code},
    up::command,
};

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
    assert_eq!(assert_exit_code(&output, 0), "");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn printed_crds_match_the_checked_in_files() {
    let mut checked_in = Vec::new();
    for plural in ["etcdbackups", "etcdclusters", "etcdmembers", "etcdusers"] {
        let file = format!("{}/crds/quorate.dev_{plural}.yaml", env!("CARGO_MANIFEST_DIR"));
        checked_in.push(std::fs::read_to_string(file).unwrap());
        assert_eq!(Some(&text(&["crds", plural])), checked_in.last());
    }
    assert_eq!(text(&["crds"]), checked_in.join("---\n"));
    assert_contains_all(
        &assert_exit_code(&command(&["crds", "pods"], None), 2),
        &["pods", "possible values", "etcdclusters"],
    );
}

#[test]
fn help_manual_and_completions_know_every_command() {
    let manual = text(&["man"]);
    let help = text(&["--help"]);
    assert_contains_all(&help, &["Exit codes:", "3  refused: invalid manifest or size"]);
    assert_contains_all(&manual, &[".TH quorate", "quorate\\-up(1)"]);
    for shell in ["bash", "zsh", "fish"] {
        assert_contains_all(&text(&["completions", shell]), &COMMANDS);
    }
    for name in COMMANDS {
        assert_contains_all(&help, &[&format!("\n  {name} ")]);
        assert_contains_all(&manual, &[&format!("quorate-{name}(1)").replace('-', "\\-")]);
    }
    assert_contains_all(
        &assert_exit_code(&command(&["completions", "tcl"], None), 2),
        &["tcl", "possible values", "bash"],
    );
}

#[test]
fn a_directory_without_a_cluster_is_reported() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("nothing-here");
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
        // Select the directory with QUORATE_DIR, then with --dir.
        assert_contains_all(&assert_exit_code(&command(arguments, Some(&dir)), 4), &[&name]);
        let flag = [arguments, &["--dir", &name]].concat();
        assert_contains_all(&assert_exit_code(&command(&flag, None), 4), &[&name]);
        assert!(!dir.exists(), "{arguments:?} created the directory");
    }
}

#[test]
fn a_command_without_its_cluster_mentions_the_namespace_flag() {
    let dir = tempfile::tempdir().unwrap();
    for line in
        ["status", "restart --all", "replace demo-x --wait", "backup list", "diff --from 5", "restore"]
    {
        let error = assert_exit_code(&command(&Vec::from_iter(line.split(' ')), Some(dir.path())), 4);
        assert!(error.contains("with -n") && !error.contains("quorate up"), "{line}: {error}");
    }
}

#[test]
fn the_placeholder_for_a_key_is_refused_and_the_sample_key_causes_a_warning() {
    const SAMPLE: &str = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("cluster.yaml");
    let example = quorate_test::tree::read("examples/kubernetes/production.yaml");
    let cluster = example.split("---\n").nth(1).unwrap();
    for (key, code, expected) in [("PUBLIC_KEY", 3, "is invalid"), (SAMPLE, 0, "sample key")] {
        std::fs::write(&file, cluster.replace("PUBLIC_KEY", key)).unwrap();
        let output = command(&["validate", "-f", file.to_str().unwrap()], None);
        assert_contains_all(&assert_exit_code(&output, code), &[expected, "age-keygen -o"]);
    }
    // The status shows these warnings.
    let manifest = quorate_api::manifest::read(&cluster.replace("PUBLIC_KEY", SAMPLE)).unwrap();
    let desired = quorate_api::validate::check(&manifest.name, &manifest.spec).unwrap();
    assert_contains_all(
        &String::from_iter(desired.messages(quorate_plan::ProblemKind::Warning)),
        &["sample key"],
    );
}

#[test]
fn etcd_binaries_can_be_set_in_the_environment() {
    let dir = tempfile::tempdir().unwrap();
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/demo.yaml");
    let etcd = binary(quorate_plan::version::Minor::V3_6).path;
    // Paths are separated by colons. The error for the last path shows that all were checked.
    let binaries = format!("{}:/bin/true", etcd.display());
    let output = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(["up", "-f", file])
        .env("QUORATE_DIR", dir.path().join("cluster"))
        .env("QUORATE_ETCD", binaries)
        .output()
        .unwrap();
    assert_contains_all(&assert_exit_code(&output, 1), &["/bin/true is not etcd"]);
}

#[test]
fn overwriting_a_different_manifest_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/demo.yaml");
    let text = std::fs::read_to_string(file).unwrap();
    let inside = dir.path().join("cluster.yaml");
    // `up` copies the manifest and then fails, because it has no etcd binary.
    let up = || assert_exit_code(&command(&["up", "-f", file, "--etcd", "/bin/true"], Some(dir.path())), 1);
    for (present, reported) in
        [(None, false), (Some(text.clone()), false), (Some(text.replace('3', "5")), true)]
    {
        if let Some(there) = present {
            std::fs::write(&inside, there).unwrap();
        }
        assert_eq!(up().contains("cluster.yaml with the manifest from -f, which differs"), reported);
        assert_eq!(std::fs::read_to_string(&inside).unwrap(), text);
    }
}

#[test]
fn scale_replaces_an_invalid_size() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("cluster.yaml");
    let text = |size: &str| {
        format!(
            "apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata: {{name: demo, x: &n 4}}\nspec: {{size: {size}}}\n"
        )
    };
    let scale = || command(&["scale", "5"], Some(dir.path()));
    std::fs::write(&file, text("4")).unwrap();
    let output = scale();
    assert_eq!(assert_exit_code(&output, 0), "");
    assert_contains_all(&String::from_utf8_lossy(&output.stdout), &["cluster demo: size 4 → 5"]);
    assert_eq!(std::fs::read_to_string(&file).unwrap(), text("5"));
    std::fs::write(&file, text("*n")).unwrap();
    assert_contains_all(
        &assert_exit_code(&scale(), 3),
        &["cluster.yaml: cannot update spec.size", "edit the file manually"],
    );
}

#[test]
fn a_dry_run_in_local_mode_creates_nothing() {
    let parent = tempfile::tempdir().unwrap();
    let (dir, manifest) = (parent.path().join("demo"), quorate_test::tree::path("examples/demo.yaml"));
    let output = command(&["up", "-f", manifest.to_str().unwrap(), "--dry-run"], Some(&dir));
    assert_eq!(assert_exit_code(&output, 0), "");
    assert_contains_all(
        &String::from_utf8_lossy(&output.stdout),
        &["creating cluster demo", "nothing was changed"],
    );
    assert!(!dir.exists());
}

/// Exit code 4, for the missing cluster or store, shows that the command line was accepted.
#[test]
fn every_spelling_of_the_common_flags_is_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let run = |line: &str| {
        let line = line.replace("STORE", dir.path().join("store").to_str().unwrap());
        command(&Vec::from_iter(line.split(' ')), Some(&dir.path().join("cluster")))
    };
    for line in [
        "backup --to STORE",
        "backup --store STORE --wait --timeout 5m -o json",
        "backup list --from STORE",
        "backup list --store STORE -o json",
        "backup verify --from STORE",
        "backup verify --store STORE --timeout 5m --output json",
        "restore --from STORE",
        "restore --store STORE --wait --timeout 1h30m",
        "recover --wait --timeout 300",
        "diff --from 1 --to 2 --store STORE",
        "usage --sample 30",
        "usage --sample 5m",
        "member list --output json",
        "scale 5 --wait --timeout 300",
        "scale 5 --wait --timeout 5m",
        "rotate-certificates --wait --timeout 5m",
        "up --wait --timeout 5m",
        "host list -o json",
        "host drain a --wait --timeout 5m",
        "host rotate-password --wait --timeout 5m",
    ] {
        assert_eq!(run(line).status.code(), Some(4), "{line}: {:?}", run(line));
    }
    for (line, expected) in [
        ("scale 5 --timeout 5x", "such as 90s, 5m"),
        ("usage --sample 2h", "at most 1h"),
        ("backup --to STORE --store STORE", "cannot be used multiple times"),
        // Someone who means five months must not lose every backup that is older than five minutes.
        ("backup --keep 5m", "hours, days or weeks"),
        ("restore --prefix /a --at 1 --timeout 5m", "cannot be used with"),
    ] {
        assert_contains_all(&assert_exit_code(&run(line), 2), &[expected]);
    }
}

#[test]
fn validate_reports_as_json() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("cluster.yaml");
    for (size, code) in [(3, 0), (4, 3)] {
        let head = "apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata: {name: demo}";
        std::fs::write(&file, format!("{head}\nspec: {{size: {size}}}\n")).unwrap();
        let output = command(&["validate", "-f", file.to_str().unwrap(), "-o", "json"], None);
        assert_exit_code(&output, code);
        let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(report["valid"], code == 0, "{report}");
        assert_eq!(report["errors"].to_string().contains("spec.size"), code != 0, "{report}");
    }
}
