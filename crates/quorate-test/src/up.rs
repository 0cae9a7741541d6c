//! A cluster run by the real `quorate up` in a temporary directory.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Output},
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use quorate_plan::status::{ClusterStatus, MemberStatus};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::{etcd::Binary, ports::PortRange, slow::Fault, workstation};

/// TLS has its own tests. The other tests disable it, so that their clients need no certificates.
pub const TLS_DISABLED: &str = "tls: {peer: {mode: Disabled}, client: {mode: Disabled}}";

/// A cluster under `quorate up`. Everything is killed and deleted when it is dropped.
pub struct Up {
    /// The `quorate` binary. A benchmark can substitute another build for comparison.
    pub quorate: PathBuf,
    pub binary: Binary,
    /// Additional etcd binaries to pass to `up`.
    pub others: Vec<Binary>,
    pub port: u16,
    /// Environment variables for `up`, its members and the other commands.
    pub environment: Vec<(String, String)>,
    /// The name of the cluster directory.
    pub name: &'static str,
    /// Stays reserved until every process has been killed.
    _ports: PortRange,
    /// Keeps the user namespace of [`Self::without_root`].
    _login: Option<Fault>,
    temp_dir: TempDir,
    child: Option<Child>,
}

impl Up {
    /// Writes a manifest and starts `up`.
    pub fn start(binary: &Binary, size: u8) -> Self {
        let mut up = Self::prepare(binary, size);
        up.run();
        up
    }

    /// Writes a manifest without starting `up`.
    pub fn prepare(binary: &Binary, size: u8) -> Self {
        let ports = PortRange::claim();
        let up = Self {
            quorate: quorate_path(),
            binary: binary.clone(),
            others: Vec::new(),
            port: ports.first,
            environment: Vec::new(),
            name: "cluster",
            _ports: ports,
            _login: None,
            temp_dir: tempfile::tempdir().unwrap(),
            child: None,
        };

        fs::create_dir_all(up.dir()).unwrap();
        up.write_manifest(&format!("{{size: {size}, version: {}}}", binary.version));
        up
    }

    /// Makes `up` and the commands of the scenario run as an ordinary user, even if the test runs as root.
    pub fn without_root(mut self) -> Self {
        if rustix::process::geteuid().is_root() {
            let (quorate, login) = workstation::wrap_shared(&self.quorate, self.temp_dir.path());
            self.quorate = quorate;
            self._login = Some(login);
        }
        self
    }

    /// Replaces the manifest. `spec` is flow-style YAML. TLS is disabled unless `spec` has a `tls` field.
    pub fn write_manifest(&self, spec: &str) {
        match spec.strip_suffix('}') {
            Some(spec) if !spec.contains("tls: ") => self.write_spec(&format!("{spec}, {TLS_DISABLED}}}")),
            _ => self.write_spec(spec),
        }
    }

    /// Replaces the manifest, using `spec` unchanged.
    pub fn write_spec(&self, spec: &str) {
        let text = format!(
            "# A comment that stays.\napiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata: {{name: demo}}\nspec: {spec}\n"
        );
        fs::write(self.dir().join("cluster.yaml"), text).unwrap();
    }

    /// Atomically replaces the manifest with a three-member spec that has the given fields, followed by the
    /// documents in `extra_documents`. TLS is not disabled.
    pub fn apply(&self, fields: &str, extra_documents: &str) {
        let text = format!(
            "apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata: {{name: demo}}\nspec: {{size: 3, version: {}, {fields}}}\n{extra_documents}",
            self.binary.version
        );
        fs::write(self.dir().join("new.yaml"), text).unwrap();
        fs::rename(self.dir().join("new.yaml"), self.dir().join("cluster.yaml")).unwrap();
    }

    /// Starts `up` on the cluster directory.
    pub fn run(&mut self) {
        self.run_with(&[]);
    }

    /// Starts `up` with additional arguments.
    pub fn run_with(&mut self, more: &[&str]) {
        self.run_logging(more, None);
    }

