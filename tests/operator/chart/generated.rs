//! Checks that the files generated from the chart are up to date.

use std::{fs, path::Path};

use quorate_test::{
    tag,
    tree::{output_text, path, read, run},
};

fn files(dir: &Path, root: &Path, found: &mut Vec<String>) {
    for entry in fs::read_dir(dir).unwrap() {
        let entry = entry.unwrap().path();
        if entry.is_dir() {
            files(&entry, root, found);
        } else {
            found.push(entry.strip_prefix(root).unwrap().to_str().unwrap().to_owned());
        }
    }
}

#[tag(go_tools)]
#[test]
fn generated_files_are_up_to_date() {
    let output = tempfile::tempdir().unwrap();
    output_text(&run(&path("scripts/generate/manifests"), &[output.path().to_str().unwrap()])).unwrap();
    let mut names = Vec::new();
    files(output.path(), output.path(), &mut names);
    assert!(names.len() >= 7, "{names:?}");
    for name in &names {
        let new = fs::read_to_string(output.path().join(name)).unwrap();
        assert!(!new.is_empty() && read(name) == new, "{name} is out of date: run make deploy");
    }
    // Every golden file must have a values file.
    let count = |dir: &str| fs::read_dir(path(dir)).unwrap().count();
    assert_eq!(count("tests/operator/golden/chart"), count("tests/operator/chart/values"));
    assert_eq!(count("tests/operator/golden/cluster_chart"), count("tests/operator/chart/cluster/values"));
}
