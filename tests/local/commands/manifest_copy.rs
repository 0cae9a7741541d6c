//! `quorate up -f` in a directory whose copy of the manifest was edited.

use std::{
    fs,
    io::Write,
    process::{Command, Stdio},
};

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::binary,
    output::assert_contains_all,
    up::{TLS_DISABLED, Up, quorate_path},
    users,
};

#[test]
fn up_lists_the_edits_that_a_manifest_would_undo_and_asks() {
    let mut up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    up.interrupt();

    let copy = up.dir().join("cluster.yaml");
    let original = tempfile::NamedTempFile::new().unwrap();
    fs::copy(&copy, &original).unwrap();
    let backup = "backup: {store: {url: 'file:///backups'}, schedule: '@daily'}";
    up.apply(&format!("{TLS_DISABLED}, {backup}"), &users::many(1));
    let edited = fs::read_to_string(&copy).unwrap();

    // Without a usable etcd, the command ends as soon as it has accepted the manifest.
    let up_on_terminal = |response: &str| {
        let line = format!(
            "stty cols 999; {} up -f {} --dir {} --etcd /bin/true",
            quorate_path().display(),
            original.path().display(),
            up.dir().display()
        );
        let mut script = Command::new("script");
        script
            .args(["-qec", &line, "/dev/null"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());

        let mut child = script.spawn().unwrap();
        let mut keyboard = child.stdin.take().unwrap();
        writeln!(keyboard, "{response}").unwrap();
        child.wait_with_output().unwrap()
    };

    let declined = up_on_terminal("n");
    let shown = String::from_utf8_lossy(&declined.stdout);
    assert_contains_all(
        &shown,
        &["user user0: removed", "turns off backups and deletes a user", "continue?"],
    );
    assert_eq!(declined.status.code(), Some(3));
    assert_eq!(fs::read_to_string(&copy).unwrap(), edited);

    up_on_terminal("y");
    assert_eq!(fs::read(&copy).unwrap(), fs::read(&original).unwrap());
}
