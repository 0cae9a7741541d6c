//! The README's quick start and the tour, on a Kubernetes without Quorate.

use std::{env, fs, os::unix::fs::PermissionsExt, path::PathBuf, process::Command};

use quorate_test::{
    kubectl::{TIMEOUT_FLAG, kubectl_path},
    pages::Page,
    tag, tree,
};
use tempfile::TempDir;

/// Stands in for kind, whose node image is in a registry. Its one cluster is the test cluster.
const KIND: &str = r#"
case $1 in
  create) mkdir "$HOME/kind" && install -D "$TEST_CLUSTER" "$KUBECONFIG" ;;
  export) [ -d "$HOME/kind" ] && install -D "$TEST_CLUSTER" "$KUBECONFIG" ;;
  load) docker save --output "$HOME/image.tar" "$3" && KUBECONFIG=$TEST_CLUSTER $QUORATE_LOAD_IMAGE "$HOME/image.tar" ;;
  *) exit 2 ;;
esac"#;

/// Docker, except that a build takes the compiled image, and only adds the label `$BUILD`.
const DOCKER: &str = r#"
PATH=${PATH#*:}
[ "$1" = build ] || exec docker "$@"
docker load --quiet --input "$HOME/images/quorate.tar"
container=$(docker create quorate:dev)
docker commit --change "LABEL build=$BUILD" "$container" "${@: -2:1}"
docker rm "$container""#;

/// A kubeconfig whose current context must be neither used nor changed.
const OTHER_CONTEXT: &str = "apiVersion: v1\nkind: Config\ncurrent-context: production\n";

/// A shell with kubectl and Helm, on a cluster that has no Quorate until this value is dropped.
struct Laptop {
    home: TempDir,
}

impl Laptop {
    fn new() -> Self {
        let laptop = Self { home: tempfile::tempdir().unwrap() };
        laptop.uninstall().unwrap();
        laptop
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// Runs a script in the repository, and returns its output with the errors.
    fn run(&self, script: &str) -> Result<String, String> {
        let tools = [tree::tool("helm"), kubectl_path()].map(|tool| tool.parent().unwrap().to_owned());
        let inherited = env::var_os("PATH").unwrap();
        let path = env::join_paths(tools.into_iter().chain(env::split_paths(&inherited))).unwrap();

        let mut command = Command::new("bash");
        command.args(["-ec", &format!("exec 2>&1\n{script}")]).current_dir(tree::ROOT);
        let output = command.env("PATH", path).env("LAPTOP", self.home.path()).output().unwrap();

        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        eprintln!("{text}");
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    fn install_program(&self, name: &str, script: &str) {
        let file = self.path("bin").join(name);
        fs::create_dir_all(self.path("bin")).unwrap();
        fs::write(&file, format!("#!/bin/bash -e{script}\n")).unwrap();
        fs::set_permissions(file, fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// Pastes the quick start, and returns the UIDs of the operator's Pods.
    fn paste(&self, build: &str) -> Vec<String> {
        let paste = format!(
            r#"export TEST_CLUSTER=$KUBECONFIG HOME=$LAPTOP PATH=$LAPTOP/bin:$PATH BUILD={build}
            unset KUBECONFIG
            scripts/check/quick-start"#
        );
        self.run(&paste).unwrap();

        let list = "kubectl get pods -n quorate-system -o go-template='{{range .items}}\
            {{if not .metadata.deletionTimestamp}}{{.metadata.uid}} {{end}}{{end}}'";
        self.run(list).unwrap().split_whitespace().map(String::from).collect()
    }

    /// Removes Quorate, whether Helm or kubectl installed it.
    fn uninstall(&self) -> Result<String, String> {
        self.run(&format!(
            "delete='kubectl delete --ignore-not-found {TIMEOUT_FLAG}'
            helm uninstall quorate --namespace quorate-system --ignore-not-found --wait
            $delete --filename deploy/quorate.yaml
            $delete --filename deploy/crds.yaml
            $delete namespace etcd-demo"
        ))
    }
}

impl Drop for Laptop {
    fn drop(&mut self) {
        let _ = self.uninstall();
        let _ = self.run("kubectl apply --server-side -f deploy/crds.yaml -f deploy/quorate.yaml");
    }
}

#[tag(soak, docker, test_cluster, uninstalls)]
#[test]
fn the_quick_start_is_pasted_twice_and_runs_the_new_build() {
    let laptop = Laptop::new();
    laptop.install_program("kind", KIND);
    laptop.install_program("docker", DOCKER);
    laptop
        .run("IMAGE_BY=files PROFILE=dev scripts/build/images $LAPTOP/images")
        .unwrap();

    fs::create_dir(laptop.path(".kube")).unwrap();
    fs::write(laptop.path(".kube/config"), OTHER_CONTEXT).unwrap();
    let members = || {
        let list = "kubectl get pods -n etcd-demo -l quorate.dev/cluster=demo -o jsonpath={..metadata.uid}";
        laptop.run(list).unwrap()
    };

    let first_operators = laptop.paste("first");
    let first_members = members();
    assert_eq!(first_members.split_whitespace().count(), 3);

    let second_operators = laptop.paste("second");
    assert!(!second_operators.is_empty());
    assert!(second_operators.iter().all(|pod| !first_operators.contains(pod)), "the old build still runs");
    assert_eq!(members(), first_members);
    assert_eq!(fs::read_to_string(laptop.path(".kube/config")).unwrap(), OTHER_CONTEXT);
}

/// Returns whether a line has the words of a sample in order. `…` stands for any text.
fn matches(line: &str, sample: &str) -> bool {
    let mut rest = line;
    for part in sample.split([' ', '…']) {
        let Some((_, after)) = rest.split_once(part) else {
            return false;
        };
        rest = after;
    }

    true
}

#[tag(soak, docker, test_cluster, uninstalls)]
#[test]
fn the_tour_prints_what_its_page_shows_and_leaves_nothing() {
    let laptop = Laptop::new();
    let transcript = laptop.run("scripts/demo/run-tour").unwrap();

    // The script indents the commands, which it prints before their output.
    let mut printed = transcript.lines().filter(|line| !line.starts_with("    "));
    let blocks = Page::read("docs/getting-started/tour.md").blocks();
    for block in blocks.iter().filter(|block| block.info == "text output") {
        for sample in block.text.lines() {
            assert!(printed.any(|line| matches(line, sample)), "line {}: {sample:?} is missing", block.line);
        }
    }

    // The last step prints every deletion that the watcher has seen.
    assert_eq!(transcript.lines().filter(|line| *line == "DELETE").count(), 1);

    let left = laptop.run(
        "kubectl get --ignore-not-found --filename deploy/crds.yaml
        kubectl get --ignore-not-found namespace etcd-demo quorate-system
        docker ps --all --quiet --filter name=tour-",
    );
    assert_eq!(left.unwrap(), "");
}
