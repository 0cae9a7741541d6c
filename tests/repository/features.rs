//! Cargo compiles a crate again, with everything that depends on it, if the tests enable one more of its features.

use std::collections::BTreeSet;

use quorate_test::tree;

/// Returns each crate of a build with its features.
fn crates(flags: &[&str]) -> BTreeSet<String> {
    let arguments =
        [&["tree", "--locked", "--prefix=none", "--color=never", "--format={p} {f}"], flags].concat();
    let output = tree::output_text(&tree::run(env!("CARGO").as_ref(), &arguments)).unwrap();
    output.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn the_tests_reuse_every_crate_of_the_demo() {
    let (demo, tests) =
        (crates(&["--edges=no-dev", "--features=quorate-util/dev"]), crates(&["--workspace"]));
    assert!(demo.is_subset(&tests), "the tests compile these again: {:#?}", demo.difference(&tests));
}
