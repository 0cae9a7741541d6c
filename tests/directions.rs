//! Checks that the modules within each crate have no cyclic dependencies. Cargo enforces this between crates.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use crate::{
    common::tree,
    purity::{sources, words},
};

/// The modules of `quorate-kubernetes`, from the top down, and the modules that each may use.
const KUBERNETES: &[(&str, &[&str])] = &[
    (
        "controllers",
        &["api_server", "cache", "certificates", "error", "events", "labels", "platform", "render"],
    ),
    ("platform", &["api_server", "cache", "certificates", "error", "labels", "render", "resources"]),
    ("resources", &["api_server", "cache", "certificates", "error", "labels", "render"]),
    ("certificates", &["api_server", "cache", "error", "labels", "render"]),
    ("api_server", &["cache", "error", "labels", "render"]),
    ("cache", &["labels"]),
    ("render", &["error", "labels"]),
];

/// Returns the segments of every crate-local path in a source file. A braced `use` yields one path per item.
fn paths(source: &str, module: &[String]) -> Vec<Vec<String>> {
    let words: Vec<_> = words(source).into_iter().map(|(_, word)| word).filter(|word| word != ":").collect();
    let mut found = Vec::new();
    for (index, word) in words.iter().enumerate() {
        let inside = index > 0 && words[index - 1] == "super";
        let from = match word.as_str() {
            "crate" => Vec::new(),
            "super" if !inside => module[..module.len().saturating_sub(1)].to_vec(),
            _ => continue,
        };
        expand(&words[index + 1..], from, &mut found);
    }
    found
}

/// Adds the paths that continue `path`, and returns the number of tokens consumed.
fn expand(words: &[String], mut path: Vec<String>, found: &mut Vec<Vec<String>>) -> usize {
    let mut at = 0;
    while let Some(word) = words.get(at) {
        match word.as_str() {
            "super" => _ = path.pop(),
            "{" => {
                at += 1;
                while words.get(at).is_some_and(|word| word != "}") {
                    at += expand(&words[at..], path.clone(), found);
                    at += usize::from(words.get(at).is_some_and(|word| word == ","));
                }
                return at + 1;
            }
            "*" => path.push("*".to_owned()),
            name if name.chars().all(|c| c.is_alphanumeric() || c == '_') => path.push(name.to_owned()),
            _ => break,
        }
        at += 1;
    }
    found.push(path);
    at
}

/// Returns the dependencies between the modules in a directory, excluding tests.
fn dependencies(root: &Path, folder: &str) -> BTreeMap<String, BTreeSet<String>> {
    let base: Vec<_> = folder.split('/').filter(|part| !part.is_empty()).map(str::to_owned).collect();
    let mut files = Vec::new();
    sources(&root.join(folder), &mut files);
    let mut found = BTreeMap::<_, BTreeSet<_>>::new();
    for file in files {
        let place = file.strip_prefix(root).unwrap().with_extension("");
        let mut module: Vec<_> = place.iter().map(|part| part.to_str().unwrap().to_owned()).collect();
        if module.iter().any(|part| ["tests", "bin", "deprecated"].contains(&part.as_str())) {
            continue;
        }
        module.retain(|part| part != "mod" && part != "lib");
        let Some(from) = module.get(base.len()).cloned() else { continue };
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

#[test]
fn the_modules_of_kubernetes_use_only_those_below_them() {
    let allowed = KUBERNETES
        .iter()
        .map(|(from, to)| (from.to_string(), to.iter().map(ToString::to_string).collect::<BTreeSet<_>>()));
    let found = dependencies(&tree::path("crates/quorate-kubernetes/src"), "");
    assert_eq!(found, allowed.collect(), "the imports differ from the table in this file");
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
    let crates = fs::read_dir(tree::path("crates")).unwrap().map(|entry| entry.unwrap().path().join("src"));
    let mut cycles = BTreeMap::new();
    for root in crates.chain([tree::path("src")]) {
        let mut files = Vec::new();
        sources(&root, &mut files);
        let folders: BTreeSet<_> =
            files.iter().filter_map(|file| file.parent()?.strip_prefix(&root).ok()?.to_str()).collect();
        for folder in folders {
            let mut left = dependencies(&root, folder);
            // A module that uses none of the remaining modules is in no cycle.
            while let Some(free) = left.iter().find(|(_, to)| !to.iter().any(|one| left.contains_key(one))) {
                let free = free.0.clone();
                left.remove(&free);
            }
            cycles.extend((!left.is_empty()).then_some((root.join(folder), left)));
        }
    }
    assert!(cycles.is_empty(), "there are cycles among {cycles:?}");
}

#[test]
fn the_registrator_builds_without_kube() {
    let arguments = ["tree", "--locked", "--package=quorate-registrator", "--edges=normal", "--prefix=none"];
    let packages = tree::said(&tree::run(Path::new(env!("CARGO")), &arguments)).unwrap();
    let depends_on = |name: &str| packages.lines().any(|line| line.starts_with(name));
    assert!(depends_on("etcd-client ") && !depends_on("kube") && !depends_on("k8s-openapi "), "{packages}");
}

#[test]
fn every_path_syntax_is_recognized() {
    let module = ["kubernetes", "cache", "watch"].map(str::to_owned);
    let seen = |source: &str| paths(source, &module).iter().map(|path| path.join("::")).collect::<Vec<_>>();
    assert_eq!(seen("use crate::{api::X, plan::{self, World}};"), ["api::X", "plan::self", "plan::World"]);
    assert_eq!(seen("use super::{store::*};"), ["kubernetes::cache::store::*"]);
    assert_eq!(seen("fn f() { super::super::labels::NAME }"), ["kubernetes::labels::NAME"]);
    assert_eq!(seen("// crate::engine\nlet x = \"crate::engine\";"), [""; 0]);
}
