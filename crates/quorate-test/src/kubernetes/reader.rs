//! A namespace administrator with the chart's roles, who follows the guides and pastes their commands.

use std::{
    cell::RefCell,
    fs,
    net::UdpSocket,
    panic::{AssertUnwindSafe, catch_unwind},
};

use serde_json::{Value, json};

use super::namespace::TestNamespace;
use crate::{cloud::Cloud, kubectl::kubectl_path, terminal::Terminal, tree};

/// Opens a terminal with the programs and the files of a checkout that the guides use.
pub fn workstation() -> Terminal {
    let age = tree::tool("age");
    let terminal = Terminal::open(&[
        ("kubectl", &kubectl_path()),
        ("helm", &tree::tool("helm")),
        ("age", &age),
        ("age-keygen", &age.with_file_name("age-keygen")),
    ]);
    terminal.sh(&format!("cp -r '{}'/{{charts,deploy,examples}} .", tree::ROOT));
    terminal
}

/// When dropped, it asserts that no page has failed.
pub struct Reader {
    /// The test's own access, as a cluster administrator.
    pub home: TestNamespace,
    store: Cloud,
    pub terminal: Terminal,
    failed: RefCell<Vec<String>>,
}

impl Reader {
    /// Creates a namespace that stands for `etcd-demo`, the bucket `my-bucket`, and the file `s3.env` with its credentials.
    pub fn new(prefix: &str) -> Self {
        let home = TestNamespace::new(prefix);
        let terminal = workstation();
        create_account(&home, &terminal);
        let store = start_store(&home, &terminal);

        let reader = Self { home, store, terminal, failed: RefCell::default() };
        reader.log_in();
        reader
    }

    fn log_in(&self) {
        self.terminal.new_shell();
        self.terminal
            .export("KUBECONFIG", self.terminal.path("kubeconfig").to_str().unwrap());
    }

    /// Follows a page in a new shell. A failure does not stop the later pages.
    pub fn page(&self, name: &str, follow: impl FnOnce(&Self)) {
        self.log_in();
        if catch_unwind(AssertUnwindSafe(|| follow(self))).is_err() {
            self.failed.borrow_mut().push(name.to_owned());
        }
    }

    /// Exports the store's credentials for the rest of a page that asks for them.
    pub fn export_store_settings(&self) {
        for (name, value) in self.store.settings().iter().filter(|(name, _)| name.starts_with("AWS_")) {
            self.terminal.export(name, value);
        }
    }

    /// Runs all command blocks of a section, and asserts that they print `expected`.
    #[track_caller]
    pub fn sees(&self, section: &str, expected: &str) {
        let output = self.terminal.run(section);
        assert!(output.contains(expected), "{section}: {expected:?} is not in\n{output}");
    }

    /// Saves the first manifest of a section.
    pub fn save(&self, section: &str, file: &str) {
        fs::write(self.terminal.path(file), self.terminal.code(section, "spec:")).unwrap();
    }

    /// Adds the fields that a section shows to the cluster `demo`.
    pub fn edit(&self, section: &str) {
        self.save(section, "edit.yaml");
        self.terminal
            .sh("kubectl patch -n etcd-demo etcdcluster demo --type=merge --patch-file=edit.yaml");
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        let failed = self.failed.get_mut();
        assert!(std::thread::panicking() || failed.is_empty(), "pages that failed: {failed:?}");
    }
}

/// Creates the reader's ServiceAccount and roles, and writes the file `kubeconfig`.
fn create_account(home: &TestNamespace, terminal: &Terminal) {
    let group = format!("system:serviceaccounts:{}", home.kubectl.name());
    terminal
        .set("etcd-demo", home.kubectl.name())
        .set("GROUP", &group)
        .run("guides/teams#one-team");
    kubectl(home, &format!("create rolebinding admin --clusterrole=admin --group={group}"));
    kubectl(home, "create serviceaccount reader");

    let config = kubectl(home, "config view --minify --flatten -o=json");
    let mut config: Value = serde_json::from_str(&config).unwrap();
    let token = kubectl(home, "create token reader --duration=2h");
    config["users"][0]["user"] = json!({"token": token.trim()});

    // The context's namespace is not the reader's, so a command without -n fails.
    config["contexts"][0]["context"]["namespace"] = json!("default");
    fs::write(terminal.path("kubeconfig"), config.to_string()).unwrap();
}

/// Starts an object store that Pods can reach, and writes the file `s3.env`.
fn start_store(home: &TestNamespace, terminal: &Terminal) -> Cloud {
    // Find this machine's address in the Pod network. Connecting a UDP socket sends no packet.
    let operators = kubectl(home, "get pods --namespace=quorate-system -o=jsonpath={.items[*].status.podIP}");
    let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
    socket.connect((operators.split_whitespace().next().unwrap(), 9180)).unwrap();
    let address = socket.local_addr().unwrap().ip().to_string();

    fs::create_dir_all(terminal.path("buckets/my-bucket")).unwrap();
    let store = Cloud::versitygw(&address, &terminal.path("buckets"));

    let lines = Vec::from_iter(store.settings().iter().map(|(name, value)| format!("{name}={value}\n")));
    fs::write(terminal.path("s3.env"), lines.concat()).unwrap();
    store
}

fn kubectl(home: &TestNamespace, line: &str) -> String {
    home.kubectl.must(&Vec::from_iter(line.split(' ')), "")
}
