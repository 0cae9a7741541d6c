//! A cluster with TLS and authentication that the tests reach only through the API server.

use std::{
    cell::RefCell,
    fmt::Debug,
    io::{BufRead, BufReader, Write},
    net::TcpStream,
    process::{Child, Command, Stdio},
};

use quorate_plan::status::{ClusterStatus, MemberStatus};
use quorate_test::{
    SECONDS,
    kubectl::kubectl_path,
    kubernetes::namespace::TestNamespace,
    scenario::{
        Platform,
        client::{Endpoint, Files, Login},
        observer::Network,
    },
};

use crate::{backups::timelines::RARELY, migration::adoption::until};

pub const SECURE: [&str; 2] = ["tls: {}", "auth: {mode: Enabled}"];

/// A namespace for the cluster `demo` and its backup store.
pub struct Site {
    pub namespace: TestNamespace,
    /// The fields of a Pod spec that place the members and the backup Pods.
    placement: &'static str,
    /// The spec of every PVC.
    claim: String,
    forwards: RefCell<Vec<Child>>,
}

impl Site {
    /// Uses the default StorageClass if `class` is `None`.
    pub fn new(namespace: TestNamespace, class: Option<&str>, placement: &'static str) -> Self {
        let class = class.map(|class| format!("storageClassName: '{class}', ")).unwrap_or_default();
        let claim =
            format!("{{{class}accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 4Gi}}}}}}");
        Self { namespace, placement, claim, forwards: RefCell::default() }
    }

    /// Applies the cluster with further `fields`, and waits until it is ready.
    pub fn apply(&self, fields: &[&str]) {
        let Self { namespace, placement, claim, .. } = self;
        let store = format!(
            "{{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {{name: backups}}, spec: {claim}}}"
        );
        namespace.kubectl.must(&["apply", "--filename", "-"], &format!("---\n{store}"));

        let own = format!(
            "size: 3\nstorage: {{volumeClaimTemplate: {{spec: {claim}}}}}\npodTemplate: {{spec: {{{placement}}}}}"
        );
        namespace.apply("demo", &[&[own.as_str()], fields].concat().join("\n"));
        namespace.wait_applied();
    }

    /// Applies the cluster with a change log.
    pub fn apply_recorded(&self) {
        let backup = format!("backup: {{store: {{claimName: backups}}, {RARELY}, continuous: true}}");
        self.apply(&[SECURE[0], SECURE[1], &backup]);
        self.wait_for_backups();
    }

    pub fn wait_for_backups(&self) {
        self.namespace
            .wait_up_to("demo", "backups and the change log work", SECONDS(360), |status| {
                status.is("Ready") && status.is("Recording") && status.is("BackedUp")
            });
    }

    /// Writes a key as the administrator.
    pub fn put(&self, key: &str, value: &str) {
        self.as_admin(|login, endpoint| login.put(endpoint, key, value));
    }

    pub fn get(&self, key: &str) -> Option<String> {
        self.as_admin(|login, endpoint| login.get(endpoint, key)).remove(key)
    }

    /// Returns the current revision, which the status shows only with a delay.
    pub fn revision(&self) -> i64 {
        let mut stream = TcpStream::connect(self.forward(&self.namespace.leader(), 2381).unwrap()).unwrap();
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();

        let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
        let value = lines
            .find_map(|line| line.strip_prefix("etcd_debugging_mvcc_current_revision ")?.parse::<f64>().ok());
        value.unwrap() as i64
    }

    /// Returns a local address for a port of a Pod. Each call needs a new kubectl, which exits when a connection is reset.
    fn forward(&self, pod: &str, port: u16) -> Result<String, String> {
        let mut command = Command::new(kubectl_path());
        command.args([
            "port-forward",
            "--namespace",
            self.namespace.kubectl.name(),
            "--address=127.0.0.1",
            pod,
        ]);
        let mut forward = command
            .arg(format!(":{port}"))
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();

        let mut line = String::new();
        BufReader::new(forward.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        self.forwards.borrow_mut().push(forward);
        line.split(' ')
            .nth(2)
            .map(str::to_owned)
            .ok_or_else(|| format!("cannot forward a port to {pod}"))
    }

    fn client_endpoint(&self, member: &str) -> Result<Endpoint, String> {
        let server_name = Some(format!("demo.{}.svc", self.namespace.kubectl.name()));
        Ok(Endpoint { url: format!("https://{}", self.forward(member, 2384)?), server_name })
    }

    fn as_admin<T: Debug>(&self, request: impl Fn(&Login, &Endpoint) -> Result<T, String>) -> T {
        let attempt = || {
            let status = self.namespace.status("demo");
            let is_ready = |member: &&MemberStatus| member.ready && self.namespace.pod_ready(&member.name);
            let member = status.members.iter().find(is_ready).ok_or("no member is ready")?;
            request(&Login::certificate(&self.admin_files())?, &self.client_endpoint(&member.name)?)
        };
        until("the request succeeded", attempt, Result::is_ok).unwrap()
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        for mut forward in self.forwards.take() {
            // The process may have exited with its Pod.
            let _ = forward.kill();
            let _ = forward.wait();
        }
    }
}

impl Platform for Site {
    fn create(&mut self, fields: &[&str]) {
        self.apply(fields);
    }

    fn endpoint(&self, member: &MemberStatus) -> Endpoint {
        self.client_endpoint(&member.name).unwrap()
    }

    fn change_spec(&mut self, fields: &[&str], _: Option<&str>) {
        self.apply(fields);
    }

    fn add_user(&mut self, fields: &[&str], manifest: &str) {
        self.namespace.add_user(fields, manifest);
    }

    fn flags(&self, command: &str) -> Vec<String> {
        self.namespace.flags(command)
    }

    fn published_status(&self) -> Option<ClusterStatus> {
        self.namespace.published_status()
    }

    fn admin_files(&self) -> Files {
        self.namespace.admin_files()
    }

    fn user_files(&self) -> Files {
        self.namespace.user_files()
    }

    fn network(&self) -> Option<Box<dyn Network>> {
        None
    }

    fn process(&self, member: &MemberStatus) -> String {
        self.namespace.process(member)
    }

    fn has_storage(&self, member: &MemberStatus) -> bool {
        self.namespace.has_storage(member)
    }

    fn lose(&mut self, members: &[&MemberStatus]) {
        self.namespace.lose(members);
    }

    fn after_recovery(&mut self, survivor: &MemberStatus, output: &str) {
        self.namespace.after_recovery(survivor, output);
    }

    fn logs(&self) -> String {
        self.namespace.logs()
    }

    fn diagnostics(&self) -> String {
        self.namespace.diagnostics()
    }
}
