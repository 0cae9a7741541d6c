//! Every test belongs to a suite, and every suite to a group that a release requires.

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

    for file in [".config/nextest.toml", "scripts/lib/capabilities.bash", "scripts/lib/setups.bash"] {
        let text = tree::read(file).replace(r"\b", "");
        let patterns = text.split("test(").skip(1).filter_map(|rest| rest.split_whitespace().next());
        for name in patterns.flat_map(|pattern| pattern.split(|c: char| !c.is_alphanumeric() && c != '_')) {
            assert!(sources.contains(name), "{file}: no test or module is named {name}");
        }
    }
}

#[test]
fn a_release_requires_every_long_suite() {
    let jobs = |name: &str| {
        let workflow = tree::read(&format!(".github/workflows/{name}.yaml"));
        yaml::from_str::<Value>(workflow.split_once("\njobs:\n").unwrap().1).unwrap()
    };
    let release = jobs("release");
    assert_eq!(release["long"]["uses"], "./.github/workflows/long.yaml");
    assert_eq!(release["build"]["needs"], json!(["check", "long"]));
    assert_eq!(release["publish"]["needs"], "build");

    let list =
        |group: &str| tree::output_text(&tree::run(&tree::path("scripts/test"), &["--list", group])).unwrap();
    let groups = jobs("long")["group"]["strategy"]["matrix"]["group"].take();
    let suites: String = groups
        .as_array()
        .unwrap()
        .iter()
        .map(|group| list(group.as_str().unwrap()))
        .collect();
    assert_eq!(suites, list(""));

    let profiles = tree::read(".config/nextest.toml");
    let binaries = fs::read_dir(tree::path("tests")).unwrap();
    for module in binaries
        .flat_map(|binary| binary.unwrap().path().join("long").read_dir())
        .flatten()
    {
        let module = module.unwrap().path().file_stem().unwrap().to_str().unwrap().to_owned();
        if module == "mod" {
            continue;
        }

        let name = module.replace('_', "-");
        assert!(suites.lines().any(|suite| suite == name), "no group has the suite {name}");

        let profile = profiles
            .split("\n\n")
            .find(|table| table.contains(&format!("[profile.{name}]")))
            .unwrap();
        assert!(profile.contains(&format!("long::{module}")), "the suite {name} leaves out its module");
    }
}
