//! Cargo and the compiler silently ignore a test file that no target or module declares.

use std::fs;

use quorate_test::{source, tree};

#[test]
fn every_test_file_is_in_a_test_binary() {
    let manifest = tree::read("Cargo.toml");
    for file in source::files(&tree::path("tests")) {
        let relative = file.strip_prefix(tree::path("")).unwrap().display();
        if file.ends_with("main.rs") {
            // A target needs an explicit path, or cargo fails without `tests/`, as in the Dockerfile.
            assert!(manifest.contains(&format!("path = \"{relative}\"")), "{relative} is not in Cargo.toml");
            continue;
        }
        let module = if file.ends_with("mod.rs") {
            file.parent().unwrap()
        } else {
            &file
        };
        let (dir, name) = (module.parent().unwrap(), module.file_stem().unwrap().display());
        let parents = [dir.join("main.rs"), dir.join("mod.rs"), dir.with_extension("rs")];
        let parent: String = parents.iter().flat_map(fs::read_to_string).collect();
        assert!(
            parent.contains(&format!("mod {name};")) || parent.contains(&format!("include!(\"{name}.rs\")")),
            "no module declares {relative}"
        );
    }
}
