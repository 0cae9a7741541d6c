//! Has the table of all pointers packed, which a program needs that may lie anywhere in memory: it is read once at the start,
//! stays in memory, and takes 24 bytes a pointer, 1.6 MiB in all; packed, it is a thirtieth of that. The code of a
//! static program is laid out by `sections.ld`.

use std::{env, fs, io, process::Command};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=packaging/link.rs");
    let set = |name: &str| env::var(name).unwrap_or_default();
    // GNU's linker for arm64 does not know how yet.
    let is_able = set("TARGET") == "x86_64-unknown-linux-gnu";
    let is_static = set("CARGO_CFG_TARGET_FEATURE").split(',').any(|feature| feature == "crt-static");
    if is_static {
        // A copy, since clones of the tree share what cargo has built.
        let script = format!("{}/sections.ld", set("OUT_DIR"));
        fs::write(&script, include_str!("sections.ld"))?;
        println!("cargo::rustc-link-arg-bins=-T{script}");
    }
    if is_able && (is_static || set("HOST") == set("TARGET") && is_read_here()) {
        println!("cargo::rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
    }
    Ok(())
}

/// Whether this machine's C library starts such programs, as it does since 2.36.
fn is_read_here() -> bool {
    let Ok(answer) = Command::new("getconf").arg("GNU_LIBC_VERSION").output() else { return false };
    let text = String::from_utf8_lossy(&answer.stdout);
    let mut numbers = text.trim().trim_start_matches("glibc ").split('.').map(str::parse::<u32>);
    matches!((numbers.next(), numbers.next()), (Some(Ok(2)), Some(Ok(36..))) | (Some(Ok(3..)), _))
}
