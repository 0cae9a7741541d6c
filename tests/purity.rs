//! Scans the source of the decision logic to check that it uses no I/O, clock, randomness or client types.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// The directories and files that are pure.
const PURE: &[&str] = &[
    "crates/quorate-backup/src/layout.rs",
    "crates/quorate-backup/src/log",
    "crates/quorate-backup/src/schedule.rs",
    "crates/quorate-backup/src/timeline",
    "crates/quorate-keys/src/compare.rs",
    "crates/quorate-keys/src/plan.rs",
    "crates/quorate-keys/src/text.rs",
    "crates/quorate-keys/src/usage.rs",
    "crates/quorate-plan/src",
    "crates/quorate-member/src/flags.rs",
    "crates/quorate-member/src/guard/judge.rs",
    "crates/quorate-kubernetes/src/render",
    "crates/quorate-registrator/src/address.rs",
    "crates/quorate-registrator/src/cli",
    "crates/quorate-registrator/src/container.rs",
    "crates/quorate-registrator/src/diff.rs",
    "crates/quorate-registrator/src/docker/flavor.rs",
    "crates/quorate-registrator/src/docker/legacy.rs",
    "crates/quorate-registrator/src/etcd/ownership.rs",
    "crates/quorate-registrator/src/family.rs",
    "crates/quorate-registrator/src/known.rs",
    "crates/quorate-registrator/src/layout",
    "crates/quorate-registrator/src/metadata.rs",
    "crates/quorate-registrator/src/service.rs",
    "crates/quorate-registrator/src/tags.rs",
    "crates/quorate-registrator/src/template",
    "crates/quorate-registrator/src/unread.rs",
    "src/cli/report/redact",
];

/// The only pure code that may use Kubernetes types, because it builds Kubernetes objects.
const MAY_NAME_KUBERNETES: &str = "crates/quorate-kubernetes/src/render";

/// The modules of `std` that interact with the operating system.
const STD: &[&str] = &["fs", "net", "process", "env", "io", "thread", "os"];

/// Identifiers that indicate a side effect or a clock wherever they appear.
const WORDS: &[&str] = &[
    "SystemTime",
    "Instant",
    "tokio",
    "etcd_client",
    "reqwest",
    "hyper",
    "axum",
    "rustix",
    "rand",
    "uuid",
    "getrandom",
    "tracing",
    "println",
    "print",
    "eprintln",
    "eprint",
    "dbg",
    "include_str",
    "include_bytes",
];

/// Forbidden sequences that are matched as plain text.
const PHRASES: &[&str] = &["Timestamp::now", "Zoned::now", "jiff::tz", "static mut", "thread_local"];

const KUBERNETES: &[&str] = &["kube", "k8s_openapi"];

/// Returns the tokens of a source file with their line numbers, without comments and strings.
pub fn words(source: &str) -> Vec<(usize, String)> {
    let mut words = Vec::new();
    for (number, line) in source.lines().enumerate() {
        let code = line.split("//").next().unwrap_or_default();
        // Every second part of a line is inside quotes. Escaped quotes are removed first.
        let code: Vec<_> = code.replace("\\\"", "").split('"').step_by(2).map(str::to_owned).collect();
        let spaced: String = code
            .join(" \" ")
            .chars()
            .flat_map(|c| {
                let part = c.is_alphanumeric() || c == '_';
                if part { vec![c] } else { vec![' ', c, ' '] }
            })
            .collect();
        words.extend(spaced.split_whitespace().map(|word| (number + 1, word.to_owned())));
    }
    words
}

