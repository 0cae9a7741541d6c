//! Runs the operator as a child process that can reach the API server only through the proxy.

use std::{
    fs::File,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    sync::Arc,
};

use quorate_test::{hosts::succeeded, ports::free_port};
use tempfile::TempDir;

use super::{connection::Connection, proxy::Proxy, script::Script};

/// How many log lines are printed when a test fails.
const PRINTED_LINES: usize = 40;

pub struct Operator {
    child: Child,
    log: PathBuf,
    /// Where the process serves its metrics.
    address: String,
    /// The process's connection through the proxy.
    pub connection: Arc<Connection>,
    _dir: TempDir,
}

impl Operator {
    /// Starts an operator that manages `namespaces`. With an `identity`, it takes part in leader election in
    /// the first namespace.
    pub fn start(proxy: &Proxy, namespaces: &[&str], script: Script, identity: Option<&str>) -> Self {
        Self::start_binary(Path::new(env!("CARGO_BIN_EXE_quorate")), proxy, namespaces, script, identity)
    }

    /// Like `start`, with another build of `quorate`.
    pub fn start_binary(
        binary: &Path,
        proxy: &Proxy,
        namespaces: &[&str],
        script: Script,
        identity: Option<&str>,
    ) -> Self {
        let (connection, server) = proxy.connect(script);
        let dir = tempfile::tempdir().unwrap();
        let kubeconfig = dir.path().join("kubeconfig");
        let log = dir.path().join("log");
        std::fs::write(&kubeconfig, config(&server)).unwrap();

        let address = format!("127.0.0.1:{}", free_port());
        let mut command = Command::new(binary);
        command
            .args(["operator", "--image", "quorate:dev", "--cluster-domain", "cluster.local"])
            .args(["--lease-namespace", namespaces[0], "--http", &address])
            .args(namespaces.iter().flat_map(|namespace| ["--namespace", namespace]))
            .env("KUBECONFIG", &kubeconfig)
            .stdout(Stdio::null())
            .stderr(File::create(&log).unwrap());
        match identity {
            Some(identity) => command.args(["--identity", identity]),
            None => command.arg("--no-leader-election"),
        };

        let child = command.spawn().unwrap();
        connection.set_pid(child.id());
        Self { child, log, address, connection, _dir: dir }
    }

    /// Returns the exit status if the process has exited.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().unwrap()
    }

    /// Kills the process.
    pub fn kill(mut self) {
        self.child.kill().unwrap();
    }

    pub fn metrics(&self) -> String {
        let url = format!("http://{}/metrics", self.address);
        succeeded(Command::new("curl").args(["--fail", "--noproxy", "*", &url]).output().unwrap())
    }

    /// Returns the process's log.
    pub fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Operator {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            let log = self.log();
            let lines: Vec<_> = log.lines().collect();
            let last = lines[lines.len().saturating_sub(PRINTED_LINES)..].join("\n");
            eprintln!("the operator wrote {:#?} and logged\n{last}", self.connection.writes());
        }
    }
}

fn config(server: &str) -> String {
    format!(
        "apiVersion: v1
kind: Config
clusters: [{{name: c, cluster: {{server: \"{server}\"}}}}]
contexts: [{{name: c, context: {{cluster: c, user: nobody}}}}]
current-context: c
users: [{{name: nobody, user: {{}}}}]
"
    )
}
