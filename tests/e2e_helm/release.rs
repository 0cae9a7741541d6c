//! helm, a release of the chart, and the operator that was there before.

use std::{fs, path::PathBuf, process::Command};

use crate::kubectl::program;

fn said(command: &mut Command) -> Result<String, String> {
    let output = command.current_dir(env!("CARGO_MANIFEST_DIR")).output().unwrap();
    match output.status.success() {
        true => Ok(String::from_utf8(output.stdout).unwrap()),
        false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
    }
}

/// The path of helm.
pub fn helm() -> PathBuf {
    PathBuf::from(said(Command::new("scripts/tool").arg("helm")).expect("this test needs helm").trim())
}

/// What is upgraded to the chart of this tree.
pub struct Older {
    chart: tempfile::TempDir,
    /// What helm is told beside it.
    pub values: String,
}

impl Older {
    /// The build that `QUORATE_RELEASED` names, with an altered EtcdCluster CRD. The nodes need its image, `quorate:BUILD`.
    pub fn find() -> Self {
        let released = std::env::var_os("QUORATE_RELEASED");
        let folder = PathBuf::from(released.expect("set QUORATE_RELEASED to the output of scripts/released"));
        let build = folder.file_name().and_then(|name| name.to_str()).expect("scripts/released made it");
        let (tree, values) = (folder.join("source"), format!("--set=image.tag={build}"));
        let chart = tempfile::tempdir().unwrap();
        let from = tree.join("charts/quorate/.");
        said(Command::new("cp").arg("-RL").arg(from).arg(chart.path())).unwrap();
        let file = chart.path().join("files/crds/quorate.dev_etcdclusters.yaml");
        let newer = fs::read_to_string(&file).unwrap();
        let older = newer.replace("    categories:\n", "    categories:\n    - outdated\n");
        assert_ne!(newer, older);
        fs::write(file, older).unwrap();
        Self { chart, values }
    }

    /// Where its chart is.
    pub fn chart(&self) -> &str {
        self.chart.path().to_str().unwrap()
    }
}

/// The release `quorate` in a namespace of its own, gone when this value is dropped.
pub struct Release {
    helm: PathBuf,
    namespace: String,
}

impl Release {
    /// Installs nothing yet.
    pub fn new(helm: PathBuf) -> Self {
        Self { helm, namespace: format!("quorate-helm-{}", std::process::id()) }
    }

    /// Its namespace.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    fn try_run(&self, arguments: &[&str]) -> Result<String, String> {
        let mut command = Command::new(&self.helm);
        command.args(arguments).args(["--namespace", &self.namespace, "--timeout=120s"]);
        if arguments[0] != "test" {
            command.arg("--wait");
        }
        said(&mut command)
    }

    /// Runs helm, which must end well and waits until what it did is done.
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
        if let Err(error) = said(Command::new(program()).args(delete)) {
            eprintln!("namespace {} is left behind: {error}", self.namespace);
        }
    }
}

/// The operator of the manifest, away as long as this value lives: two would undo each other's work.
pub struct Other;

impl Other {
    /// Deletes it as people do who want their clusters to stay, and waits until it is gone.
    pub fn put_away() -> Self {
        let delete = ["delete", "--filename", "deploy/quorate.yaml", "--timeout=120s"];
        said(Command::new(program()).args(delete)).expect("the manifest is deleted");
        Self
    }
}

impl Drop for Other {
    fn drop(&mut self) {
        // The definitions belong to the manifest again too.
        let files = ["--filename", "deploy/crds.yaml", "--filename", "deploy/quorate.yaml"];
        let apply = [&["apply", "--server-side", "--force-conflicts"], &files[..]].concat();
        if let Err(error) = said(Command::new(program()).args(apply)) {
            eprintln!("the operator of deploy/quorate.yaml is not back: {error}");
        }
    }
}
