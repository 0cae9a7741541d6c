//! Runs a program without root, through `scripts/testbed/run-as-workstation`.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use crate::{slow::Fault, tree};

/// Returns a script that runs `quorate` in `dir` as the user of `home`, which contains `dir`.
pub(crate) fn wrap(quorate: &Path, home: &Path, dir: &Path) -> PathBuf {
    let workstation = tree::path("scripts/testbed/run-as-workstation");
    write_wrapper(dir, &format!("{workstation:?} {home:?} env -C {dir:?} {quorate:?}"))
}

/// Like [`wrap`], for local mode. Commands find the members in `/proc`, which works only within one user namespace.
/// The script enters that namespace until the second value is dropped.
pub(crate) fn wrap_shared(quorate: &Path, home: &Path) -> (PathBuf, Fault) {
    let mut shell = Command::new(tree::path("scripts/testbed/run-as-workstation"));
    shell.arg(home).arg("sh");
    let login = Fault::between(shell, "printf %s $$ >login.pid", ":");

    let pid = std::fs::read_to_string(home.join("login.pid")).unwrap();
    let enter = format!("nsenter --target {pid} --mount --user --preserve-credentials");
    let command = format!("{enter} env -C {home:?} HOME={home:?} TMPDIR={home:?}/tmp {quorate:?}");
    (write_wrapper(home, &command), login)
}

fn write_wrapper(dir: &Path, command: &str) -> PathBuf {
    let wrapper = dir.join("workstation-quorate");
    if wrapper.exists() {
        return wrapper;
    }

    let script = format!("#!/bin/sh\nexec {command} \"$@\"\n");
    // A file that this process writes cannot be executed while another thread's child still has it open.
    let write = r#"printf %s "$0" >"$1"; chmod +x "$1""#;
    assert!(
        Command::new("sh")
            .args(["-ec", write, &script])
            .arg(&wrapper)
            .status()
            .unwrap()
            .success()
    );

    wrapper
}
