//! Commands while `quorate up` is running, and after it has exited.

use std::{
    fs,
    io::pipe,
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use quorate_api as api;
use quorate_pki::Certificate;
use quorate_plan::version::Minor;
use quorate_test::{
    etcd::binary,
    output::{assert_contains_all, assert_exit_code},
    tag,
    up::Up,
};
use quorate_util::yaml;
use serde_json::Value;

use super::{etcdctl, tables};

#[tag(programs)]
#[test]
fn commands_work_while_up_runs_and_after_it_exits() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    // The spec has no TLS settings, so the new cluster gets managed certificates.
    up.write_spec(&format!("{{size: 3, version: {}}}", up.binary.version));
    // A drain must last long enough for `explain` to observe it.
    up.environment.push(("QUORATE_TEST_TIMERS".into(), "production".into()));
    up.run();
    up.wait_ready(3);
    the_status_matches_the_crd(&up);
    tables_are_plain_outside_a_terminal(&up);
    tables_show_certificate_expiry(&up);
    etcdctl::lists_are_alike(&up);
    etcdctl::takes_flags_beside_variables(&up);
    explained_flags_are_those_of_the_processes(&up);
    a_closed_pipe_is_not_an_error(&up, "");
    tables::every_table_fits_a_small_terminal(&up);
    waiting_shows_progress_and_honors_the_timeout(&up);
    without_up_the_last_status_is_marked_as_such(&mut up);
}

fn the_status_matches_the_crd(up: &Up) {
    let json: Value = serde_json::from_str(&up.succeed(&["status", "-o", "json"])).unwrap();
    let as_yaml: Value = yaml::from_str(&up.succeed(&["status", "-o", "yaml"])).unwrap();
    assert_eq!(json["members"], as_yaml["members"]);
    assert_eq!(json["conditions"], as_yaml["conditions"]);
    let crd = serde_json::to_value(api::crds::cluster_crd().unwrap()).unwrap();
    let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"];
    let mut mismatches = Vec::new();
    compare("status", &json, schema, &mut mismatches);
    assert!(mismatches.is_empty(), "not in the CRD: {mismatches:?}");
    let missing: Vec<_> = schema["properties"]
        .as_object()
        .unwrap()
        .keys()
        .filter(|name| json.get(name).is_none())
        .collect();
    assert_eq!(
        missing,
        [
            "backup",
            "dailyGrowth",
            "dataDisputed",
            "dataDiverged",
            "decision",
            "empty",
            "join",
            "losses",
            "nextDefragmentation",
            "operation",
            "operatorLease",
            "rejections",
            "restore",
            "roleMissing"
        ],
        "only unset fields are omitted"
    );
}

/// Collects the fields of a value that are missing from its schema or have another type.
fn compare(path: &str, value: &Value, schema: &Value, mismatches: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                let path = format!("{path}.{name}");
                match schema["properties"].get(name) {
                    Some(schema) => compare(&path, field, schema, mismatches),
                    None => mismatches.push(path),
                }
            }
        }
        Value::Array(items) => {
            items.iter().for_each(|item| compare(path, item, &schema["items"], mismatches))
        }
        value => {
            let fits = match schema["type"].as_str() {
                Some("string") => value.is_string(),
                Some("integer") => value.is_i64(),
                Some("boolean") => value.is_boolean(),
                _ => false,
            };
            if !fits {
                mismatches.push(format!("{path} = {value}"));
            }
        }
    }
}

fn tables_are_plain_outside_a_terminal(up: &Up) {
    let status = up.status();
    for format in ["table", "wide"] {
        let text = up.succeed(&["status", "-o", format]);
        assert!(!text.contains('\u{1b}'), "{text:?}");
        assert_contains_all(
            &text,
            &[status.cluster_id.as_deref().unwrap(), "ready 3/3", "CONDITION", "AllMembersReady"],
        );
        for member in &status.members {
            let row = text.lines().find(|line| line.starts_with(&member.name)).unwrap();
            assert_contains_all(
                row,
                &[member.id.as_deref().unwrap(), &member.role, &member.client_url, &member.peer_url],
            );
        }
    }
}

fn tables_show_certificate_expiry(up: &Up) {
    let read = |path: &Path| Certificate::read(&fs::read_to_string(path).unwrap()).unwrap();
    let table = up.succeed(&["status"]);
    let rows: Vec<Vec<_>> = table.lines().map(|line| line.split_whitespace().collect()).collect();
    for side in ["peer", "client"] {
        let leaves = up
            .names()
            .into_iter()
            .map(|name| up.member_dir(&name).join("tls").join(side).join("tls.crt"));
        let admin_certificate = (side == "client").then(|| up.dir().join("tls/client.crt"));
        let first = leaves.chain(admin_certificate).map(|path| read(&path).until).min().unwrap();
        let authorities = fs::read_dir(up.dir().join("tls/authorities").join(side)).unwrap();
        let paths = authorities.map(|entry| entry.unwrap().path());
        let authority = paths
            .filter(|path| path.extension().is_some_and(|kind| kind == "crt"))
            .last()
            .unwrap();
        let authority = read(&authority);
        let (expire, expires) = (format!("{first:.0}"), format!("{:.0}", authority.until));
        let row = [side, "Managed", &expire, &authority.id.0, &expires, "-"];
        assert!(rows.contains(&row.to_vec()), "{row:?} is not in\n{table}");
        assert!(first < authority.until);
    }
}

