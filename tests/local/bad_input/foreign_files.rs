//! A cluster directory that has files of the user, or a path with unusual characters.

use std::{fs, os::unix::fs::PermissionsExt, path::Path};

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::{binary, wait_until},
    output::{assert_contains_all, assert_exit_code},
    tag,
    up::{Up, command},
    users::user,
};

use super::{edits::a_misspelled_kind_deletes_no_user, manifest_of};

const TEXT: &str = "the user's own";

fn plant(dir: &Path, names: &[&str]) {
    for name in names {
        let path = dir.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, TEXT).unwrap();
    }
}

#[track_caller]
fn assert_kept(dir: &Path, names: &[&str]) {
    for name in names {
        assert_eq!(fs::read_to_string(dir.join(name)).ok().as_deref(), Some(TEXT), "{name}");
    }
}

#[test]
fn no_cluster_is_created_over_the_users_files() {
    let home = tempfile::tempdir().unwrap();
    let manifest = home.path().join("wanted.yaml");
    fs::write(&manifest, manifest_of("demo", "{size: 3}")).unwrap();

    for name in
        ["restored/a", "members/ann/a", "tls/ca.crt", "status.yaml", "cluster.yaml", "lock", ".verify/a"]
    {
        let dir = tempfile::tempdir().unwrap();
        plant(dir.path(), &[name]);

        for more in [&[][..], &["--dry-run"]] {
            let up = [&["up", "-f", manifest.to_str().unwrap()], more].concat();
            let output = assert_exit_code(&command(&up, Some(dir.path())), 3);
            assert_contains_all(&output, &["Quorate did not create", name.trim_end_matches("/a"), "--dir"]);
        }
        let output = assert_exit_code(&command(&["down", "--wipe", "--yes"], Some(dir.path())), 4);
        assert_contains_all(&output, &["no cluster found"]);

        assert_kept(dir.path(), &[name]);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "{name}");
    }
}

#[test]
fn nothing_is_deleted_by_mistake() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    up.apply("auth: {mode: Enabled}", &user("app", "{prefix: /app/, may: Read}"));
    up.run();
    up.wait_ready(3);

    other_users_cannot_read_the_records(&up);
    a_misspelled_kind_deletes_no_user(&up);
    a_wipe_asks_first_and_deletes_only_what_quorate_created(&mut up);
}

fn other_users_cannot_read_the_records(up: &Up) {
    let dir = up.dir();
    for name in ["cluster.yaml", "record.yaml", &format!("members/{}/member.yaml", up.leader())] {
        assert_eq!(fs::metadata(dir.join(name)).unwrap().permissions().mode() & 0o007, 0, "{name}");
    }
}

fn a_wipe_asks_first_and_deletes_only_what_quorate_created(up: &mut Up) {
    let dir = up.dir();
    let own =
        ["restored/a", "replaced/a/b", "members/notes", "members/.git/a", "tls/my.key", "snapshots/a.db"];
    plant(&dir, &own);
    up.interrupt();
    up.run();
    up.wait_ready(3);
    let store = dir.join("snapshots").display().to_string();
    up.succeed(&["backup", "--to", &store]);

    let output = assert_exit_code(&up.command(&["restore", "--from", &store, "--yes"]), 3);
    assert_contains_all(&output, &["Quorate did not create", "restored"]);
    let output = assert_exit_code(&up.command(&["down", "--wipe"]), 3);
    assert_contains_all(&output, &["will be DELETED", "--yes"]);
    up.wait_ready(3);

    let members = up.names();
    let log_offset = up.log().len();
    up.succeed(&["down", "--wipe", "--yes"]);
    assert_kept(&dir, &own);
    for name in
        ["record.yaml", "tls/authorities", "tls/..data", "users/app", &format!("members/{}", members[0])]
    {
        assert!(fs::symlink_metadata(dir.join(name)).is_err(), "{name}");
    }
    assert_contains_all(&up.succeed(&["backup", "list", "--from", &store]), &["demo"]);

    // `up` does not offer to start the deleted members.
    let log = || up.log().split_off(log_offset);
    wait_until("`up` has logged its last line", || log().contains("stopped all members"));
    assert!(!log().contains("start them again"), "{}", log());
}

#[tag(soak)]
#[test]
fn a_path_is_not_read_as_a_list_or_a_url() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    let dir = up.dir().with_file_name("Smith, J? 100% #1");
    fs::rename(up.dir(), &dir).unwrap();
    up.name = "Smith, J? 100% #1";
    up.run();
    up.wait_ready(3);
    assert!(fs::metadata(up.member_dir(&up.leader()).join("etcd.log")).unwrap().len() > 0);

    let store = dir.join("a, b% #2").display().to_string();
    assert_contains_all(&up.succeed(&["backup", "--to", &store]), &["verified  yes"]);
    up.succeed(&["restore", "--from", &store, "--yes"]);
    up.wait_ready(3);
}

#[test]
fn a_control_character_in_a_manifest_does_not_reach_the_terminal() {
    let dir = tempfile::tempdir().unwrap();
    let manifest = dir.path().join("a.yaml");
    fs::write(&manifest, manifest_of("demo", r#"{size: 3, "\e[2J": 1}"#)).unwrap();

    let output = assert_exit_code(&command(&["validate", "-f", manifest.to_str().unwrap()], None), 3);
    assert!(output.contains("[2J") && !output.contains('\u{1b}'), "{output:?}");
}
