//! Invalid manifests: `validate -f` and `up -f` reject them with the same message.

use std::{fs, process::Output};

use quorate_test::{
    output::{assert_contains_all, assert_exit_code},
    up::command,
};

use super::manifest_of;

#[test]
fn a_bad_manifest_is_rejected_with_field_position_and_fix() {
    let odd = "use 3, 5, 7 or 9";
    let spec = |text: &str| manifest_of("demo", text);
    let cases: &[(String, &[&str])] = &[
        (spec("{size: 0}"), &["line 4, column 14", "spec.size: 0", odd]),
        (spec("{size: 1}"), &["spec.size: 1", "cannot tolerate a failure", odd]),
        (spec("{size: 2}"), &["spec.size: 2", odd]),
        (spec("{size: 4}"), &["spec.size: 4", "than 3 members and tolerates no more failures", "use 3 or 5"]),
        (spec("{size: -3}"), &["spec.size: -3", odd]),
        (spec("{size: 11}"), &["spec.size: 11", "make writes too slow", odd]),
        (spec("{size: three}"), &["line 4, column 14", "spec.size: \"three\" is not an integer", odd]),
        (spec("{}"), &["spec.size: required field is missing", odd]),
        (spec("{size: 3, sise: 5}"), &["line 4, column 17", "spec.sise is not a field", "correct or remove"]),
        (spec("{sise: 3}"), &["line 4", "spec.sise is not a field"]),
        (spec("\n  sise: 3"), &["line 5", "spec.sise is not a field"]),
        (spec("{size: 3, size: 5}"), &["line 4, column 17", "duplicate key size; remove one of them\n"]),
        (spec("{size: 3"), &["line 4, column 7", "unclosed"]),
        (spec("{size: 3, version: 3.4.30}"), &["spec.version", "3.5, 3.6 and 3.7"]),
        (spec("{size: 3, version: 3.5.10}"), &["line 4, column 26", "spec.version", "use 3.5.11 or later"]),
        (spec("{size: 3, etcd: {extraArgs: {data-dir: /tmp}}}"), &["spec.etcd.extraArgs", "data-dir"]),
        (manifest_of("Demo", "{size: 3}"), &["metadata.name", "lowercase"]),
        ("apiVersion: apps/v1\nkind: Deployment\n".into(), &["Deployment of apps/v1", "kind: EtcdCluster"]),
        (
            "apiVersion: quorate.dev/v1\nkind: EtcdCluster\n".into(),
            &["quorate.dev/v1 is not", "apiVersion: quorate.dev/v1alpha1"],
        ),
        (
            spec("{size: 3}") + "---\napiVersion: quorate.dev/v1alpha1\nkind: EtcdUsr\n",
            &["line 7, column 1", "unknown kind EtcdUsr", "EtcdUser"],
        ),
        (
            spec("{size: 3, bootstrap: {from: {store: {url: /mnt/backups}, at: -1h}}}"),
            &["spec.bootstrap.from.at", "is a relative time"],
        ),
        (String::new(), &["the manifest is empty", "kind: EtcdCluster"]),
    ];
    let temp_dir = tempfile::tempdir().unwrap();
    let file = temp_dir.path().join("bad.yaml");
    let dir = temp_dir.path().join("cluster");
    for (text, words) in cases {
        fs::write(&file, text).unwrap();
        let by_validate = assert_exit_code(&run("validate", &file, &dir), 3);
        assert_contains_all(&by_validate, &["bad.yaml: "]);
        assert_contains_all(&by_validate, words);
        assert_eq!(assert_exit_code(&run("up", &file, &dir), 3), by_validate);
        assert!(!dir.exists(), "a refused manifest leaves nothing behind");
    }
}

#[test]
fn a_missing_or_unreadable_manifest_is_named() {
    let temp_dir = tempfile::tempdir().unwrap();
    let (dir, file) = (temp_dir.path().join("cluster"), temp_dir.path().join("nowhere.yaml"));
    for verb in ["validate", "up"] {
        assert_contains_all(
            &assert_exit_code(&run(verb, &file, &dir), 4),
            &["nowhere.yaml does not exist", "-f"],
        );
    }
    fs::write(&file, b"kind: \xff\n").unwrap();
    assert_contains_all(&assert_exit_code(&run("validate", &file, &dir), 3), &["UTF-8"]);
    assert_contains_all(&assert_exit_code(&run("validate", temp_dir.path(), &dir), 1), &["directory"]);
    assert_contains_all(
        &assert_exit_code(&command(&["up"], Some(&dir)), 4),
        &["cluster.yaml does not exist", "-f"],
    );
}

