//! The commands for backups on a workstation that lacks the hosts' store, and on a host.

use std::{
    cell::RefCell,
    fs,
    process::{Command, Output},
};

use quorate_test::{
    clock::Clock,
    hosts::{Hosts, etcds},
    tag,
};

fn spec(store: &str) -> String {
    format!("size: 3, backup: {{store: {{url: 'file://{store}'}}, schedule: 0 0 29 2 *}}")
}

#[tag(soak)]
#[test]
fn a_store_in_a_directory_is_used_only_where_it_is_shared() {
    let (hosts, failed) = (Hosts::prepare(3), RefCell::new(Vec::new()));
    let expect = |step: &str, output: Output, code: i32, words: &str| {
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.code() != Some(code) || !text.contains(words) {
            eprintln!("{step}: expected {code} and {words:?}, got {}\n{text}", output.status);
            failed.borrow_mut().push(step.to_owned());
        }
    };
    let here = |line: &str, code: i32, words: &str| {
        expect(line, hosts.command(&Vec::from_iter(line.split(' '))), code, words);
    };
    let on_host = |script: &str, code: i32, words: &str| {
        let mut shell = hosts.prepared(&["exec", "2", "sh", "-ec", script]);
        shell
            .env_remove("QUORATE_ETCD")
            .env("PATH", "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");
        expect(script, shell.output().unwrap(), code, words);
    };

    // Every machine has its own /tmp.
    let dir = tempfile::tempdir_in("/tmp").unwrap();
    let unshared = dir.path().display().to_string();
    hosts.up(&spec(&unshared), 3);
    assert!(
        !hosts
            .wait_for_message("one directory on host1, another on host2, another on host3")
            .is("BackedUp")
    );
    on_host("quorate restore --dry-run", 4, "the hosts do not share the backup store");
    for line in
        ["backup", "backup list", "backup verify", "backup choose", "restore --yes", "diff --from latest"]
    {
        here(line, 3, "run the command as root on host1");
    }
    let own = hosts.temp_dir.path().join("store").display().to_string();
    here(&format!("backup --store {own}"), 0, "verified  yes");
    here(&format!("restore --store {own} --yes"), 0, "old data");
    assert_eq!(
        fs::read_dir(&unshared).unwrap().count(),
        0,
        "a command took this directory for the hosts' store"
    );
    hosts.wait_healthy();

    let output = hosts.try_up(&spec("/var/share/etcd"), 3, 180);
    assert!(
        output.status.success() && !format!("{output:?}").contains("mount the same directory"),
        "{output:?}"
    );
    on_host("quorate backup", 0, "verified  yes");
    hosts.wait("the cluster is backed up", |status| status.is("BackedUp"));
    here("backup", 3, "this machine cannot use the hosts' backup store /var/share/etcd");
    on_host("quorate backup verify --store /var/share/etcd", 0, "RESULT");
    let drill = format!(
        "{{apiVersion: quorate.dev/v1alpha1, kind: EtcdCluster, metadata: {{name: demo}}, spec: {{size: 3, version: {}}}}}",
        hosts.binary.version
    );
    hosts.sh(2, &format!("printf '%s\\n' --- '{drill}' >/srv/drill.yaml"));
    on_host(
        "quorate restore --drill -f /srv/drill.yaml --dir /srv/drill --store /var/share/etcd --port 12379",
        0,
        "restored",
    );

    let clock = Clock::find();
    clock.set(5 * 3600);
    for arguments in [&["backup", "--store", &own][..], &["usage"]] {
        let mut command = Command::new(&hosts.quorate);
        command
            .args(arguments)
            .env("QUORATE_DIR", hosts.dir())
            .envs(clock.environment());
        expect("a fast clock", command.output().unwrap(), 3, "minutes ahead of the hosts' clocks");
    }
    assert!(hosts.wait("a status", |status| status.backup.is_some()).is("BackedUp"));

    hosts.succeed(&["down", "--wipe", "--yes"]);
    let (manifest, etcds) = (hosts.manifest("size: 3", 3), etcds());
    here(
        &format!("restore -f {manifest} --store {own} --etcd {etcds} --dry-run"),
        0,
        "dry run: nothing was changed",
    );
    hosts.sh(1, "[ ! -e /var/lib/quorate/register.json ]");
    assert_eq!(failed.take(), [""; 0]);
}
