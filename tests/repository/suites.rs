//! The tags, the table of guarantees and the suites agree with the tests.

use std::{collections::BTreeSet, fs};

use quorate_test::{source, tree};
use quorate_util::yaml;
use serde_json::{Value, json};

/// The files whose filters give the tags their effects.
const FILTERS: [&str; 3] =
    [".config/nextest.toml", "scripts/lib/capabilities.bash", "scripts/lib/suites.bash"];

/// nextest accepts a filter that matches nothing, and a tag that no filter names has no effect.
#[test]
fn the_filters_name_exactly_the_tags() {
    let attribute = tree::read("crates/quorate-test-tag/src/lib.rs");
    let (lists, _) = attribute.split_once("#[proc_macro_attribute]").unwrap();
    let tags: BTreeSet<&str> = lists.split('"').skip(1).step_by(2).collect();

    let filters = FILTERS.map(tree::read).concat().replace("`test(__NAME)`", "");
    let matched = filters.split("test(").skip(1).map(|rest| rest.split_once(')').unwrap().0);
    let expected: BTreeSet<String> = tags.iter().map(|tag| format!("__{tag}")).collect();
    assert_eq!(matched.map(str::to_owned).collect::<BTreeSet<_>>(), expected);

    for tag in &tags {
        let longer = tags.iter().find(|other| other != &tag && other.starts_with(tag));
        assert_eq!(longer, None, "the filter of {tag} also matches this tag");
    }
}

fn count_tests(source: &str) -> usize {
    let macro_calls = source.split("test_versions!(").skip(1);
    let versions = macro_calls.map(|call| call.split_once(';').unwrap().0.matches("V3_").count());
    source.matches("#[test]").count() + versions.sum::<usize>()
}

/// Returns whether a module, or one of its children, has a test without the tag `soak`.
fn is_in_gate(binary: &str, module: &str) -> bool {
    let dir = tree::path(&format!("tests/{binary}/{}", module.replace("::", "/")));
    let files = if dir.is_dir() {
        source::files(&dir)
    } else {
        vec![dir.with_extension("rs")]
    };

    files.iter().any(|file| {
        let text = fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        count_tests(&text) > text.matches("#[tag(soak").count()
    })
}

#[test]
fn the_gate_tests_every_guarantee_on_each_platform() {
    let page = tree::read("docs/development/test-suites.md");
    let (_, table) = page.split_once("| Guarantee | Local mode | Hosts | Kubernetes |\n").unwrap();
    let rows: Vec<&str> = table.lines().skip(1).take_while(|line| line.starts_with('|')).collect();
    assert!(!rows.is_empty());

    for row in rows {
        let cells: Vec<&str> = row.trim_matches('|').split('|').collect();
        for (binary, cell) in [("local", cells[1]), ("hosts", cells[2]), ("kubernetes", cells[3])] {
            let modules: Vec<&str> = cell.split('`').skip(1).step_by(2).collect();
            assert!(!modules.is_empty(), "{binary} has no test of:{}", cells[0]);

            for module in modules {
                assert!(is_in_gate(binary, module), "no test of {module} in tests/{binary} is in the gate");
            }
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
