//! A cluster as in the production checklist: TLS, authentication, a user, and encrypted backups with a change log in S3.

use std::{
    fs,
    path::PathBuf,
    process::{Child, Command},
};

use etcd_client::Client;
use quorate_plan::status::ClusterStatus;
use quorate_test::{
    SECONDS,
    cloud::Cloud,
    kubectl::kubectl_path,
    kubernetes::namespace::{TestNamespace, secret},
    load::connect_with,
    ports::free_port,
    terminal::Terminal,
    tree,
    users::app,
};
use quorate_util::yaml;
use serde_json::{Value, json};

use crate::{backups::s3, migration::adoption::until};

pub const ETCDCTL: &str = "troubleshooting/README#run-etcdctl-as-an-administrator";
const APPLY: [&str; 3] = ["apply", "--filename", "-"];

pub struct Site {
    pub home: TestNamespace,
    _cloud: Cloud,
    pub terminal: Terminal,
    store_secret: String,
    /// The spec in the administrator's saved manifest.
    pub spec: Value,
}

/// A `kubectl port-forward`, which ends when dropped.
pub struct Forward(Child);

impl Drop for Forward {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Site {
    /// Starts the cluster `demo`, with `more` in its spec. The private key is only in the terminal's directory.
    pub fn start(prefix: &str, more: &str) -> Self {
        let home = TestNamespace::new(prefix);
        let keygen = tree::tool("age").with_file_name("age-keygen");
        let terminal = Terminal::open(&[("kubectl", &kubectl_path()), ("age-keygen", &keygen)]);
        let namespace = home.kubectl.name();
        terminal
            .set("etcd-demo", namespace)
            .set("NAMESPACE", namespace)
            .set("CLUSTER", "demo");
        terminal.set("my-bucket", "backups").set("PREFIX", "/app/");

        home.kubectl.must(&APPLY, &app("app", "secret: {}"));
        home.apply("demo", &format!("size: 3\nauth: {{mode: Enabled}}\n{more}"));
        home.wait_applied();

        let (_cloud, secret) = s3(&home, &terminal.path("buckets"));
        for (name, value) in _cloud.settings().iter().filter(|(name, _)| name.starts_with("AWS_")) {
            terminal.export(name, value);
        }

        let recipient = terminal.sh("age-keygen -o key.txt 2>/dev/null; age-keygen -y key.txt");
        let mut spec: Value =
            serde_json::from_str(&home.kubectl.must(&["get", "etcd/demo", "-o=jsonpath={.spec}"], ""))
                .unwrap();
        spec["backup"] = json!({
            "store": {"url": "s3://backups/etcd", "secretName": "backup-keys"},
            "schedule": "0 0 29 2 *",
            "continuous": true,
            "encryption": {"recipients": [recipient.trim()], "includeCredentials": true},
        });

        let store_secret = secret.replace("name: s3", "name: backup-keys");
        let site = Self { home, _cloud, terminal, store_secret, spec };
        site.create_store_secret();
        site.patch(&site.spec.to_string());
        site.wait_healthy();
        site.fetch_credentials();
        site
    }

    pub fn create_store_secret(&self) {
        self.home.kubectl.must(&APPLY, &self.store_secret);
    }

    /// Merges YAML into the cluster's spec.
    pub fn patch(&self, spec: &str) {
        let patch = json!({"spec": yaml::from_str::<Value>(spec).unwrap()}).to_string();
        self.home
            .kubectl
            .must(&["patch", "etcd/demo", "--type=merge", "--patch", &patch], "");
    }

    pub fn wait(&self, description: &str, done: impl Fn(&ClusterStatus) -> bool) {
        println!("{description} after {:.1?}", self.home.wait_up_to("demo", description, SECONDS(360), done));
    }

    pub fn wait_for_reason(&self, kind: &str, reason: &str) {
        self.wait(reason, |status| status.condition(kind).is_some_and(|found| found.reason == reason));
    }

    pub fn wait_healthy(&self) {
        self.home.wait_applied();
        self.wait("the cluster is healthy", |status| {
            ["Ready", "SpecApplied", "AuthReady", "BackedUp", "Recording"]
                .iter()
                .all(|kind| status.is(kind))
        });
    }

    /// Gives the application its current credentials. It keeps them until the next call.
    pub fn fetch_credentials(&self) {
        let ca = |name| secret(&self.home, name).map(|data| data["ca.crt"].clone());
        until("the user has the current CA", || ca("app-etcd") == ca("demo-client"), |same| *same);

        for (name, text) in secret(&self.home, "app-etcd").unwrap() {
            fs::write(self.terminal.path(&name.replace("tls.", "client.")), text).unwrap();
        }
        fs::write(self.terminal.path("name"), format!("demo.{}.svc", self.home.kubectl.name())).unwrap();
    }

    /// Connects to the leader as the application.
    pub fn client(&self) -> Client {
        let url = format!("https://{}:2384", self.home.address(&self.home.leader()));
        self.home.wait_for(connect_with(&url, &self.terminal.path(""))).unwrap()
    }

    /// Writes the application's key, and returns the revision.
    pub fn put(&self, value: &str) -> i64 {
        self.home
            .wait_for(self.client().put("/app/key", value, None))
            .unwrap()
            .header()
            .unwrap()
            .revision()
    }

    /// Reads the application's key.
    pub fn get(&self) -> String {
        let found = self.home.wait_for(self.client().get("/app/key", None)).unwrap();
        found.kvs().iter().map(|pair| pair.value_str().unwrap()).collect()
    }

    /// Writes the application's key, and waits until the store has that write.
    pub fn put_and_record(&self, value: &str) {
        let revision = format!("-{} ", self.put(value));
        let list = "quorate backup list --store s3://my-bucket/etcd";
        self.terminal
            .sh(&format!("until [[ $({list}) = *'{revision}'* ]]; do sleep 2; done"));
    }

    /// Connects the terminal's etcdctl to a member.
    pub fn connect(&self, member: &str) -> Forward {
        let terminal = self.terminal.set("MEMBER", member).set("23790", &free_port().to_string());
        let code = terminal.code(ETCDCTL, "port-forward");
        let log = terminal.path("forward.log");
        let mut command = Command::new(kubectl_path());
        command
            .args(code.split_whitespace().skip(1))
            .stdout(fs::File::create(&log).unwrap());
        let forward = Forward(command.spawn().unwrap());
        until("the port is forwarded", || fs::read_to_string(&log).unwrap(), |log| !log.is_empty());

        terminal.export("TMPDIR", terminal.path("").to_str().unwrap());
        terminal.step(ETCDCTL, "mktemp");
        forward
    }

    pub fn member_id(&self, name: &str) -> String {
        self.home
            .status("demo")
            .members
            .into_iter()
            .find(|member| member.name == name)
            .unwrap()
            .id
            .unwrap()
    }

    /// Returns a member's data directory on this machine.
    pub fn data_dir(&self, member: &str) -> PathBuf {
        let get = |kind, name, path| self.home.kubectl.must(&["get", kind, name, "--output", path], "");
        let volume = get("pvc", member, "jsonpath={.spec.volumeName}");
        PathBuf::from(get("pv", &volume, "jsonpath={.spec.hostPath.path}")).join("data")
    }
}