    /// Starts `up` with additional arguments and a `RUST_LOG` filter.
    pub fn run_logging(&mut self, more: &[&str], level: Option<&str>) {
        let log = File::options().create(true).append(true).open(self.log_path()).unwrap();
        let child = Command::new(&self.quorate)
            .args(["up", "--dir"])
            .arg(self.dir())
            .arg("--etcd")
            .arg(&self.binary.path)
            .args(self.others.iter().flat_map(|other| [Path::new("--etcd"), &other.path]))
            .args(["--port", &self.port.to_string()])
            .args(more)
            .env_remove("RUST_LOG")
            .envs(level.map(|level| ("RUST_LOG", level)))
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        self.child = Some(child);
    }

    /// Returns the first port that can be assigned to a member.
    pub fn port(&self) -> u16 {
        self.port
    }

    pub fn dir(&self) -> PathBuf {
        self.temp_dir.path().join(self.name)
    }

    pub fn member_dir(&self, name: &str) -> PathBuf {
        self.dir().join("members").join(name)
    }

    fn log_path(&self) -> PathBuf {
        self.temp_dir.path().join("up.log")
    }

    /// Returns the output of `up` so far.
    pub fn log(&self) -> String {
        fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    /// Returns the PID of `up`.
    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("`up` runs").id()
    }

    /// Runs another `quorate` command on the cluster directory.
    pub fn command(&self, arguments: &[&str]) -> Output {
        let mut command = prepared(arguments, Some(&self.dir()));
        command
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .output()
            .unwrap()
    }

    /// Returns a command on the cluster directory without running it, for long-running commands.
    pub fn prepared(&self, arguments: &[&str]) -> Command {
        prepared(arguments, Some(&self.dir()))
    }

