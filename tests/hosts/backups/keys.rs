//! `quorate usage`, `quorate diff` and `quorate restore --prefix` on hosts.

use quorate_test::{
    hosts::Hosts,
    output::{assert_contains_all, assert_exit_code, undo},
    tag,
};

/// An age identity and its recipient, which only tests use.
const KEYPAIR: (&str, &str) = (
    "AGE-SECRET-KEY-1GQ9778VQXMMJVE8SK7J6VT8UJ4HDQAJUVSFCWCM02D8GEWQ72PVQ2Y5J33",
    "age1t7rxyev2z3rw82stdlrrepyc39nvn86l5078zqkf5uasdy86jp6svpy7pa",
);

#[tag(soak)]
#[test]
fn a_prefix_is_restored_from_the_history_and_from_an_encrypted_backup() {
    let hosts = Hosts::prepare(3);
    let (identity, recipient) = KEYPAIR;
    let backup = format!(
        "backup: {{store: {{url: 'file:///var/share/store'}}, schedule: 0 0 29 2 *, \
         encryption: {{recipients: [{recipient}]}}}}"
    );
    hosts.up(&format!("size: 3, tls: {{}}, auth: {{mode: Enabled}}, {backup}"), 3);
    let members = hosts.wait_healthy();
    let write = |arguments: &[&str]| {
        let output = hosts.etcdctl(&[arguments, &["--write-out=json"]].concat());
        serde_json::from_str::<serde_json::Value>(&output).unwrap()["header"]["revision"].to_string()
    };
    let values = || hosts.etcdctl(&["get", "--prefix", "/app/", "--print-value-only"]);
    write(&["put", "/quorate/note", "before"]);
    write(&["put", "/app/a", "one"]);
    let good = write(&["put", "/app/b", "two"]);
    let store = hosts.temp_dir.path().join("store").display().to_string();
    hosts.succeed(&["backup", "--to", &store, "--skip-verification"]);
    write(&["del", "--prefix", "/app/"]);
    assert_contains_all(&hosts.succeed(&["usage", "--sample=1"]), &["/quorate/", "(total)"]);
    assert_contains_all(
        &hosts.succeed(&["diff", "--from", &good, "--prefix=/app/"]),
        &["0 created, 0 changed, 2 deleted"],
    );

    // The prefix includes that of the agents' own keys.
    write(&["put", "/quorate/note", "after"]);
    let output = hosts.succeed(&["restore", "--prefix=/", "--at", &good, "--yes"]);
    assert_contains_all(&output, &["of Quorate, under /quorate/", "restored  2 keys"]);
    assert_eq!(values(), "one\ntwo\n");
    assert_exit_code(&undo(&output), 0);
    assert_eq!(values(), "");

    // On a host, the commands need no flags.
    let output = hosts.sh(2, &format!("quorate restore --prefix /app/ --at {good} --yes"));
    assert_eq!(values(), "one\ntwo\n");
    let command = output.lines().find_map(|line| line.strip_prefix("undo ")).unwrap();
    hosts.sh(3, &format!("{command} --yes"));
    assert_eq!(values(), "");

    hosts.etcdctl(&["compact", &write(&["put", "/other", "kept"])]);
    let (restore, file) = (
        ["restore", "--prefix=/app/", "--at=latest", "--from", &store, "--yes"],
        hosts.temp_dir.path().join("identity"),
    );
    assert_contains_all(&assert_exit_code(&hosts.command(&restore), 3), &["encrypted"]);
    std::fs::write(&file, identity).unwrap();
    let output = hosts.succeed(&[&restore[..], &["--identity", file.to_str().unwrap()]].concat());
    assert_contains_all(&output, &[&store, "restored  2 keys"]);
    assert_eq!((values(), hosts.wait_healthy()), ("one\ntwo\n".to_owned(), members));
}
