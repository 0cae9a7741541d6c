//! Real etcd processes that run on free ports in a temporary directory and are killed on drop.

use std::{
    fs::File,
    io::{Read, Write},
    net::TcpStream,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    sync::OnceLock,
    time::{Duration, Instant},
};

use quorate_plan::{EtcdVersion, version::Minor};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::{HANG_TIMEOUT, ports::free_port, tree};

/// An etcd binary.
#[derive(Debug, Clone)]
pub struct Binary {
    pub path: PathBuf,
    pub version: EtcdVersion,
}

/// Writes a snapshot of an etcd that Quorate has never managed. It has authentication enabled, the user `root` with the
/// password `secret`, and the key `key` with the value `migrated`.
pub fn save_snapshot_with_authentication(binary: &Binary, file: &Path) {
    let cluster = Cluster::start(binary, 1, &[]);
    let endpoint = format!("--endpoints={}", cluster.members[0].client_url);

    for arguments in [
        &["put", "key", "migrated"][..],
        &["user", "add", "root:secret"],
        &["user", "grant-role", "root", "root"],
        &["auth", "enable"],
        &["--user=root:secret", "snapshot", "save", file.to_str().unwrap()],
    ] {
        let output =
            tree::run(&binary.path.with_file_name("etcdctl"), &[&[endpoint.as_str()], arguments].concat());
        tree::output_text(&output).unwrap();
    }
}

/// Returns the newest etcd binary of a minor version, from `QUORATE_TEST_ETCD` or from the cache of `make test`.
pub fn binary(minor: Minor) -> Binary {
    let available = binaries();
    let newest = available
        .iter()
        .filter(|binary| binary.version.minor() == minor)
        .max_by_key(|binary| binary.version);

    newest.cloned().unwrap_or_else(|| {
        panic!(
            "no etcd {minor} binary (found {available:?}): run `make test` to fetch it, or set QUORATE_TEST_ETCD"
        )
    })
}

/// Returns the etcd that the oldest stored clusters run. Its tests have the tag `former_etcd`.
pub fn former_default() -> Binary {
    let output = tree::output_text(&tree::run(&tree::path("scripts/etcd"), &["3.6.16"])).unwrap();
    let path = PathBuf::from(output.trim());
    Binary { version: version_of(&path), path }
}

/// Returns all etcd binaries that are available to tests.
pub fn binaries() -> &'static [Binary] {
    static BINARIES: OnceLock<Vec<Binary>> = OnceLock::new();
    BINARIES.get_or_init(|| {
        let paths: Vec<PathBuf> = match std::env::var_os("QUORATE_TEST_ETCD") {
            Some(paths) if !paths.is_empty() => std::env::split_paths(&paths).collect(),
            _ => cached_etcd_paths(),
        };

        paths
            .into_iter()
            .map(|path| Binary { version: version_of(&path), path })
            .collect()
    })
}

/// Returns the directory of the programs that were built for the tests.
pub fn cached_programs() -> PathBuf {
    let cache = std::env::var_os("XDG_CACHE_HOME")
        .map(PathBuf::from)
        .or_else(|| std::env::home_dir().map(|home| home.join(".cache")))
        .unwrap_or_default();
    cache.join("quorate/bin")
}

fn cached_etcd_paths() -> Vec<PathBuf> {
    let dirs = std::fs::read_dir(cached_programs()).into_iter().flatten().flatten();
    let mut paths: Vec<_> = dirs
        .filter(|dir| dir.file_name().to_string_lossy().starts_with("etcd-"))
        .map(|dir| dir.path().join("etcd"))
        .filter(|path| path.is_file())
        .collect();
    paths.sort();
    paths
}

fn version_of(path: &Path) -> EtcdVersion {
    let output = Command::new(path).arg("--version").output();
    let output = output.unwrap_or_else(|error| panic!("cannot run {}: {error}", path.display()));

    let text = String::from_utf8_lossy(&output.stdout);
    let version = text.lines().next().and_then(|line| line.strip_prefix("etcd Version: "));
    version
        .and_then(|version| version.trim().parse().ok())
        .unwrap_or_else(|| panic!("unexpected output of {} --version: {text:?}", path.display()))
}