#[test]
fn common_encodings_and_line_endings_are_accepted() {
    let temp_dir = tempfile::tempdir().unwrap();
    let file = temp_dir.path().join("saved.yaml");
    let text = include_str!("../../../examples/tuned.yaml");
    let accepted = |bytes: &[u8]| {
        fs::write(&file, bytes).unwrap();
        let dir = tempfile::tempdir().unwrap();
        // `up` records the accepted spec and then fails, because it has no etcd binary.
        let arguments = ["up", "-f", &file.display().to_string(), "--etcd", "/bin/true"];
        assert_contains_all(
            &assert_exit_code(&command(&arguments, Some(dir.path())), 1),
            &["/bin/true is not etcd"],
        );
        let record = fs::read_to_string(dir.path().join("record.yaml")).unwrap();
        record
            .lines()
            .filter(|line| !line.starts_with("uid: "))
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    let marked = format!("\u{feff}{text}");
    let wide = |order: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(order).collect::<Vec<_>>();
    let expected = accepted(text.as_bytes());
    for (how, bytes) in [
        ("with a byte order mark", marked.clone().into_bytes()),
        ("in UTF-16", wide(u16::to_le_bytes)),
        ("in big-endian UTF-16", wide(u16::to_be_bytes)),
        ("with CRLF line endings", text.replace('\n', "\r\n").into_bytes()),
        ("with CR line endings", text.replace('\n', "\r").into_bytes()),
    ] {
        assert_eq!(accepted(&bytes), expected, "{how}");
    }
    for (plain, typed, fragments) in [
        ("size: 5", "size:\u{a0}5", "line 8, column 8: found a non-ASCII space"),
        ("version: 3.6.18", "version: “3.6.18”", "line 7, column 12: spec.version: typographic quotes"),
        ("kind:", "kind：", "line 3, column 5: found a full-width colon"),
        ("apiVersion", "```yaml\napiVersion", "line 2, column 1: found a Markdown code fence"),
        ("  size", "\tsize", "line 8, column 1: found a tab in the indentation"),
    ] {
        fs::write(&file, text.replacen(plain, typed, 1)).unwrap();
        assert_contains_all(
            &assert_exit_code(&run("validate", &file, temp_dir.path()), 3),
            &["saved.yaml: ", fragments],
        );
    }
}

#[test]
fn a_flag_that_this_version_does_not_know_is_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("flag.yaml");
    let args = "etcd: {extraArgs: {experimental-compact-hash-check-time: 1h}}";
    fs::write(&file, manifest_of("demo", &format!("{{size: 3, version: 3.7.5, {args}}}"))).unwrap();
    let warned = assert_exit_code(&run("validate", &file, dir.path()), 0);
    assert_contains_all(&warned, &["warning", "etcd 3.7 does not support", "use compact-hash-check-time"]);
    fs::write(&file, manifest_of("demo", &format!("{{size: 3, version: 3.6.18, {args}}}"))).unwrap();
    assert_eq!(assert_exit_code(&run("validate", &file, dir.path()), 0), "");
}

#[test]
fn an_empty_restore_point_is_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("restore.yaml");
    let warned = |at: &str| {
        let spec =
            format!("\n  size: 3\n  bootstrap:\n    from:\n      store: {{url: 's3://a'}}\n      {at}");
        fs::write(&file, manifest_of("demo", &spec)).unwrap();
        assert_exit_code(&run("validate", &file, dir.path()), 0)
    };
    assert_contains_all(
        &warned("at:"),
        &["warning: ", "line 9", "spec.bootstrap.from.at is empty", "the latest data"],
    );
    assert_eq!([warned(""), warned("at: latest")], ["", ""]);
}

#[test]
fn spec_applied_problems_of_the_operator_are_warnings() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("room.yaml");
    for (spec, expected) in [
        ("storage: {emptyDir: {sizeLimit: 1Gi}}", "sizeLimit is too low: a member may need 2448Mi"),
        ("podTemplate: {spec: {hostname: x}}", "spec.podTemplate.spec.hostname is not applied"),
    ] {
        fs::write(&file, manifest_of("demo", &format!("{{size: 3, {spec}}}"))).unwrap();
        assert_contains_all(
            &assert_exit_code(&run("validate", &file, dir.path()), 0),
            &["warning: ", "room.yaml: ", expected],
        );
    }
}

#[test]
fn rejected_etcd_options_are_reported_with_reason_and_fix() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("options.yaml");
    for (etcd, expected) in [
        ("extraArgs: {wal-dir: /x}", &["--wal-dir", "where data is stored", "remove it"][..]),
        (
            "extraArgs: {corrupt-check-time: 1h}",
            &["--corrupt-check-time", "blocks all writes", "compares the members' data itself"],
        ),
        ("extraArgs: {log-level: debug}", &["--log-level", "use spec.etcd.logLevel"]),
        ("extraArgs: {max-request-bytes: '1'}", &["use spec.etcd.maxRequestBytes"]),
        ("extraArgs: {feature-gates: InitialCorruptCheck=false}", &["use spec.etcd.initialCorruptionCheck"]),
        ("logLevel: verbose", &["spec.etcd.logLevel", "debug, info, warn, error, panic, fatal"]),
        ("maxRequestBytes: 1", &["spec.etcd.maxRequestBytes", "use 65536 to 104857600"]),
        ("initialCorruptionCheck: 'off'", &["spec.etcd.initialCorruptionCheck", "is not true or false"]),
    ] {
        fs::write(&file, manifest_of("demo", &format!("{{size: 3, etcd: {{{etcd}}}}}"))).unwrap();
        assert_contains_all(&assert_exit_code(&run("validate", &file, dir.path()), 3), expected);
    }
    let storage = "{size: 3, storage: {emptyDir: {}, resizePolicy: Shrink}}";
    fs::write(&file, manifest_of("demo", storage)).unwrap();
    assert_contains_all(
        &assert_exit_code(&run("validate", &file, dir.path()), 3),
        &["spec.storage.resizePolicy", "Expand or Replace"],
    );
}

fn run(verb: &str, file: &std::path::Path, dir: &std::path::Path) -> Output {
    command(&[verb, "-f", &file.display().to_string()], Some(dir))
}
