//! Runs the Kubernetes getting-started guide as written, and validates the examples on a real API server.

use std::path::{Path, PathBuf};

use quorate_test::{
    SECONDS,
    kubectl::{Namespace, kubectl_path},
    pages::{Page, ROOT},
    shell::Shell,
};

/// The namespace in the guide. The test substitutes a unique one.
const NAMESPACE: &str = "etcd-demo";

/// The guide shows what this command prints on a terminal.
const STATUS: &str = "quorate status demo --namespace etcd-demo";

/// Deletes the guide's namespace when dropped, even if a command failed.
struct NamespaceCleanup(String);

impl Drop for NamespaceCleanup {
    fn drop(&mut self) {
        let arguments = ["delete", "namespace", &self.0, "--ignore-not-found", "--wait=false"];
        let _ = std::process::Command::new(kubectl_path()).args(arguments).status();
    }
}

#[test]
fn the_getting_started_guide_runs() {
    let name = format!("{NAMESPACE}-{}", std::process::id());
    let _cleanup = NamespaceCleanup(name.clone());
    let dir = tempfile::tempdir().unwrap();
    let kubectl = kubectl_path().parent().unwrap().to_owned();
    let quorate = Path::new(env!("CARGO_BIN_EXE_quorate")).parent().unwrap().to_owned();
    let on_a_terminal = format!("NO_COLOR=1 script -qec '{STATUS}' /dev/null");
    Shell {
        dir: dir.path().to_owned(),
        path_dirs: vec![quorate, kubectl],
        replacements: vec![(STATUS.to_owned(), on_a_terminal), (NAMESPACE.to_owned(), name)],
        limit: SECONDS(540),
        variables: vec![],
    }
    .run(&Page::read("docs/getting-started/kubernetes.md"));
}

/// Returns the manifests in a directory of examples.
fn manifests(dir: &str) -> Vec<PathBuf> {
    let files = std::fs::read_dir(Path::new(ROOT).join(dir))
        .unwrap()
        .flatten()
        .map(|entry| entry.path());
    files
        .filter(|path| path.extension().is_some_and(|item| item == "yaml"))
        .collect()
}

#[test]
fn the_api_server_accepts_every_example() {
    let namespace = Namespace::create("quorate-e2e-examples");
    // One example sets its namespace explicitly.
    let text = |path: &Path| {
        quorate_test::pages::with_sample_values(&std::fs::read_to_string(path).unwrap())
            .replace(&format!("namespace: {NAMESPACE}"), &format!("namespace: {}", namespace.name()))
    };
    let all: Vec<_> = ["examples", "examples/kubernetes"].into_iter().flat_map(manifests).collect();
    assert!(all.len() >= 8, "too few examples: {all:?}");
    // Only `quorate up` reads EtcdHosts.
    for path in all.into_iter().filter(|path| !text(path).contains("kind: EtcdHosts")) {
        let output = namespace.run(&["apply", "--dry-run=server", "--filename", "-"], &text(&path));
        assert!(output.ok, "{}: {}", path.display(), output.err);
    }
}
