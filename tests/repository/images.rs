//! An image has the architecture of its binary. The binaries here are only ELF headers, so nothing is compiled.

use crate::checkout::Checkout;

/// Packs the images for `arch` around binaries for the ELF machine `machine`.
fn build(arch: &str, machine: &str) -> Result<String, String> {
    let checkout = Checkout::new(&[
        "scripts/build/images",
        "scripts/check/image-arch",
        "scripts/build/image-archive",
        "scripts/build/binaries",
        "scripts/release/print-version",
    ]);
    checkout.sh(&format!(
        r#"cd a
        echo 'version = "1.0.0"' >Cargo.toml
        touch LICENSE
        for script in scripts/setup scripts/generate/notices; do install -D /bin/true $script; done
        export CARGO_TARGET_DIR=$PWD/target TARGETARCH={arch} IMAGE_BY=files QUORATE_COMPILE=no
        for name in quorate quorate-registrator; do
          printf '\x7fELF%014d\x{machine}\x00' 0 | install -D /dev/stdin target/image/dist-static-{arch}/$name
        done
        scripts/build/images >/dev/null
        for image in target/images/*.tar; do scripts/check/image-arch "$image"; done"#
    ))
}

#[test]
fn both_images_are_labeled_with_the_architecture_of_their_binary() {
    assert_eq!(build("amd64", "3e").unwrap(), "amd64\namd64\n");
    assert_eq!(build("arm64", "b7").unwrap(), "arm64\narm64\n");
}

#[test]
fn dependencies_get_the_cross_linker() {
    for (host, arch, cpu) in [("x86_64", "arm64", "aarch64"), ("aarch64", "amd64", "x86_64")] {
        let checkout = Checkout::new(&["scripts/build/binaries"]);
        checkout.stub("uname", &format!("echo {host}"));
        checkout.stub(&format!("{cpu}-linux-gnu-gcc"), "echo /dev/null");
        checkout
            .stub("cargo", &format!("printenv CARGO_TARGET_{}_UNKNOWN_LINUX_GNU_LINKER", cpu.to_uppercase()));
        checkout.stub("install", "");
        let linker =
            checkout.run(&format!("TARGETARCH={arch} scripts/build/binaries static quorate 2>&1 >/dev/null"));
        assert_eq!(linker, format!("{cpu}-linux-gnu-gcc"));
    }
}

#[test]
fn an_image_with_another_binary_fails_the_build() {
    for (arch, machine, binary) in [("amd64", "b7", "arm64"), ("arm64", "3e", "amd64")] {
        let error = build(arch, machine).unwrap_err();
        assert!(error.contains(&format!("is labeled {arch}, but its binary is for {binary}")), "{error}");
    }
}
