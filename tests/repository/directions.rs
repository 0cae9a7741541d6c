//! Checks that the modules within each crate have no cyclic dependencies. Cargo enforces this between crates.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use quorate_test::{source, tree};

/// The layers of `quorate-kubernetes`, from the top down. A module may use those of any lower layer.
const KUBERNETES: &[&[&str]] = &[
    &["admin"],
    &["controllers"],
    &["events", "leader_election", "platform"],
    &["resources"],
    &["certificates"],
    &["api_server"],
    &["cache", "render"],
    &["error", "labels"],
];

/// The layers of `quorate-standalone`. Local mode and the hosts share a layer, so neither may use the other.
const HOSTS: &[&[&str]] = &[
    &["restorer"],
    &["hosts", "local"],
    &["backups"],
    &["access"],
    &["error"],
    &["supervisor", "test_timers"],
];

/// Returns every crate-local path in the source of a module, from the root of the crate.
fn paths(source: &str, module: &[String]) -> Vec<Vec<String>> {
    let resolve = |path: Vec<String>| {
        let up = path.iter().take_while(|segment| *segment == "super").count();
        match path[0].as_str() {
            "crate" => Some(path[1..].to_vec()),
            "super" => Some([&module[..module.len().saturating_sub(up)], &path[up..]].concat()),
            _ => None,
        }
    };
    source::paths(source).into_iter().filter_map(resolve).collect()
}

/// Returns the dependencies between the modules in a directory, excluding tests.
fn dependencies(root: &Path, dir: &str) -> BTreeMap<String, BTreeSet<String>> {
    let base: Vec<_> = dir.split('/').filter(|part| !part.is_empty()).map(str::to_owned).collect();
    let mut found = BTreeMap::<_, BTreeSet<_>>::new();
    for file in source::files(&root.join(dir)) {
        let location = file.strip_prefix(root).unwrap().with_extension("");
        let mut module: Vec<_> = location.iter().map(|part| part.to_str().unwrap().to_owned()).collect();
        if module.iter().any(|part| ["tests", "bin"].contains(&part.as_str())) {
            continue;
        }
        module.retain(|part| part != "mod" && part != "lib");
        let Some(from) = module.get(base.len()).cloned() else {
            continue;
        };
        let source = fs::read_to_string(&file).unwrap();
        let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
        for path in paths(code, &module) {
            let to = path.strip_prefix(&base[..]).and_then(|rest| rest.first());
            if let Some(to) = to.filter(|to| **to != from) {
                found.entry(from.clone()).or_default().insert(to.clone());
            }
        }
    }
    found
}

fn assert_layered(root: &str, layers: &[&[&str]]) {
    let layer = |module: &str| {
        let layer = layers.iter().position(|layer| layer.contains(&module));
        layer.unwrap_or_else(|| panic!("add the module {module} to a layer in this file"))
    };

    let found = dependencies(&tree::path(root), "");
    assert!(!found.is_empty(), "{root} has no dependencies");
    for (from, used) in &found {
        for to in used {
            assert!(layer(from) < layer(to), "{from} must not use {to}");
        }
    }
}

#[test]
fn the_modules_of_kubernetes_use_only_those_below_them() {
    assert_layered("crates/quorate-kubernetes/src", KUBERNETES);
}

#[test]
fn local_mode_and_the_hosts_use_only_what_they_share() {
    assert_layered("crates/quorate-standalone/src", HOSTS);
}

#[test]
fn no_rule_depends_on_another() {
    assert_eq!(
        dependencies(&tree::path("crates/quorate-plan/src"), "rules"),
        BTreeMap::new(),
        "move code that several rules need into the module `changes`"
    );
}

#[test]
fn no_modules_depend_on_each_other_in_a_cycle() {
    let crates = fs::read_dir(tree::path("crates"))
        .unwrap()
        .map(|entry| entry.unwrap().path().join("src"))
        .filter(|dir| dir.is_dir());
    let mut cycles = BTreeMap::new();
    for root in crates.chain([tree::path("src")]) {
        let files = source::files(&root);
        let dirs: BTreeSet<_> = files
            .iter()
            .filter_map(|file| file.parent()?.strip_prefix(&root).ok()?.to_str())
            .collect();
        for dir in dirs {
            let mut left = dependencies(&root, dir);
            // A module that uses none of the remaining modules is in no cycle.
            while let Some(free) = left.iter().find(|(_, to)| !to.iter().any(|item| left.contains_key(item)))
            {
                let free = free.0.clone();
                left.remove(&free);
            }
            cycles.extend((!left.is_empty()).then_some((root.join(dir), left)));
        }
    }
    assert!(cycles.is_empty(), "there are cycles among {cycles:?}");
}

#[test]
fn the_registrator_package_builds_without_kube() {
    let arguments = ["tree", "--locked", "--package=quorate-registrator", "--edges=normal", "--prefix=none"];
    let packages = tree::output_text(&tree::run(Path::new(env!("CARGO")), &arguments)).unwrap();
    let depends_on = |name: &str| packages.lines().any(|line| line.starts_with(name));
    assert!(depends_on("etcd-client ") && !depends_on("kube") && !depends_on("k8s-openapi "), "{packages}");
}

/// In the tests, kube enables TLS 1.2 for every crate. The registrator's image is built without kube.
#[test]
fn the_registrator_package_supports_tls_1_2() {
    let arguments =
        ["tree", "--locked", "--package=quorate-registrator", "--prefix=none", "--format={p} {f}"];
    let packages = tree::output_text(&tree::run(Path::new(env!("CARGO")), &arguments)).unwrap();

    let rustls = packages.lines().find(|line| line.starts_with("rustls ")).unwrap();
    assert!(rustls.contains("tls12"), "{rustls}");
}

/// Both binaries are in one package, so that one `cargo install` installs them. Cargo therefore compiles kube for
/// either, but must not link it into the registrator.
#[test]
fn the_registrator_binary_contains_no_kube() {
    let grep_kube = |binary: &str| {
        let arguments = ["--quiet", "--fixed-strings", "-e", "kube_client", "-e", "k8s_openapi", binary];
        tree::run(Path::new("grep"), &arguments).status.code()
    };
    assert_eq!(grep_kube(env!("CARGO_BIN_EXE_quorate")), Some(0));
    assert_eq!(grep_kube(env!("CARGO_BIN_EXE_quorate-registrator")), Some(1));
}

#[test]
fn every_path_syntax_is_recognized() {
    let module = ["kubernetes", "cache", "watch"].map(str::to_owned);
    let seen = |source: &str| paths(source, &module).iter().map(|path| path.join("::")).collect::<Vec<_>>();
    assert_eq!(seen("use crate::{api::X, plan::{self, World}};"), ["api::X", "plan::self", "plan::World"]);
    assert_eq!(seen("use super::{store::*};"), ["kubernetes::cache::store::*"]);
    assert_eq!(seen("fn f() { super::super::labels::NAME }"), ["kubernetes::labels::NAME"]);
    assert_eq!(seen("fn f(a: crate::b::C) { m!(x, crate::d::e::<u8>()) }"), ["b::C", "d::e"]);
    assert_eq!(seen("// crate::engine\nlet x = \"crate::engine\";"), [""; 0]);
}
