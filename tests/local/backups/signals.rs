//! Commands that are ended by a signal leave neither data nor a temporary etcd behind.

use std::{
    fs,
    os::unix::fs::{PermissionsExt, symlink},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::{binary, wait_until},
    tag,
    up::{Up, processes_below},
};
use quorate_util::files;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

const VERIFY: &[&str] = &["backup", "verify"];
const DIFF: &[&str] = &["diff", "--from", "latest"];
const RESTORE: &[&str] = &["restore", "--yes"];
const RESTORE_PREFIX: &[&str] = &["restore", "--prefix", "/app/", "--at", "latest", "--yes"];

/// A cluster with a backup, and an etcd that keeps each command waiting.
struct Fixture {
    up: Up,
    dir: TempDir,
}

impl Fixture {
    fn new() -> Self {
        let (mut up, dir) = (Up::prepare(&binary(Minor::V3_6), 3), tempfile::tempdir().unwrap());
        let store = dir.path().join("store");
        up.apply(&format!("backup: {{store: {{url: '{}'}}, schedule: 0 0 29 2 *}}", store.display()), "");
        up.run();
        up.wait_ready(3);
        up.succeed(&["backup"]);
        // The temporary etcd trusts the wrong CA, so it runs but never accepts its command. A trial passes.
        let (etcd, ca) = (dir.path().join("etcd"), up.dir().join("tls/ca.crt"));
        let script = format!(
            "#!/bin/sh\ncase $* in *--name=trial*) exec {0} \"$@\" ;; esac\nexec {0} \"$@\" --trusted-ca-file={1}\n",
            up.binary.path.display(),
            ca.display()
        );
        fs::write(&etcd, script).unwrap();
        fs::set_permissions(&etcd, fs::Permissions::from_mode(0o755)).unwrap();
        symlink(up.binary.path.with_file_name("etcdutl"), dir.path().join("etcdutl")).unwrap();
        fs::create_dir(dir.path().join("tmp")).unwrap();
        Self { up, dir }
    }

    fn tmp(&self) -> PathBuf {
        self.dir.path().join("tmp")
    }

    /// Returns the scratch directories that exist.
    fn scratch(&self) -> Vec<PathBuf> {
        let own = quorate_standalone::supervisor::cluster_dir::ClusterDir::new(self.up.dir());
        let temporary = files::names(&self.tmp()).unwrap().into_iter().map(|name| self.tmp().join(name));
        temporary
            .chain([own.verifying(), own.restoring()])
            .filter(|dir| dir.exists())
            .collect()
    }

    /// Returns the temporary etcd processes, which unlike etcdutl have a directory with certificates.
    fn temporary_etcds(&self) -> Vec<i32> {
        let has = |pid: &i32| Path::new(&format!("/proc/{pid}/cwd/alone")).exists();
        self.scratch().iter().flat_map(|dir| processes_below(dir)).filter(has).collect()
    }

    /// Starts a command through `wrapper`, and waits until it has started another temporary etcd.
    fn start(&self, wrapper: &[&str], arguments: &[&str]) -> (Child, i32) {
        let before = self.temporary_etcds();
        let mut child = Command::new(wrapper[0])
            .args(&wrapper[1..])
            .arg(&self.up.quorate)
            .args(arguments)
            .env("QUORATE_ETCD", self.dir.path().join("etcd"))
            .env("QUORATE_DIR", self.up.dir())
            .env("TMPDIR", self.tmp())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        // Nobody reads the output, as after a terminal or a pipe was closed.
        drop((child.stdout.take(), child.stderr.take()));
        let mut etcd = None;
        wait_until("the temporary etcd runs", || {
            assert_eq!(child.try_wait().unwrap(), None, "{arguments:?}");
            etcd = self.temporary_etcds().into_iter().find(|pid| !before.contains(pid));
            etcd.is_some()
        });
        (child, etcd.unwrap())
    }
}

/// Runs a command with the default action for SIGHUP, even if the tests run under `nohup`.
const DIRECT: &[&str] = &["env", "--default-signal=HUP"];

/// Sends a signal, waits until the command and its etcd have exited, and returns the exit code.
fn stop_with((mut child, etcd): (Child, i32), signal: Signal) -> Option<i32> {
    kill_process(Pid::from_child(&child), signal).unwrap();
    let code = child.wait().unwrap().code();
    wait_until("the temporary etcd exits", || fs::read_link(format!("/proc/{etcd}/cwd")).is_err());
    code
}

#[tag(soak)]
#[test]
fn no_signal_leaves_data_behind() {
    let stage = Fixture::new();
    for (arguments, signal) in [
        (VERIFY, Signal::HUP),
        (VERIFY, Signal::QUIT),
        (DIFF, Signal::HUP),
        (DIFF, Signal::TERM),
        (RESTORE, Signal::HUP),
        (RESTORE_PREFIX, Signal::QUIT),
    ] {
        let running = stage.start(DIRECT, arguments);
        assert!(
            stage
                .scratch()
                .iter()
                .all(|dir| dir.metadata().unwrap().permissions().mode() & 0o077 == 0)
        );
        assert_eq!(
            (stop_with(running, signal), stage.scratch()),
            (Some(1), vec![]),
            "{arguments:?} {signal:?}"
        );
    }

    let mut live = stage.start(&["nohup"], VERIFY);
    kill_process(Pid::from_child(&live.0), Signal::HUP).unwrap();
    // Neither is a directory of a killed command.
    let (other, link) = (stage.tmp().join("quorate-notes"), stage.tmp().join(format!("quorate-{:032}", 0)));
    fs::create_dir_all(other.join("kept")).unwrap();
    fs::set_permissions(&other, fs::Permissions::from_mode(0o700)).unwrap();
    symlink(&other, link).unwrap();
    let retained = stage.scratch();
    for arguments in [VERIFY, DIFF, RESTORE] {
        assert_eq!(stop_with(stage.start(DIRECT, arguments), Signal::KILL), None);
        assert_eq!(
            stage.scratch().len(),
            retained.len() + 1,
            "{arguments:?} removes what its predecessor left"
        );
    }
    assert!(
        stage
            .up
            .prepared(&["backup", "list"])
            .env("TMPDIR", stage.tmp())
            .output()
            .unwrap()
            .status
            .success()
    );
    assert_eq!((stage.scratch(), stage.temporary_etcds()), (retained, vec![live.1]));
    assert!(other.join("kept").exists() && live.0.try_wait().unwrap().is_none());
    assert_eq!(stop_with(live, Signal::INT), Some(1));
}
