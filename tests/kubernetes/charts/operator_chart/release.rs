//! Helpers that run helm, manage a release of the chart, and temporarily remove the installed operator.

use std::{fs, path::PathBuf, process::Command};

use quorate_test::kubectl::{TIMEOUT_FLAG, kubectl_path};

fn stdout(command: &mut Command) -> Result<String, String> {
    let output = command.current_dir(env!("CARGO_MANIFEST_DIR")).output().unwrap();
    if output.status.success() {
        Ok(String::from_utf8(output.stdout).unwrap())
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

/// Returns the path of the helm binary.
pub fn helm() -> PathBuf {
    PathBuf::from(
        stdout(Command::new("scripts/install-tool").arg("helm"))
            .expect("this test needs helm")
            .trim(),
    )
}

/// Copies the chart as Flux takes it from Git: only its own directory, and without symbolic links.
pub fn chart_without_links() -> tempfile::TempDir {
    let chart = tempfile::tempdir().unwrap();
    stdout(Command::new("cp").args(["-RP", "charts/quorate/."]).arg(chart.path())).unwrap();
    stdout(Command::new("find").arg(chart.path()).args(["-type", "l", "-delete"])).unwrap();
    chart
}

/// The chart of the earlier build from which the test upgrades.
pub struct OlderChart {
    chart: tempfile::TempDir,
    /// The `--set` flag that selects the earlier build's image.
    pub values: String,
}

impl OlderChart {
    /// Copies the chart of the build in `QUORATE_RELEASED` and marks its EtcdCluster CRD as outdated. The
    /// nodes need that build's image, `quorate:BUILD`.
    pub fn find() -> Self {
        let released = std::env::var_os("QUORATE_RELEASED");
        let dir = PathBuf::from(
            released.expect("set QUORATE_RELEASED to the output of scripts/build/earlier-release"),
        );
        let build = dir
            .file_name()
            .and_then(|name| name.to_str())
            .expect("QUORATE_RELEASED ends with the build name");
        let tree = dir.join("source");
        let values = format!("--set=image.tag={build}");

        let chart = tempfile::tempdir().unwrap();
        let from = tree.join("charts/quorate/.");
        stdout(Command::new("cp").arg("-RL").arg(from).arg(chart.path())).unwrap();

        let file = chart.path().join("files/crds/quorate.dev_etcdclusters.yaml");
        let newer = fs::read_to_string(&file).unwrap();
        let older = newer.replace("    categories:\n", "    categories:\n    - outdated\n");
        assert_ne!(newer, older);
        fs::write(file, older).unwrap();

        Self { chart, values }
    }

    /// Returns the path of the chart.
    pub fn chart(&self) -> &str {
        self.chart.path().to_str().unwrap()
    }
}

/// The Helm release `quorate` in its own namespace. Dropping the value removes both.
pub struct Release {
    helm: PathBuf,
    namespace: String,
}

impl Release {
    /// Chooses the namespace without installing anything.
    pub fn new(helm: PathBuf) -> Self {
        Self { helm, namespace: format!("quorate-helm-{}", std::process::id()) }
    }

    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    fn try_run(&self, arguments: &[&str]) -> Result<String, String> {
        let mut command = Command::new(&self.helm);
        command.args(arguments).args(["--namespace", &self.namespace, TIMEOUT_FLAG]);
        if arguments[0] != "test" {
            command.arg("--wait");
        }
        stdout(&mut command)
    }

    /// Runs helm, waits for its changes to roll out, and panics if it fails.
    pub fn run(&self, arguments: &[&str]) {
        if let Err(error) = self.try_run(arguments) {
            panic!("helm {}: {error}", arguments.join(" "));
        }
    }
}

impl Drop for Release {
    fn drop(&mut self) {
        let _ = self.try_run(&["uninstall", "quorate", "--ignore-not-found"]);
        let delete = ["delete", "namespace", &self.namespace, "--ignore-not-found", "--wait=false"];
        if let Err(error) = stdout(Command::new(kubectl_path()).args(delete)) {
            eprintln!("failed to delete namespace {}: {error}", self.namespace);
        }
    }
}

/// Removes the operator of `deploy/quorate.yaml` until dropped, because two operators would conflict.
pub struct RemovedOperator;

impl RemovedOperator {
    /// Deletes the operator, keeping the CRDs and clusters, and waits until it is gone.
    pub fn remove() -> Self {
        let delete = ["delete", "--filename", "deploy/quorate.yaml", "--ignore-not-found", TIMEOUT_FLAG];
        stdout(Command::new(kubectl_path()).args(delete)).expect("the manifest is deleted");
        Self
    }
}

impl Drop for RemovedOperator {
    fn drop(&mut self) {
        // Also return the ownership of the CRDs to the manifest.
        let files = ["--filename", "deploy/crds.yaml", "--filename", "deploy/quorate.yaml"];
        let apply = [&["apply", "--server-side", "--force-conflicts"], &files[..]].concat();
        if let Err(error) = stdout(Command::new(kubectl_path()).args(apply)) {
            eprintln!("failed to reinstall the operator from deploy/quorate.yaml: {error}");
        }
    }
}