    /// Runs a command that must succeed.
    pub fn succeed(&self, arguments: &[&str]) -> String {
        let output = self.command(arguments);
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success(), "{arguments:?}: {text}{}", String::from_utf8_lossy(&output.stderr));
        text
    }

    /// Returns the latest status that `up` wrote, or an empty status if there is none yet.
    pub fn status(&self) -> ClusterStatus {
        read_status(&self.dir())
    }

    pub fn member(&self, name: &str) -> Option<MemberStatus> {
        self.status().members.into_iter().find(|member| member.name == name)
    }

    pub fn names(&self) -> Vec<String> {
        self.status().members.into_iter().map(|member| member.name).collect()
    }

    pub fn leader(&self) -> String {
        self.status().leader.expect("a leader")
    }

    pub fn follower(&self) -> String {
        self.followers().into_iter().next().expect("a follower")
    }

    pub fn followers(&self) -> Vec<String> {
        self.status()
            .members
            .into_iter()
            .filter(|member| member.role == "voter")
            .map(|member| member.name)
            .collect()
    }

    /// Waits until the status satisfies `done`, and returns the elapsed time. On a timeout, panics with the
    /// status and the log.
    pub fn wait(
        &self,
        description: &str,
        limit: Duration,
        done: impl Fn(&ClusterStatus) -> bool,
    ) -> Duration {
        let start = Instant::now();
        loop {
            let status = self.status();
            if done(&status) {
                return start.elapsed();
            }

            assert!(
                start.elapsed() < limit,
                "timed out after {limit:?} waiting for: {description}\nstatus:\n{}\noutput of `up`:\n{}",
                serde_json::to_string_pretty(&status).unwrap(),
                self.log()
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Waits until the spec is fully applied and `size` members are ready.
    pub fn wait_ready(&self, size: i64) -> Duration {
        self.wait(&format!("{size} ready members"), Duration::from_secs(180), |status| {
            status.size == size && status.ready_members == size && status.is("Ready")
        })
    }

    /// Returns the PID of a member's process.
    pub fn member_pid(&self, name: &str) -> Option<i32> {
        let text = fs::read_to_string(self.member_dir(name).join("pid")).ok()?;
        text.lines().find_map(|line| line.strip_prefix("pid: "))?.trim().parse().ok()
    }

    /// Sends a signal to a member's process.
    pub fn signal_member(&self, name: &str, signal: Signal) {
        let pid = Pid::from_raw(self.member_pid(name).expect("a pid")).expect("a pid");
        kill_process(pid, signal).expect("a running process");
    }

    pub fn delete_data(&self, name: &str) {
        fs::remove_dir_all(self.member_dir(name).join("data")).unwrap();
    }

    /// Kills `up` with SIGKILL. The members keep running.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    /// Sends SIGINT, which makes `up` stop its members and exit. Returns the exit code.
    pub fn interrupt(&mut self) -> Option<i32> {
        let mut child = self.child.take().expect("`up` runs");
        kill_process(Pid::from_child(&child), Signal::INT).unwrap();
        child.wait().unwrap().code()
    }

    /// Waits for `up` to exit on its own, and returns the exit code.
    pub fn join(&mut self) -> Option<i32> {
        self.child.take().expect("`up` runs").wait().unwrap().code()
    }

    /// Returns the PIDs of the cluster's etcd processes.
    pub fn processes(&self) -> Vec<i32> {
        processes_below(&self.dir()).into_iter().filter(|pid| is_member(*pid)).collect()
    }
}

impl Drop for Up {
    fn drop(&mut self) {
        self.kill();
        for pid in self.processes() {
            if let Some(pid) = Pid::from_raw(pid) {
                let _ = kill_process(pid, Signal::KILL);
            }
        }
    }
}

/// Returns whether an etcd process is still running, and is not a trial.
fn is_member(pid: i32) -> bool {
    fs::read_to_string(format!("/proc/{pid}/cmdline"))
        .is_ok_and(|flags| !flags.is_empty() && !flags.contains("--name=trial\0"))
}

/// Returns the `quorate` binary that cargo built, unless `QUORATE_BENCH_PROGRAM` names another one.
pub fn quorate_path() -> PathBuf {
    std::env::var_os("QUORATE_BENCH_PROGRAM").map_or_else(built_quorate, PathBuf::from)
}

/// Finds `quorate` in the build directory of the running test. Cargo compiles the path only into the binary's own package.
pub(crate) fn built_quorate() -> PathBuf {
    if let Some(path) = std::env::var_os("CARGO_BIN_EXE_quorate") {
        return path.into();
    }

    let test = std::env::current_exe().unwrap();
    test.ancestors()
        .map(|dir| dir.join("quorate"))
        .find(|path| path.is_file())
        .expect("cargo has built quorate")
}

/// Returns the `quorate` binary of the last release, which `scripts/test` builds for tests with the tag `last_release`.
pub fn last_release() -> PathBuf {
    let dir = std::env::var_os("QUORATE_RELEASED")
        .expect("set QUORATE_RELEASED to the output of scripts/build/earlier-release");
    Path::new(&dir).join("quorate")
}

/// Runs `quorate`, on the cluster directory `dir` if one is given.
pub fn command(arguments: &[&str], dir: Option<&Path>) -> Output {
    prepared(arguments, dir).output().unwrap()
}

fn prepared(arguments: &[&str], dir: Option<&Path>) -> Command {
    let mut command = Command::new(quorate_path());
    command.args(arguments).env_remove("QUORATE_DIR").env_remove("QUORATE_ETCD");
    if let Some(dir) = dir {
        command.env("QUORATE_DIR", dir);
    }
    command
}

/// The latest status text and its parsed form, by directory. Tests poll many times per second, and parsing
/// takes a millisecond.
static STATUS_CACHE: Mutex<BTreeMap<PathBuf, (String, ClusterStatus)>> = Mutex::new(BTreeMap::new());

/// Returns the status in a cluster directory, or an empty status if there is none yet.
pub fn read_status(dir: &Path) -> ClusterStatus {
    let text = fs::read_to_string(dir.join("status.yaml")).unwrap_or_default();
    if text.is_empty() {
        return ClusterStatus::default();
    }

    let mut cache = STATUS_CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((cached_text, status)) = cache.get(dir)
        && *cached_text == text
    {
        return status.clone();
    }

    let status: ClusterStatus = quorate_util::yaml::from_str(&text).unwrap();
    cache.insert(dir.to_owned(), (text, status.clone()));
    status
}

/// Returns the PIDs of the processes whose `--data-dir` is under `dir`.
pub fn processes_below(dir: &Path) -> Vec<i32> {
    let flag = format!("--data-dir={}", dir.display());
    let entries = fs::read_dir("/proc").unwrap().flatten();
    entries
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .filter(|pid| has_argument_with_prefix(*pid, &flag))
        .collect()
}

fn has_argument_with_prefix(pid: i32, prefix: &str) -> bool {
    let Ok(command_line) = fs::read(format!("/proc/{pid}/cmdline")) else {
        return false;
    };
    command_line
        .split(|byte| *byte == 0)
        .any(|argument| argument.starts_with(prefix.as_bytes()))
}