fn explained_flags_are_those_of_the_processes(up: &Up) {
    let text = up.succeed(&["explain"]);
    assert_contains_all(&text, &["cluster demo: the cluster matches the spec"]);
    let json: Value = serde_json::from_str(&up.succeed(&["explain", "-o", "json"])).unwrap();
    assert_eq!(
        (json["decision"].as_str(), json["steps"].as_array().map(Vec::len)),
        (Some("Settled"), Some(0))
    );
    let members = json["members"].as_array().unwrap();
    assert_eq!(members.len(), 3);
    for member in members {
        let name = member["name"].as_str().unwrap();
        let pid = up.member_pid(name).unwrap();
        let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap();
        let running: Vec<_> = line.split('\0').skip(1).filter(|word| !word.is_empty()).collect();
        let reported: Vec<_> = member["flags"]
            .as_array()
            .unwrap()
            .iter()
            .map(|flag| flag.as_str().unwrap())
            .collect();
        // The initial members were started with `new`, but every later start uses `existing`.
        let rest = |flags: &[&str]| -> Vec<String> {
            let flags = flags.iter().filter(|flag| !flag.starts_with("--initial-cluster-state="));
            flags.map(|flag| (*flag).to_owned()).collect()
        };
        assert_eq!(rest(&reported), rest(&running), "{name}");
        assert!(reported.contains(&"--initial-cluster-state=existing"));
        for flag in reported {
            assert_contains_all(&text, &[flag]);
        }
    }
}

/// Closes the output pipe as `| head` does, but before the first write.
fn a_closed_pipe_is_not_an_error(up: &Up, expected: &str) {
    for arguments in [&["status"][..], &["status", "-o", "json"], &["member", "list"], &["explain"], &["man"]]
    {
        let (reader, writer) = pipe().unwrap();
        drop(reader);
        let output = Command::new(env!("CARGO_BIN_EXE_quorate"))
            .args(arguments)
            .env("QUORATE_DIR", up.dir())
            .stdout(Stdio::from(writer.try_clone().unwrap()))
            .output()
            .unwrap();
        let message = assert_exit_code(&output, 0);
        assert!(message.contains(expected) && !message.contains("panicked"), "{arguments:?}: {message}");
        // Close standard error too.
        let status = Command::new(env!("CARGO_BIN_EXE_quorate"))
            .args(arguments)
            .env("QUORATE_DIR", up.dir())
            .stdout(Stdio::from(writer.try_clone().unwrap()))
            .stderr(Stdio::from(writer))
            .status()
            .unwrap();
        assert_eq!(status.code(), Some(0), "{arguments:?}");
    }
}

fn waiting_shows_progress_and_honors_the_timeout(up: &Up) {
    let late = up.command(&["scale", "5", "--wait", "--timeout", "0"]);
    assert_contains_all(&assert_exit_code(&late, 5), &["timed out after 0 s", "the operation continues"]);
    let output = up.command(&["scale", "5", "--wait"]);
    assert_eq!(assert_exit_code(&output, 0), "");
    let text = String::from_utf8(output.stdout).unwrap();
    assert_contains_all(&text, &["cluster demo: size 5 → 5\n", "done: 5 of 5 members are ready\n"]);
    assert!(!text.contains('\u{1b}'), "{text:?}");
    up.succeed(&["scale", "3"]);
    // `explain` reports a wait while a member is drained. Poll, because a single observation may miss it.
    let start = Instant::now();
    loop {
        let json: Value = serde_json::from_str(&up.succeed(&["explain", "-o", "json"])).unwrap();
        if json["decision"] == "Wait" && json["operation"] == "ScaleIn" {
            let reason = json["reason"].as_str().unwrap();
            assert!(reason.contains("waiting for"), "{reason}");
            break;
        }
        assert!(start.elapsed() < Duration::from_secs(60), "{json:#}");
    }
    let output = up.command(&["scale", "3", "--wait", "--timeout", "5m"]);
    let text = String::from_utf8(output.stdout).unwrap();
    let lines: Vec<_> = text.lines().collect();
    assert!(
        lines.len() >= 3 && lines.iter().any(|line| line.starts_with("ScaleIn: removing demo-")),
        "{text}"
    );
    let mut distinct = lines.clone();
    distinct.dedup();
    assert_eq!(lines, distinct, "each reason is printed once");
}

fn without_up_the_last_status_is_marked_as_such(up: &mut Up) {
    assert_eq!(up.interrupt(), Some(0));
    assert_contains_all(&up.log(), &["stopping the members", "stopped all members"]);
    for arguments in [&["status"][..], &["status", "-o", "json"], &["member", "list", "-w", "json"]] {
        let output = up.command(arguments);
        assert_contains_all(
            &assert_exit_code(&output, 0),
            &["`quorate up` is not running in", "the last status that it wrote"],
        );
        let text = String::from_utf8(output.stdout).unwrap();
        assert!(!text.contains("quorum lost"), "{text}");
        assert!(!text.contains("is not running"), "the note must not be on standard output: {text}");
    }
    a_closed_pipe_is_not_an_error(up, "");
    let name = up.names().remove(0);
    for arguments in [
        &["scale", "5", "--wait"][..],
        &["rotate-certificates", "--wait"],
        &["restart", &name, "--wait"],
        &["replace", &name, "--wait"],
    ] {
        assert_contains_all(
            &assert_exit_code(&up.command(arguments), 4),
            &["`quorate up` is not running", "start it with `quorate up --dir"],
        );
    }
    let text = up.succeed(&["scale", "5"]);
    assert_contains_all(&text, &["size 3 → 5", "the new size takes effect when it starts"]);
    assert_contains_all(&assert_exit_code(&up.command(&["explain"]), 0), &["`quorate up` is not running"]);
}