/// Waits until `done` returns true, and returns the elapsed time.
pub fn wait_until(description: &str, mut done: impl FnMut() -> bool) -> Duration {
    let start = Instant::now();
    while !done() {
        assert!(
            start.elapsed() < HANG_TIMEOUT,
            "timed out after {HANG_TIMEOUT:?} waiting for: {description}"
        );
        std::thread::sleep(Duration::from_millis(20));
    }
    start.elapsed()
}

/// Returns the status code of a plain HTTP GET, or `None` if there is no response within a second.
pub fn http_status(url: &str) -> Option<u16> {
    http_status_within(url, Duration::from_secs(1))
}

/// Returns the status code of a plain HTTP GET, or `None` if there is no response within `limit`.
pub fn http_status_within(url: &str, limit: Duration) -> Option<u16> {
    let (address, path) = url.strip_prefix("http://")?.split_once('/')?;
    let mut stream = TcpStream::connect_timeout(&address.parse().ok()?, limit).ok()?;
    stream.set_read_timeout(Some(limit)).ok()?;
    write!(stream, "GET /{path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").ok()?;

    let mut head = [0; 12];
    stream.read_exact(&mut head).ok()?;
    std::str::from_utf8(&head[9..]).ok()?.parse().ok()
}

/// Sends SIGSTOP to a process and waits until all its threads have stopped, which happens asynchronously.
pub fn freeze(pid: i32) {
    kill_process(Pid::from_raw(pid).expect("a process"), Signal::STOP).expect("the signal is sent");
    wait_until("all threads stop", || {
        let mut tasks = std::fs::read_dir(format!("/proc/{pid}/task")).expect("its threads").flatten();
        tasks.all(|task| is_thread_stopped(&task.path()))
    });
}

fn is_thread_stopped(task_dir: &Path) -> bool {
    let Ok(stat) = std::fs::read_to_string(task_dir.join("stat")) else {
        return false;
    };
    stat.rsplit(") ").next().is_some_and(|fields| fields.starts_with('T'))
}

/// An etcd member, whose process may or may not be running.
pub struct Etcd {
    pub name: String,
    pub dir: PathBuf,
    pub client_url: String,
    pub peer_url: String,
    pub metrics_url: String,
    binary: Binary,
    arguments: Vec<String>,
    child: Option<Child>,
}

impl Etcd {
    /// Allocates ports and a directory for a member without starting it.
    pub fn prepare(binary: &Binary, name: &str, parent: &Path) -> Self {
        let dir = parent.join(name);
        std::fs::create_dir_all(&dir).expect("the member directory is created");

        let url = || format!("http://127.0.0.1:{}", free_port());
        Self {
            name: name.to_owned(),
            dir,
            client_url: url(),
            peer_url: url(),
            metrics_url: url(),
            binary: binary.clone(),
            arguments: Vec::new(),
            child: None,
        }
    }

    /// Starts the process with exactly these flags.
    pub fn start_with(&mut self, arguments: Vec<String>) {
        self.arguments = arguments;
        self.restart();
    }

    /// Starts the process as one of `peers`, with the default test flags and the `extra` flags.
    pub fn start(&mut self, state: &str, peers: &[(String, String)], extra: &[&str]) {
        let list: Vec<_> = peers.iter().map(|(name, url)| format!("{name}={url}")).collect();
        let mut arguments = vec![
            format!("--name={}", self.name),
            format!("--data-dir={}", self.dir.join("data").display()),
            format!("--listen-peer-urls={}", self.peer_url),
            format!("--initial-advertise-peer-urls={}", self.peer_url),
            format!("--listen-client-urls={}", self.client_url),
            format!("--advertise-client-urls={}", self.client_url),
            format!("--listen-metrics-urls={}", self.metrics_url),
            format!("--initial-cluster={}", list.join(",")),
            format!("--initial-cluster-state={state}"),
            // Killing a process does not lose the page cache. Only a power failure would.
            "--unsafe-no-fsync=true".to_owned(),
            // With the default bcrypt cost, authentication times out on a busy machine.
            "--bcrypt-cost=4".to_owned(),
        ];
        arguments.extend(extra.iter().map(|item| (*item).to_owned()));

        self.start_with(arguments);
    }

