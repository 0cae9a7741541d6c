//! Helpers for the source cluster of a migration: its certificates, and a client with a watch and a lease.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use quorate_plan::status::ClusterStatus;
use tempfile::{NamedTempFile, TempDir};

use crate::{
    etcd::{Binary, wait_until},
    hosts::succeeded,
};

/// Returns a predicate that holds when the `Joined` condition has this reason and no operation is running.
pub fn at(reason: &str) -> impl Fn(&ClusterStatus) -> bool {
    move |status| {
        status.operation.is_none()
            && status.condition("Joined").is_some_and(|condition| condition.reason == reason)
    }
}

/// Creates typical OpenSSL certificates: ca.crt with a PKCS#1 RSA key, and client.crt for the user root. The
/// latter is copied to tls.crt as the server certificate.
pub fn certificates(names: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let script = format!(
        "openssl genrsa -traditional -out ca.key 2048
         openssl req -x509 -key ca.key -subj /C=DE/O=Old/CN=old -days 30 -out ca.crt
         openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout client.key -subj /CN=root -CA ca.crt -CAkey ca.key \
           -addext 'subjectAltName={names}' -addext basicConstraints=CA:FALSE -out client.crt
         cp client.crt tls.crt; cp client.key tls.key"
    );

    succeeded(Command::new("sh").current_dir(&dir).args(["-ec", &script]).output().unwrap());
    dir
}

/// Returns the etcd flags that enable client TLS and peer TLS with the certificates in two directories.
pub fn tls_flags(clients: &Path, peers: &Path) -> Vec<String> {
    let mut flags = Vec::new();
    for (side, dir) in [("", clients), ("peer-", peers)] {
        for (flag, file) in [("cert", "tls.crt"), ("key", "tls.key"), ("trusted-ca", "ca.crt")] {
            flags.push(format!("--{side}{flag}-file={}", dir.join(file).display()));
        }
    }

    flags.extend(["--client-cert-auth".into(), "--peer-client-cert-auth".into()]);
    flags
}

/// etcdctl with preset flags.
#[derive(Clone)]
pub struct Etcdctl {
    binary: PathBuf,
    flags: String,
}

impl Etcdctl {
    pub fn new(binary: &Binary, endpoints: &[String], flags: &str) -> Self {
        Self {
            binary: binary.path.with_file_name("etcdctl"),
            flags: format!(
                "--endpoints={} --dial-timeout=10s --command-timeout=10s {flags}",
                endpoints.join(",")
            ),
        }
    }

    pub fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(&self.binary);
        command.args(self.flags.split_whitespace()).args(arguments.split(' '));
        command
    }

    #[track_caller]
    pub fn run(&self, arguments: &str) -> String {
        succeeded(self.command(arguments).output().unwrap()).trim().to_owned()
    }
}

/// A client that watches the keys that loads write, and keeps a ten-second lease alive.
pub struct Watcher {
    etcdctl: Etcdctl,
    events: NamedTempFile,
    children: [Child; 2],
}

impl Watcher {
    pub fn start(etcdctl: Etcdctl) -> Self {
        let events = NamedTempFile::new().unwrap();
        let lease = etcdctl.run("lease grant 10").split(' ').nth(1).unwrap().to_owned();

        let spawn =
            |arguments: &str, stdout: Stdio| etcdctl.command(arguments).stdout(stdout).spawn().unwrap();
        let children = [
            spawn(&format!("lease keep-alive {lease}"), Stdio::null()),
            spawn("watch --prefix load/ --rev=1", events.reopen().unwrap().into()),
        ];

        etcdctl.run(&format!("put leased yes --lease={lease}"));
        // etcdctl exits if it opens its watch while the member has no leader, as during a leadership transfer.
        etcdctl.run("put load/watched yes");
        wait_until("the watch is open", || {
            fs::read_to_string(events.path()).unwrap().contains("load/watched")
        });

        Self { etcdctl, events, children }
    }

    /// Asserts that the lease never expired and that the watch has seen every key.
    pub fn finish(mut self) {
        assert_eq!(self.etcdctl.run("get leased --print-value-only"), "yes");

        let keys = self.etcdctl.run("get --prefix load/ --keys-only");
        wait_until("the watch has seen every key", || {
            let seen = fs::read_to_string(self.events.path()).unwrap();
            let seen: std::collections::BTreeSet<_> = seen.lines().collect();
            let is_complete = keys.split_whitespace().all(|key| seen.contains(key));
            assert!(is_complete || self.children[1].try_wait().unwrap().is_none(), "etcd ended the watch");
            is_complete
        });
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        for child in &mut self.children {
            if child.kill().is_ok() {
                let _ = child.wait();
            }
        }
    }
}
