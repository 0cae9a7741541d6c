//! The real Flux for one namespace, with a Git repository. The controllers run outside Kubernetes, on loopback.

use std::{
    fs,
    process::{Child, Command},
};

use quorate_test::{
    kubernetes::namespace::TestNamespace,
    ports::free_port,
    tree::{self, output_text, tool},
};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::migration::adoption::until;

pub struct Flux<'n> {
    namespace: &'n TestNamespace,
    /// Holds the repository `fleet`, and the artifacts of source-controller.
    dir: TempDir,
    processes: Vec<Child>,
}

impl<'n> Flux<'n> {
    /// Starts Flux with the GitRepository `fleet`, which has the chart `etcd-cluster`.
    pub fn start(namespace: &'n TestNamespace) -> Self {
        let kubectl = &namespace.kubectl;
        let crds = format!("--filename={}", tool("flux").parent().unwrap().with_file_name("crds").display());
        kubectl.must(&["apply", "--server-side", "--force-conflicts", &crds], "");
        kubectl.eventually(&["wait", "--for=condition=Established", &crds]);

        let mut flux = Self { namespace, dir: tempfile::tempdir().unwrap(), processes: Vec::new() };
        let url = flux.serve_repository();
        flux.start_controllers();
        flux.apply(&json!({
            "apiVersion": "source.toolkit.fluxcd.io/v1",
            "kind": "GitRepository",
            "metadata": {"name": "fleet"},
            "spec": {"url": url, "ref": {"branch": "main"}, "interval": "2s"},
        }));
        flux
    }

    fn serve_repository(&mut self) -> String {
        let charts = self.dir.path().join("fleet/charts");
        fs::create_dir_all(&charts).unwrap();
        output_text(&tree::run("cp".as_ref(), &["-RL", "charts/etcd-cluster", charts.to_str().unwrap()]))
            .unwrap();
        self.git(&["init", "--initial-branch=main"]);
        self.commit(&[]);

        let address = format!("127.0.0.1:{}", free_port());
        let root = self.dir.path().display().to_string();
        self.spawn("git-server", &[&root, &address]);
        format!("http://{address}/fleet/.git")
    }

    fn start_controllers(&mut self) {
        let common = [
            "--watch-all-namespaces=false",
            "--metrics-addr=0",
            "--health-addr=0",
            "--requeue-dependency=1s",
            "--log-level=error",
        ];
        self.spawn("kustomize-controller", &common);
        self.spawn("helm-controller", &common);

        let address = format!("127.0.0.1:{}", free_port());
        let storage = [
            format!("--storage-path={}", self.dir.path().join("artifacts").display()),
            format!("--storage-addr={address}"),
            format!("--storage-adv-addr={address}"),
        ];
        fs::create_dir(self.dir.path().join("artifacts")).unwrap();
        self.spawn("source-controller", &[&common[..], &storage.each_ref().map(String::as_str)].concat());
    }

    fn spawn(&mut self, program: &str, arguments: &[&str]) {
        let mut command = Command::new(tool("flux").with_file_name(program));
        command.args(arguments).env("RUNTIME_NAMESPACE", self.namespace.kubectl.name());
        self.processes.push(command.spawn().unwrap());
    }

    fn git(&self, arguments: &[&str]) -> String {
        let mut git = Command::new("git");
        git.current_dir(self.dir.path().join("fleet"))
            .env("GIT_CONFIG_GLOBAL", "/dev/null");
        git.args(["-c", "user.name=Test", "-c", "user.email=test@example.com"])
            .args(arguments);
        output_text(&git.output().unwrap()).unwrap()
    }

    /// Commits `objects` as the contents of the directory `etcd`, and returns the commit.
    pub fn commit(&self, objects: &[&Value]) -> String {
        let dir = self.dir.path().join("fleet/etcd");
        let documents: Vec<_> = objects.iter().map(|object| format!("---\n{object}\n")).collect();
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("objects.yaml"), documents.concat()).unwrap();

        self.git(&["add", "--all"]);
        self.git(&["commit", "--allow-empty", "--message=Change the cluster"]);
        self.git(&["rev-parse", "HEAD"]).trim().to_owned()
    }

    pub fn apply(&self, object: &Value) {
        self.namespace.kubectl.must(&["apply", "--filename=-"], &object.to_string());
    }

    /// Waits until `done` accepts the status of Flux's object `demo` for its current spec, and returns that status.
    pub fn wait(&self, kind: &str, description: &str, done: impl Fn(&Value) -> bool) -> Value {
        let observe = || {
            let text = self.namespace.kubectl.must(&["get", kind, "demo", "--output=json"], "");
            let object: Value = serde_json::from_str(&text).unwrap();
            let generation = &object["metadata"]["generation"];
            let is_current = condition(&object["status"], "Ready")["observedGeneration"] == *generation;
            (is_current, object["status"].clone())
        };
        until(description, observe, |(is_current, status)| *is_current && done(status)).1
    }
}

/// Returns a condition of a status, or null.
pub fn condition(status: &Value, kind: &str) -> Value {
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    conditions
        .find(|condition| condition["type"] == kind)
        .cloned()
        .unwrap_or_default()
}

impl Drop for Flux<'_> {
    fn drop(&mut self) {
        for process in &mut self.processes {
            let _ = process.kill();
            let _ = process.wait();
        }

        // Without their controllers, these finalizers would keep the namespace forever.
        let kubectl = &self.namespace.kubectl;
        let kinds = "kustomizations,helmreleases,helmcharts,gitrepositories";
        for object in kubectl.run(&["get", kinds, "--output=name"], "").out.lines() {
            kubectl
                .run(&["patch", object, "--type=merge", r#"--patch={"metadata": {"finalizers": null}}"#], "");
        }
    }
}