    /// Restarts the process with its previous flags. Its output is appended to [`Etcd::output_path`].
    pub fn restart(&mut self) {
        self.kill();

        let output = File::options()
            .create(true)
            .append(true)
            .open(self.output_path())
            .expect("an output file");
        let child = Command::new(&self.binary.path)
            .args(&self.arguments)
            .stdin(Stdio::null())
            .stdout(output.try_clone().expect("a second handle"))
            .stderr(output)
            .spawn()
            .expect("etcd starts");
        self.child = Some(child);
    }

    /// Returns the path of the file that receives stdout and stderr.
    pub fn output_path(&self) -> PathBuf {
        self.dir.join("output")
    }

    /// Returns the output of the process so far.
    pub fn output(&self) -> String {
        std::fs::read_to_string(self.output_path()).unwrap_or_default()
    }

    /// Waits until the member is a ready voter.
    pub fn wait_ready(&mut self) -> Duration {
        let url = format!("{}/readyz", self.metrics_url);
        let start = Instant::now();
        loop {
            if http_status(&url) == Some(200) {
                return start.elapsed();
            }

            let exited = self.child.as_mut().and_then(|child| child.try_wait().ok().flatten());
            if exited.is_some() || start.elapsed() > HANG_TIMEOUT {
                panic!(
                    "{} did not become ready (exit status: {exited:?}); output:\n{}",
                    self.name,
                    self.output()
                );
            }

            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Waits until the process exits on its own.
    pub fn wait_exit(&mut self) -> ExitStatus {
        let mut child = self.child.take().expect("a process");
        let mut status = None;
        wait_until("the process exits", || {
            status = child.try_wait().ok().flatten();
            status.is_some()
        });
        status.expect("the process has exited")
    }

    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    pub fn signal(&self, signal: Signal) {
        let pid = self.pid().and_then(|pid| Pid::from_raw(pid as i32)).expect("a process");
        kill_process(pid, signal).expect("the signal is sent");
    }

    /// Suspends the process, as if its machine had frozen.
    pub fn freeze(&self) {
        freeze(self.pid().expect("a process") as i32);
    }

    /// Resumes the process after [`Etcd::freeze`].
    pub fn thaw(&self) {
        self.signal(Signal::CONT);
    }

    /// Kills the process and keeps its data.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            // SIGKILL also terminates a stopped process.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Returns the member's entry in `--initial-cluster`.
    pub fn peer(&self) -> (String, String) {
        (self.name.clone(), self.peer_url.clone())
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A cluster of real etcd processes in a temporary directory.
pub struct Cluster {
    pub members: Vec<Etcd>,
    pub binary: Binary,
    pub temp_dir: TempDir,
}

impl Cluster {
    /// Starts `size` members with `extra` flags and waits until all are ready.
    pub fn start(binary: &Binary, size: usize, extra: &[&str]) -> Self {
        let dir = tempfile::Builder::new()
            .prefix("quorate-test-")
            .tempdir()
            .expect("a temporary directory");
        let names = (0..size).map(|index| format!("m{index}"));
        let mut members: Vec<_> = names.map(|name| Etcd::prepare(binary, &name, dir.path())).collect();

        let peers: Vec<_> = members.iter().map(Etcd::peer).collect();
        for member in &mut members {
            member.start("new", &peers, extra);
        }
        for member in &mut members {
            member.wait_ready();
        }

        Self { members, binary: binary.clone(), temp_dir: dir }
    }

    /// Prepares an additional member without starting it.
    pub fn prepare(&self, name: &str) -> Etcd {
        Etcd::prepare(&self.binary, name, self.temp_dir.path())
    }
}

/// Defines a test for each listed minor version, which calls the function `name` with that version.
///
/// `test_versions!(name: V3_6, #[tag(soak)] V3_7)` defines `name::V3_6`, and `name::V3_7` at the level `soak`.
#[macro_export]
macro_rules! test_versions {
    ($name:ident: $($(#[tag($($tag:ident),+)])? $minor:ident),+) => {
        mod $name {
            $(#[$crate::tag($($($tag),+)?)]
            #[test]
            fn $minor() {
                super::$name(quorate_plan::version::Minor::$minor);
            })+
        }
    };
}

/// Values of `spec.etcd` that pass validation but fail the trial with every etcd version, each with a part of etcd's error.
pub const WRONG_OPTIONS: [(&str, &str); 10] = [
    ("extraArgs: {no-such-flag: 'yes'}", "flag provided but not defined: -no-such-flag"),
    ("extraArgs: {max-txn-ops: many}", "invalid value"),
    ("extraArgs: {tls-max-version: TLS9}", "TLS version"),
    ("extraArgs: {cipher-suites: ROT13}", "cipher suite"),
    ("extraArgs: {tls-min-version: TLS1.3, tls-max-version: TLS1.2}", "greater than max version"),
    ("extraArgs: {auth-token: nonsense}", "invalid auth options"),
    ("extraArgs: {version: 'true'}", "exit status: 0"),
    ("extraArgs: {auth-token: 'jwt,priv-key=/missing,sign-method=RS256'}", "open /missing: no such file"),
    ("extraArgs: {max-txn-ops: '0'}", "too many operations"),
    ("extraEnv: {GOMEMLIMIT: 2Gi}", "malformed GOMEMLIMIT"),
];

/// Values of `spec.etcd` that set every numeric option of etcd 3.6 to zero, and then to a tiny value, as far as Quorate
/// accepts that. The options of features that are off, such as discovery and tracing, are left out.
pub const EXTREME_OPTIONS: [&str; 2] = [
    "quotaBackendBytes: 0, autoCompactionMode: revision, autoCompactionRetention: '0', extraArgs: {max-snapshots: '0', \
     max-wals: '0', backend-batch-interval: 0s, backend-batch-limit: '0', grpc-keepalive-min-time: 0s, \
     grpc-keepalive-interval: 0s, grpc-keepalive-timeout: 0s, max-concurrent-streams: '0', raft-read-timeout: 0s, \
     raft-write-timeout: 0s, bcrypt-cost: '0', auth-token-ttl: '0', compaction-batch-limit: '0', \
     compaction-sleep-interval: 0s, downgrade-check-time: 0s, warning-apply-duration: 0s, snapshot-catchup-entries: '0', \
     bootstrap-defrag-threshold-megabytes: '0'}",
    "quotaBackendBytes: 16777216, snapshotCount: 1, heartbeatInterval: 10, electionTimeout: 100, maxRequestBytes: 65536, \
     autoCompactionMode: revision, autoCompactionRetention: '1', watchProgressNotifyInterval: 100ms, \
     warningUnaryRequestDuration: 1ms, extraArgs: {max-snapshots: '1', max-wals: '1', max-txn-ops: '1', \
     backend-batch-interval: 1ms, backend-batch-limit: '1', grpc-keepalive-min-time: 1ms, grpc-keepalive-interval: 1ms, \
     grpc-keepalive-timeout: 1ms, max-concurrent-streams: '1', raft-read-timeout: 1ms, raft-write-timeout: 1ms, \
     bcrypt-cost: '1', auth-token-ttl: '1', compaction-batch-limit: '1', compaction-sleep-interval: 1ms, \
     downgrade-check-time: 1ms, warning-apply-duration: 1ms, snapshot-catchup-entries: '1', max-learners: '1', \
     bootstrap-defrag-threshold-megabytes: '1'}",
];
