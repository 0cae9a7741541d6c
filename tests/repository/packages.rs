//! The packages and the images that are published, which `scripts/test` has built.

use quorate_test::{tag, tree};

#[tag(soak, packages)]
#[test]
fn the_package_and_the_images_resolve_names() {
    let check = "scripts/check/name-resolution target/package/*.deb target/images/*.tar";

    tree::output_text(&tree::run("bash".as_ref(), &["-c", check])).unwrap();
}
