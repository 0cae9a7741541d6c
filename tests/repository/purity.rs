//! Checks that pure modules use no crate that performs I/O. Clippy checks their use of `std`; see crates/clippy.toml.
//! Also checks that clippy keeps the code that observes members from hiding errors.

use std::{fs, process::Command};

use quorate_test::{source, tag, tree};

/// The attribute that declares a module and its submodules pure.
const PURE: &str =
    "#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]";

const IO_CRATES: &[&str] =
    &["axum", "etcd_client", "getrandom", "hyper", "rand", "reqwest", "rustix", "tokio", "tracing", "uuid"];

/// Only the pure modules of `quorate-kubernetes` may use these crates, because they build Kubernetes objects.
const KUBERNETES_CRATES: &[&str] = &["k8s_openapi", "kube"];

#[test]
fn pure_modules_use_no_crate_with_side_effects() {
    let files = ["crates", "src"].map(|dir| source::files(&tree::path(dir))).concat();
    let pure: Vec<_> = (files
        .iter()
        .filter(|file| fs::read_to_string(file).unwrap().contains("#![deny(clippy::disallowed_macros")))
    .map(|file| {
        if file.ends_with("mod.rs") || file.ends_with("lib.rs") {
            file.parent().unwrap().to_owned()
        } else {
            file.with_extension("")
        }
    })
    .collect();
    assert!(pure.contains(&tree::path("crates/quorate-plan/src")), "the planner is not among {pure:?}");

    // Clippy has another list of methods for the crates that observe members.
    let config = tree::read("crates/clippy.toml");
    let impure: Vec<Vec<_>> = config
        .split('"')
        .skip(1)
        .step_by(2)
        .map(|name| name.split("::").collect())
        .collect();
    let mut found = Vec::new();
    for file in files
        .iter()
        .filter(|file| pure.iter().any(|dir| file.with_extension("").starts_with(dir)))
    {
        let builds_objects = file.starts_with(tree::path("crates/quorate-kubernetes"));
        for path in source::paths(&fs::read_to_string(file).unwrap()) {
            let name = path[0].as_str();
            let is_impure = |known: &Vec<&str>| {
                path.len() > 1 && known.iter().rev().take(2).eq(path.iter().rev().take(2))
            };
            if impure.iter().any(is_impure)
                || IO_CRATES.contains(&name)
                || (KUBERNETES_CRATES.contains(&name) && !builds_objects)
            {
                found.push(format!("{}: {}", file.display(), path.join("::")));
            }
        }
    }
    assert!(found.is_empty(), "not pure:\n{}", found.join("\n"));
}

#[tag(programs)]
#[test]
fn clippy_rejects_side_effects_only_in_pure_modules() {
    let calls = [
        ("std::fs::read", "use std::fs::read as load; _ = load(\"a\");"),
        ("std::path::Path::exists", "_ = std::path::Path::new(\"a\").exists();"),
        ("std::net::TcpStream", "_ = std::net::TcpStream::connect(\"a\");"),
        ("std::time::Instant", "_ = std::time::Instant::now();"),
        ("std::env::var", "_ = std::env::var(\"A\");"),
        ("std::process::exit", "_ = || std::process::exit(1);"),
        ("std::println", "println!(\"a\");"),
    ];
    assert_rejected("crates/quorate-plan", PURE, &calls);
}

#[tag(programs)]
#[test]
fn clippy_rejects_hidden_errors_where_members_are_observed() {
    const CAREFUL: &str = "#![deny(clippy::disallowed_methods)]";
    let calls = [
        ("Path::exists", "_ = std::path::Path::new(\"a\").exists();"),
        ("Path::is_dir", "_ = std::path::Path::new(\"a\").is_dir();"),
        ("Path::is_file", "_ = std::path::Path::new(\"a\").is_file();"),
        ("Result::ok", "_ = std::fs::read(\"a\").ok();"),
        ("Result::is_ok_and", "_ = std::fs::read(\"a\").is_ok_and(|bytes| bytes.is_empty());"),
        ("Result::unwrap_or`", "_ = std::fs::exists(\"a\").unwrap_or(false);"),
        ("Result::unwrap_or_default", "_ = std::fs::read(\"a\").unwrap_or_default();"),
    ];
    for module in [
        "crates/quorate-standalone/src/local/mod.rs",
        "crates/quorate-standalone/src/supervisor/mod.rs",
        "crates/quorate-standalone/src/restorer/local.rs",
        "crates/quorate-member/src/data.rs",
        "src/cli/cluster_dir.rs",
        "src/cli/commands/down.rs",
    ] {
        assert!(tree::read(module).contains(CAREFUL), "{module}");
    }
    for package in ["", "crates/quorate-standalone", "crates/quorate-kubernetes", "crates/quorate-member"] {
        assert_rejected(package, CAREFUL, &calls);
    }
}

/// Asserts that the configuration of a package rejects these calls, but only in a module with the attribute.
fn assert_rejected(package: &str, attribute: &str, calls: &[(&str, &str)]) {
    let dir = tempfile::tempdir().unwrap();
    let clippy = |attribute: &str| {
        let body = Vec::from_iter(calls.iter().map(|(_, code)| *code)).join("\n");
        let file = dir.path().join("example.rs");
        fs::write(&file, format!("pub mod inner {{ {attribute} pub fn run() {{\n{body}\n}} }}")).unwrap();
        let mut command = Command::new("clippy-driver");
        command.args([
            "--edition=2024",
            "--crate-type=lib",
            "--emit=metadata",
            "-Aclippy::style",
            "--out-dir",
        ]);
        command
            .args([dir.path(), &file])
            .env("CLIPPY_CONF_DIR", tree::path(package))
            .output()
            .unwrap()
    };
    let (other, denied) = (clippy(""), clippy(attribute));
    assert!(other.status.success(), "{other:?}");
    let errors = String::from_utf8_lossy(&denied.stderr);
    for (name, _) in calls {
        let names = |line: &str| line.starts_with("error: use of a disallowed") && line.contains(name);
        assert!(errors.lines().any(names), "{name}: {errors}");
    }
}
