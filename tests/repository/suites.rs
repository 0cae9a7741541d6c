//! The filtersets name real tests, and a release requires every suite.

use std::fs;

use quorate_test::{source, tree};
use quorate_util::yaml;
use serde_json::{Value, json};

/// nextest accepts a filter that matches nothing, so a renamed test would silently leave its suite.
#[test]
fn the_filtersets_name_only_existing_modules_and_tests() {
    let files = ["tests", "crates/quorate-plan/tests"]
        .map(|dir| source::files(&tree::path(dir)))
        .concat();
    let sources: String = files.iter().map(|file| fs::read_to_string(file).unwrap()).collect();

    for file in [".config/nextest.toml", "scripts/lib/capabilities.bash", "scripts/lib/suites.bash"] {
        let text = tree::read(file).replace(r"\b", "");
        let patterns = text.split("test(").skip(1).filter_map(|rest| rest.split_whitespace().next());
        for name in patterns.flat_map(|pattern| pattern.split(|c: char| !c.is_alphanumeric() && c != '_')) {
            assert!(sources.contains(name), "{file}: no test or module is named {name}");
        }
    }
}

#[test]
fn a_release_requires_every_suite() {
    let jobs = |name: &str| {
        let workflow = tree::read(&format!(".github/workflows/{name}.yaml"));
        yaml::from_str::<Value>(workflow.split_once("\njobs:\n").unwrap().1).unwrap()
    };
    let release = jobs("release");
    assert_eq!(release["long"]["uses"], "./.github/workflows/long.yaml");
    assert_eq!(release["build"]["needs"], json!(["check", "long"]));
    assert_eq!(release["publish"]["needs"], "build");

    let suites: Vec<_> = tree::read("scripts/lib/suites.bash")
        .lines()
        .filter_map(|line| Some(line.strip_prefix("tests_of[")?.split_once(']')?.0.to_owned()))
        .collect();
    assert_eq!(jobs("long")["suite"]["strategy"]["matrix"]["suite"], json!(suites));
    assert!(tree::read(".ci/run").contains(&format!("set -- all {}\n", suites.join(" "))));
}
