//! Checks that pure modules use no crate that performs I/O. Clippy checks their use of `std`; see clippy.toml.

use std::{fs, process::Command};

use quorate_test::{source, tree};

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
    let pure: Vec<_> = (files.iter().filter(|file| fs::read_to_string(file).unwrap().contains(PURE)))
        .map(|file| match file.ends_with("mod.rs") || file.ends_with("lib.rs") {
            true => file.parent().unwrap().to_owned(),
            false => file.with_extension(""),
        })
        .collect();
    assert!(pure.contains(&tree::path("crates/quorate-plan/src")), "the planner is not among {pure:?}");

    let mut found = Vec::new();
    for file in files.iter().filter(|file| pure.iter().any(|dir| file.with_extension("").starts_with(dir))) {
        let builds_objects = file.starts_with(tree::path("crates/quorate-kubernetes"));
        for path in source::paths(&fs::read_to_string(file).unwrap()) {
            let name = path[0].as_str();
            if IO_CRATES.contains(&name) || (KUBERNETES_CRATES.contains(&name) && !builds_objects) {
                found.push(format!("{}: {}", file.display(), path.join("::")));
            }
        }
    }
    assert!(found.is_empty(), "not pure:\n{}", found.join("\n"));
}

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
    let dir = tempfile::tempdir().unwrap();
    let clippy = |attribute: &str| {
        let body = calls.map(|(_, code)| code).join("\n");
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
        command.args([dir.path(), &file]).env("CLIPPY_CONF_DIR", tree::path("")).output().unwrap()
    };
    let (other, pure) = (clippy(""), clippy(PURE));
    assert!(other.status.success(), "{other:?}");
    let errors = String::from_utf8_lossy(&pure.stderr);
    for (name, _) in calls {
        let names = |line: &str| line.starts_with("error: use of a disallowed") && line.contains(name);
        assert!(errors.lines().any(names), "{name}: {errors}");
    }
}
