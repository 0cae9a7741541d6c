//! The release files for arm64, which `scripts/test` has built with `scripts/check/arm64 build`, run under emulation.

use std::path::Path;

use quorate_test::{tag, tree};

use crate::checkout::Checkout;

#[tag(soak, root, container_engine, arm64_build, alone)]
#[test]
fn the_images_scale_back_up_restore_and_register() {
    tree::output_text(&tree::run(&tree::path("scripts/check/arm64"), &["run", "images"])).unwrap();
}

#[tag(soak, root, container_engine, arm64_build, alone)]
#[test]
fn the_package_scales_backs_up_restores_and_registers() {
    tree::output_text(&tree::run(&tree::path("scripts/check/arm64"), &["run", "deb"])).unwrap();
}

/// QEMU emulates `vfork` with `fork`, so a parent does not wait until its child has started.
#[tag(soak, root, container_engine, arm64_build, alone)]
#[test]
fn a_program_always_starts_under_an_emulated_watchdog() {
    let arguments = [
        "test",
        "--locked",
        "--package=quorate-util",
        "--lib",
        "--target=aarch64-unknown-linux-gnu",
        "--config=target.aarch64-unknown-linux-gnu.linker='aarch64-linux-gnu-gcc'",
        "--config=target.aarch64-unknown-linux-gnu.runner='qemu-aarch64-static -L /usr/aarch64-linux-gnu'",
        "a_program_always_starts_under_a_watchdog",
    ];
    let output = tree::output_text(&tree::run(Path::new(env!("CARGO")), &arguments)).unwrap();
    assert!(output.contains(" 1 passed"), "{output}");
}

/// An arm64 machine has amd64's C library only from libc6-dev-amd64-cross, so the test hides this machine's libm.
#[tag(soak, root, container_engine, arm64_build, alone)]
#[test]
fn a_static_binary_for_amd64_links_with_the_cross_libraries() {
    let checkout = Checkout::new(&["scripts/build/binaries"]);
    checkout.stub("uname", "echo aarch64");
    checkout.stub("x86_64-linux-gnu-gcc", r#"exec gcc -B/usr/x86_64-linux-gnu/lib "$@""#);
    let sine = checkout.run(&format!(
        r#"PATH='{}':$PATH
        cp -R '{}' .
        mkdir src
        echo 'package = {{ name = "sine", edition = "2024" }}' >Cargo.toml
        echo 'profile.dist.inherits = "release"' >>Cargo.toml
        echo 'fn main() {{ print!("{{:.2}}", std::hint::black_box(1_f64).sin()) }}' >src/main.rs
        cargo generate-lockfile
        export CARGO_TARGET_DIR=$PWD/target TARGETARCH=amd64
        hide='mount --bind /dev/null /usr/lib/x86_64-linux-gnu/libm-*.a'
        "$(unshare --mount sh -c "$hide && scripts/build/binaries static sine")/sine""#,
        Path::new(env!("CARGO")).parent().unwrap().display(),
        tree::path("packaging").display()
    ));
    assert_eq!(sine, "0.84");
}