/// Returns the impure tokens of a source file with their line numbers.
fn impurities(source: &str, kubernetes: bool) -> Vec<(usize, String)> {
    let words = words(source);
    let mut found = Vec::new();
    let at = |index: usize| words.get(index).map_or("", |(_, word)| word.as_str());
    for (index, (line, word)) in words.iter().enumerate() {
        let forbidden =
            WORDS.contains(&word.as_str()) || (!kubernetes && KUBERNETES.contains(&word.as_str()));
        // A field or method with the same name is unrelated.
        if forbidden && at(index.wrapping_sub(1)) != "." {
            found.push((*line, word.clone()));
        }
        if word == "std" && at(index + 1) == ":" {
            for reached in reached(&words[index + 3..]) {
                if STD.contains(&reached.as_str()) {
                    found.push((*line, format!("std::{reached}")));
                }
            }
        }
    }
    for (number, line) in source.lines().enumerate() {
        let code = line.split("//").next().unwrap_or_default();
        found.extend(PHRASES.iter().filter(|p| code.contains(**p)).map(|p| (number + 1, (*p).to_owned())));
    }
    found
}

/// Returns the first path segment after `std::`, or that of each item in a braced group.
fn reached(rest: &[(usize, String)]) -> Vec<String> {
    let mut segments = Vec::new();
    let (mut depth, mut first) = (0, true);
    for (_, word) in rest {
        match word.as_str() {
            "{" => depth += 1,
            "}" => depth -= 1,
            "," => first = depth == 1,
            name => {
                if first && name != ":" {
                    segments.push(name.to_owned());
                    first = false;
                }
            }
        }
        if depth == 0 || word == ";" {
            break;
        }
    }
    segments
}

pub fn sources(path: &Path, found: &mut Vec<PathBuf>) {
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            sources(&entry.unwrap().path(), found);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") && path.exists() {
        found.push(path.to_owned());
    }
}

#[test]
fn decision_logic_is_pure() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut read = 0;
    let mut found = Vec::new();
    for pure in PURE {
        let mut files = Vec::new();
        sources(&root.join(pure), &mut files);
        assert!(!files.is_empty(), "{pure} does not exist");
        for file in files {
            let source = fs::read_to_string(&file).unwrap();
            read += 1;
            for (line, word) in impurities(&source, *pure == MAY_NAME_KUBERNETES) {
                found.push(format!("{}:{line}: {word}", file.strip_prefix(root).unwrap().display()));
            }
        }
    }
    assert!(read > 30, "only {read} files were found");
    assert!(found.is_empty(), "not pure:\n{}", found.join("\n"));
}

#[test]
fn the_scanner_finds_impure_code() {
    let bad = [
        ("use std::fs;", "std::fs"),
        ("use std::{collections::BTreeMap, fs::File};", "std::fs"),
        ("use std::{\n    fmt,\n    net::TcpStream,\n};", "std::net"),
        ("use std::{fmt, time::{Duration, Instant}};", "Instant"),
        ("let now = std::time::SystemTime::now();", "SystemTime"),
        ("let now = jiff::Timestamp::now();", "Timestamp::now"),
        ("let home = std::env::var(\"HOME\");", "std::env"),
        ("tokio::spawn(async {});", "tokio"),
        ("fn f(client: &etcd_client::Client) {}", "etcd_client"),
        ("use kube::Api;", "kube"),
        ("use k8s_openapi::api::core::v1::Pod;", "k8s_openapi"),
        ("let id = uuid::Uuid::new_v4();", "uuid"),
        ("println!(\"{x}\");", "println"),
        ("std::process::exit(1)", "std::process"),
    ];
    for (source, word) in bad {
        let found = impurities(source, false);
        assert!(found.iter().any(|(_, one)| one == word), "{source}: {found:?}");
    }
}

#[test]
fn the_scanner_accepts_pure_code() {
    let good = "//! No std::fs, no tokio here.\nuse std::{fmt, time::Duration};\nlet x = view.process; // println!\n\
                let s = \"quorate uses tokio\";\nstruct Process { since: Timestamp }\nlet y = one.rand();\n\
                use std::collections::BTreeMap as fs;";
    assert_eq!(impurities(good, false), []);
    assert_eq!(impurities("use k8s_openapi::api::core::v1::Pod;", true), []);
}
