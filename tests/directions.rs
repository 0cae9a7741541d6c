//! Which folder of the sources may use which: arrows go one way, so that a newcomer can read from any place downwards.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use crate::purity::{sources, words};

/// Every folder and file below `src`, and what it uses. Who needs another arrow moves what both use below them, or says here why not.
const TOP: &[(&str, &[&str])] = &[
    (
        "cli",
        &[
            "api",
            "backup",
            "engine",
            "etcd",
            "files",
            "hosts",
            "join",
            "kubernetes",
            "member",
            "pki",
            "plan",
            "process",
            "programs",
            "shutdown",
            "telemetry",
            "yaml",
        ],
    ),
    ("kubernetes", &["api", "backup", "engine", "etcd", "join", "member", "pki", "plan", "telemetry"]),
    (
        "hosts",
        &["api", "backup", "engine", "etcd", "files", "pki", "plan", "process", "programs", "telemetry"],
    ),
    ("process", &["api", "backup", "engine", "etcd", "files", "member", "pki", "plan", "programs"]),
    ("join", &["api", "etcd", "files", "pki", "plan"]),
    ("registrator", &["etcd", "pki", "telemetry"]),
    ("engine", &["etcd", "pki", "plan", "telemetry"]),
    ("member", &["backup", "etcd", "files", "pki", "plan", "programs", "shutdown"]),
    ("backup", &["etcd", "files", "pki", "plan", "programs"]),
    ("telemetry", &["etcd", "plan"]),
    ("etcd", &["pki", "plan"]),
    ("pki", &["plan"]),
    ("api", &["plan", "yaml"]),
    ("files", &["yaml"]),
];

/// The same below `src/kubernetes`.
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

/// Every path of a source that begins in this crate, as segments: those of a `use` with braces, one by one.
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

/// Adds the paths that continue `path`, and answers how many words they take.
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

/// What the parts of a folder use of each other, without their tests.
fn arrows(folder: &str) -> BTreeMap<String, BTreeSet<String>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let base: Vec<_> = folder.split('/').filter(|part| !part.is_empty()).map(str::to_owned).collect();
    let mut files = Vec::new();
    sources(&root.join(folder), &mut files);
    let mut found = BTreeMap::<_, BTreeSet<_>>::new();
    for file in files {
        let place = file.strip_prefix(&root).unwrap().with_extension("");
        let mut module: Vec<_> = place.iter().map(|part| part.to_str().unwrap().to_owned()).collect();
        if module.iter().any(|part| part == "tests" || part == "bin") {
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

fn check(folder: &str, allowed: &[(&str, &[&str])]) {
    let written = allowed
        .iter()
        .map(|(from, to)| (from.to_string(), to.iter().map(ToString::to_string).collect::<BTreeSet<_>>()));
    let written: BTreeMap<_, _> = written.collect();
    let found = arrows(folder);
    for (from, to) in &found {
        let new: Vec<_> = to.difference(written.get(from).unwrap_or(&BTreeSet::new())).cloned().collect();
        assert!(new.is_empty(), "src/{folder}: {from} may not use {new:?}; see the table in this file");
    }
    assert_eq!(found, written, "src/{folder}: the table has arrows that nobody needs any more");
    for (index, (from, to)) in allowed.iter().enumerate() {
        for above in allowed.iter().take(index) {
            assert!(!to.contains(&above.0), "{from} stands below {} and uses it: a circle", above.0);
        }
    }
}

#[test]
fn folders_use_those_below_them() {
    check("", TOP);
}

#[test]
fn the_rooms_of_kubernetes_use_those_below_them() {
    check("kubernetes", KUBERNETES);
}

#[test]
fn no_rule_asks_another() {
    assert_eq!(
        arrows("plan/rules"),
        BTreeMap::new(),
        "what several rules need belongs into src/plan/changes"
    );
}

#[test]
fn the_parts_of_no_folder_use_each_other_in_a_circle() {
    let (root, mut files) = (Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), Vec::new());
    sources(&root, &mut files);
    let folders: BTreeSet<_> =
        files.iter().filter_map(|file| file.parent()?.strip_prefix(&root).ok()?.to_str()).collect();
    let mut circles = BTreeMap::new();
    for folder in folders {
        let mut left = arrows(folder);
        // Whatever uses nothing that is left is in no circle.
        while let Some(free) = left.iter().find(|(_, to)| !to.iter().any(|one| left.contains_key(one))) {
            let free = free.0.clone();
            left.remove(&free);
        }
        circles.extend((!left.is_empty()).then_some((folder, left)));
    }
    assert!(circles.is_empty(), "there are circles among {circles:?}");
}

#[test]
fn every_way_to_write_a_path_is_seen() {
    let module = ["kubernetes", "cache", "watch"].map(str::to_owned);
    let seen = |source: &str| paths(source, &module).iter().map(|path| path.join("::")).collect::<Vec<_>>();
    assert_eq!(seen("use crate::{api::X, plan::{self, World}};"), ["api::X", "plan::self", "plan::World"]);
    assert_eq!(seen("use super::{store::*};"), ["kubernetes::cache::store::*"]);
    assert_eq!(seen("fn f() { super::super::labels::NAME }"), ["kubernetes::labels::NAME"]);
    assert_eq!(seen("// crate::engine\nlet x = \"crate::engine\";"), [""; 0]);
}
