//! `quorate restore` follows `spec.bootstrap.from`, as `quorate up` does.

use std::fs;

use quorate_plan::version::Minor;
use quorate_test::{
    history::{History, put},
    output::{assert_contains_all, assert_exit_code, succeeds},
    tag,
    up::Up,
};

use crate::backups::continuous::policy;

#[tag(soak)]
#[test]
fn each_field_of_the_source_applies_unless_a_flag_overrides_it() {
    let mut history = History::begin(Minor::V3_6, &[], vec![put("first", 0)]);
    history.record(&[], [vec![put("order", 0)], vec![put("mistake", 0)]]);
    let (store, empty) = (history.store(), tempfile::tempdir().unwrap());
    let restore = |new: &Up, name: &str, fields: &str, flags: &[&str]| {
        let (file, port) = (new.dir().with_file_name("copy.yaml"), new.port.to_string());
        let text = format!(
            "apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata: {{name: {name}}}\n\
             spec: {{size: 3, version: {}, {fields}}}\n",
            new.binary.version
        );
        fs::write(&file, text).unwrap();
        // A new cluster does not overwrite another manifest.
        if !new.dir().join("lock").exists() {
            quorate_util::files::remove(&new.dir().join("cluster.yaml")).unwrap();
        }
        let (file, etcd) = (file.to_str().unwrap(), new.binary.path.to_str().unwrap());
        new.command(&[&["restore", "--yes", "-f", file, "--etcd", etcd, "--port", &port], flags].concat())
    };
    let new = || Up::prepare(&quorate_test::etcd::binary(Minor::V3_6), 3);
    let from =
        |more: &str| format!("bootstrap: {{from: {{store: {{url: 'file://{}'}}, {more}}}}}", store.display());
    let elsewhere = |more: &str| format!("{}, {}", from(more), policy(empty.path()));
    for (fields, flags, revision) in [
        (from("cluster: _/demo"), &[][..], 4),
        (elsewhere("cluster: _/demo, at: '3'"), &[], 3),
        (elsewhere("at: '3'"), &["--at", "latest"], 4),
        (elsewhere("at: '9', nearest: true"), &[], 4),
    ] {
        let output = succeeds(&restore(&new(), "copy", &fields, flags));
        assert_contains_all(&output, &[&format!("at revision {revision}\n")]);
    }
    for more in ["timeline: abc", "optional: true"] {
        assert_exit_code(&restore(&new(), "copy", &from(more), &[]), 4);
    }

    let beside = |more: &str| format!("{}, {}", from(more), policy(&store));
    for (more, flags, intent) in [
        ("drill: true", &[][..], "drill"),
        ("drill: true", &["--supersede"], "successor"),
        ("at: latest", &[], "successor"),
    ] {
        let new = new();
        succeeds(&restore(&new, "demo", &beside(more), flags));
        assert_contains_all(
            &fs::read_to_string(new.dir().join("record.yaml")).unwrap(),
            &[&format!("intent: {intent}")],
        );
    }
}
