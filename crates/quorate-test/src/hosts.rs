//! A cluster on test hosts, which `scripts/testbed/manage-hosts` creates from namespaces of this machine. Each test has its own network.

use std::{
    cell::RefCell,
    fs,
    ops::Range,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    thread::{JoinHandle, sleep},
    time::{Duration, Instant},
};

use quorate_plan::{
    status::{ClusterStatus, MemberStatus},
    version::Minor,
};
use quorate_standalone::hosts::{admin::Admin, host_dir::HostDir};
use tempfile::TempDir;

use crate::{
    MILLIS, SECONDS,
    etcd::{Binary, binaries, binary},
    in_process::runtime,
    load::{Load, Outcome},
    tree,
    up::quorate_path,
    voters::VoterWatch,
};

pub const MEMBERS: &str = "/var/lib/quorate/members";
const HOSTS: &str = "scripts/testbed/manage-hosts";
/// The third bytes of the networks that any test may use.
const NETS: Range<u8> = 140..200;
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Hosts 1 to n, and the admin directory.
pub struct Hosts {
    /// The script that creates the hosts.
    script: &'static str,
    net: String,
    _net_lock: fs::File,
    count: usize,
    /// The `quorate` binary of the admin's machine.
    pub quorate: PathBuf,
    pub binary: Binary,
    pub temp_dir: TempDir,
    /// The host of the leading agent, and the status that it reports.
    reported: Arc<Mutex<Option<(usize, ClusterStatus)>>>,
    stop: Arc<AtomicBool>,
    follower: Option<JoinHandle<()>>,
    load: RefCell<Option<Load>>,
}

impl Hosts {
    /// Creates hosts with nothing installed.
    pub fn bare(count: usize) -> Self {
        Self::bare_in(NETS, count)
    }

    /// Like `bare`, in the first free network `10.9.N` for an `N` in `nets`.
    pub fn bare_in(nets: Range<u8>, count: usize) -> Self {
        Self::create(HOSTS, &[], nets, count)
    }

    /// Creates the hosts with `script`, whose command `up` gets these environment variables.
    pub fn create(script: &'static str, variables: &[(&str, &str)], nets: Range<u8>, count: usize) -> Self {
        assert!(rustix::process::geteuid().is_root(), "test hosts need root");

        let (net, net_lock) = reserve_net(nets);
        let mut hosts = Self {
            script,
            net,
            _net_lock: net_lock,
            count,
            quorate: quorate_path(),
            binary: binary(Minor::V3_6),
            temp_dir: tempfile::tempdir().unwrap(),
            reported: Arc::default(),
            stop: Arc::default(),
            follower: None,
            load: RefCell::default(),
        };

        // Remove the hosts that a killed test may have left behind.
        hosts.script(&["down"]);
        let mut up = hosts.prepared(&["up", &count.to_string()]);
        succeeded(up.envs(variables.iter().copied()).output().unwrap());

        let dir = hosts.dir();
        let reported = Arc::clone(&hosts.reported);
        let stop = Arc::clone(&hosts.stop);
        hosts.follower = Some(std::thread::spawn(move || runtime().block_on(follow(&dir, &reported, &stop))));

        hosts
    }

    /// Creates hosts with symlinks to the binaries, for those binaries whose paths the hosts can see.
    pub fn prepare(count: usize) -> Self {
        Self::bare(count).with_binaries()
    }

    /// Like `prepare`, for agents that give clients as much time as in production, even in `make test`.
    pub fn with_production_timers(count: usize) -> Self {
        Self::create(HOSTS, &[("QUORATE_TEST_TIMERS", "production")], NETS, count).with_binaries()
    }

    /// Adds the symlinks of `prepare`.
    pub fn with_binaries(self) -> Self {
        let link = |from: &Path, to: String| format!("[ ! -e {0} ] || ln -s {0} {to}\n", from.display());
        let mut script = link(&quorate_path(), "/usr/local/bin/quorate".into());
        for Binary { path, version } in binaries() {
            let install_path = format!("/usr/local/lib/quorate/etcd/{version}");
            script += &format!("mkdir -p {install_path}\n");
            for name in ["etcd", "etcdutl", "etcdctl"] {
                script += &link(&path.with_file_name(name), format!("{install_path}/{name}"));
            }
        }

        for host in 1..=self.count {
            self.sh(host, &script);
        }
        self
    }

    /// Starts a cluster of three members on `count` hosts.
    pub fn start(count: usize) -> Self {
        let hosts = Self::prepare(count);
        hosts.up("size: 3", count);
        hosts
    }

    /// Writes a manifest that lists the first `count` hosts, and returns its path.
    pub fn manifest(&self, spec: &str, count: usize) -> String {
        let version = if spec.contains("version:") {
            String::new()
        } else {
            format!(", version: {}", self.binary.version)
        };
        let hosts: String = (1..=count)
            .map(|n| format!("- {{name: host{n}, address: {}}}\n", self.address(n)))
            .collect();
        let text = format!(
            "apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata: {{name: demo}}\nspec: {{{spec}{version}}}\n---\n\
             apiVersion: quorate.dev/v1alpha1\nkind: EtcdHosts\nhosts:\n{hosts}"
        );

        let path = self.temp_dir.path().join("cluster.yaml");
        fs::write(&path, text).unwrap();
        path.display().to_string()
    }

    /// Runs `quorate up` with such a manifest and a timeout in seconds.
    pub fn try_up(&self, spec: &str, count: usize, seconds: u32) -> Output {
        self.command(&[
            "up",
            "-f",
            &self.manifest(spec, count),
            "--etcd",
            &etcds(),
            "--timeout",
            &seconds.to_string(),
        ])
    }

    /// Runs `quorate up` with a manifest that has been written already, and with more `flags`.
    pub fn apply(&self, manifest: &str, flags: &[&str]) -> Output {
        self.command(&[&["up", "-f", manifest, "--etcd", &etcds(), "--timeout", "180"], flags].concat())
    }

    /// Like `manifest`, but passes the text through `edit`. The text ends with the EtcdHosts document.
    pub fn edited_manifest(&self, spec: &str, count: usize, edit: impl FnOnce(String) -> String) -> String {
        let path = self.manifest(spec, count);
        fs::write(&path, edit(fs::read_to_string(&path).unwrap())).unwrap();
        path
    }

    /// Copies the files in a directory of this machine to `/srv` on a host.
    pub fn upload(&self, host: usize, dir: &Path) {
        let srv = PathBuf::from(format!("/run/quorate-hosts/{}/{host}/srv", self.net));
        for file in fs::read_dir(dir).unwrap().flatten() {
            fs::copy(file.path(), srv.join(file.file_name())).unwrap();
        }
    }

    /// Returns the local addresses of the listening sockets of etcd and the agent on a host, in order.
    pub fn listening(&self, host: usize) -> Vec<String> {
        let sockets = self.sh(host, r#"ss -Hltnp | awk '/"(etcd|quorate)"/ {print $4}' | LC_ALL=C sort"#);
        sockets.lines().map(str::to_owned).collect()
    }

    pub fn up(&self, spec: &str, count: usize) -> String {
        let output = succeeded(self.try_up(spec, count, 180));
        self.wait("the cluster is ready", |status| status.is("Ready"));
        output
    }

    /// Stops polling the status, before the hosts get names that only they can resolve.
    pub fn stop_polling(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.follower.take().unwrap().join().unwrap();
    }

    pub fn dir(&self) -> PathBuf {
        self.temp_dir.path().join("admin")
    }

    pub fn address(&self, host: usize) -> String {
        format!("{}.{}", self.net, 200 + host)
    }

    /// Runs `quorate` on the admin's machine.
    pub fn command(&self, arguments: &[&str]) -> Output {
        let mut command = Command::new(&self.quorate);
        command
            .args(arguments)
            .env("QUORATE_DIR", self.dir())
            .env_remove("QUORATE_ETCD")
            .output()
            .unwrap()
    }

    pub fn succeed(&self, arguments: &[&str]) -> String {
        succeeded(self.command(arguments))
    }

    /// Runs a command with `--wait`, then waits until the cluster is ready.
    pub fn run_and_wait(&self, arguments: &[&str]) {
        self.succeed(&[arguments, &["--wait", "--timeout", "120"]].concat());
        self.wait("the cluster is ready", |status| status.is("Ready"));
    }

    pub fn add(&self, host: usize) {
        self.succeed(&["host", "add", &format!("host{host}={}", self.address(host))]);
    }

    /// Runs etcdctl against the ready members.
    pub fn etcdctl(&self, arguments: &[&str]) -> String {
        let status = self.wait("a member is ready", |status| status.ready_members > 0);
        let urls = ready_urls(&status).join(",");

        let mut command = Command::new(self.binary.path.with_file_name("etcdctl"));
        if urls.starts_with("https") {
            command.current_dir(self.dir().join("tls")).args([
                "--cacert=ca.crt",
                "--cert=client.crt",
                "--key=client.key",
            ]);
        }

        succeeded(command.args(["--endpoints", &urls]).args(arguments).output().unwrap())
    }

    /// Returns a command of the hosts' script without running it.
    pub fn prepared(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(tree::path(self.script));
        command
            .args(arguments)
            .env("NET", &self.net)
            .env_remove("QUORATE_DIR")
            .current_dir("/")
            // The directory does not exist on the hosts.
            .env_remove("TMPDIR")
            .stdin(Stdio::null());
        command
    }

    fn try_script(&self, arguments: &[&str]) -> Output {
        self.prepared(arguments).output().unwrap()
    }

    pub fn script(&self, arguments: &[&str]) -> String {
        succeeded(self.try_script(arguments))
    }

    /// Applies `off`, `on`, `cut` or `reconnect` to each of the hosts.
    pub fn switch(&self, verb: &str, hosts: &[usize]) {
        for host in hosts {
            self.script(&[verb, &host.to_string()]);
        }
    }

    /// Boots a new host from a copy of the disk of a host that is off.
    pub fn clone_host(&self, original: usize, clone: usize) {
        self.script(&["clone", &original.to_string(), &clone.to_string()]);
    }

    /// Runs a shell script on a host without SSH.
    pub fn sh(&self, host: usize, script: &str) -> String {
        self.script(&["exec", &host.to_string(), "sh", "-ec", script]).trim().to_owned()
    }

    /// Waits until a shell script succeeds on a host.
    pub fn wait_on(&self, host: usize, script: &str) {
        self.sh(
            host,
            &format!("for _ in $(seq 150); do if {script}; then exit; fi; sleep 0.2; done; exit 1"),
        );
    }

    /// Starts a plain etcd cluster that Quorate does not manage.
    pub fn start_unmanaged(&self, hosts: &[usize]) {
        let peers: Vec<_> = hosts.iter().map(|n| format!("m{n}=http://{}:2380", self.address(*n))).collect();
        for n in hosts {
            self.sh(*n, &format!(
                "setsid -f /usr/local/lib/quorate/etcd/{}/etcd --name m{n} --data-dir /var/lib/etcd --initial-cluster {} \
                 --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://{address}:2380 \
                 --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://{address}:2379 >>/var/log/etcd.log 2>&1",
                self.binary.version,
                peers.join(","),
                address = self.address(*n)
            ));
        }

        for host in hosts {
            self.wait_on(*host, "grep -q 'ready to serve client requests' /var/log/etcd.log");
        }
    }

    /// Returns the host of the leading agent and its latest status, if an agent is leading.
    pub fn leader_status(&self) -> Option<(usize, ClusterStatus)> {
        self.reported.lock().unwrap().clone()
    }

    fn wait_for_report(
        &self,
        description: &str,
        done: impl Fn(&ClusterStatus) -> bool,
    ) -> (usize, ClusterStatus) {
        let start = Instant::now();
        self.reported.lock().unwrap().take();

        loop {
            match self.leader_status() {
                Some((host, status)) if done(&status) => return (host, status),
                shown => assert!(
                    start.elapsed() < SECONDS(120),
                    "timed out waiting for: {description}\n{:#?}",
                    shown.map(|(_, status)| status.conditions)
                ),
            }
            sleep(MILLIS(50));
        }
    }

    pub fn wait(&self, description: &str, done: impl Fn(&ClusterStatus) -> bool) -> ClusterStatus {
        self.wait_for_report(description, done).1
    }

    /// Waits until the cluster has three members and is ready and not degraded. Returns the member names.
    pub fn wait_healthy(&self) -> Vec<String> {
        let status = self.wait("the cluster is healthy", |status| {
            status.is("Ready") && !status.is("Degraded") && status.size == 3
        });
        status.members.into_iter().map(|member| member.name).collect()
    }

    /// Waits until the message of a condition contains the given text.
    pub fn wait_for_message(&self, expected: &str) -> ClusterStatus {
        self.wait(expected, |status| {
            status.conditions.iter().any(|condition| condition.message.contains(expected))
        })
    }

    /// Returns the host of the leading agent.
    pub fn leading_agent(&self) -> usize {
        self.wait_for_report("an agent is leading", |_| true).0
    }

    /// Returns the host of the etcd leader.
    pub fn leader(&self) -> usize {
        let status = self.wait("there is a leader", |status| status.leader.is_some());
        number(&status.members.iter().find(|member| member.role == "leader").unwrap().node)
    }

    pub fn member_on(&self, host: usize) -> MemberStatus {
        let is_on_host = |member: &MemberStatus| member.node == format!("host{host}");
        let status = self.wait("the host has a member", |status| status.members.iter().any(is_on_host));
        status.members.into_iter().find(is_on_host).unwrap()
    }

    /// Starts writing to the ready members. Until a member is ready, writes go to port 2379 of hosts 1 to 3.
    pub fn begin_load(&self, rate: u32) {
        let reported = Arc::clone(&self.reported);
        let last = Mutex::new([1, 2, 3].map(|n| format!("http://{}:2379", self.address(n))).to_vec());
        let endpoints = move || {
            let mut last = last.lock().unwrap();
            if let Some((_, status)) = reported.lock().unwrap().as_ref()
                && status.ready_members > 0
            {
                *last = ready_urls(status);
            }
            last.clone()
        };
        endpoints();

        let load = Load::secured(Arc::new(endpoints), self.dir().join("tls"), rate);
        self.load.replace(Some(load));
    }

    /// Starts counting the voters at the endpoints of the running load.
    pub fn watch_voters(&self) -> VoterWatch {
        VoterWatch::begin(self.load.borrow().as_ref().unwrap())
    }

    /// Stops the load and asserts that no acknowledged write was lost.
    pub fn finish_load(&self, description: &str) -> Outcome {
        let outcome = self.load.take().unwrap().finish();
        eprintln!("{description}: {outcome}");
        assert!(outcome.acknowledged() > 0 && outcome.lost == 0, "{description}: {outcome}");
        outcome
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        // Stop all clients first, because the addresses can be reused once the hosts are gone.
        self.stop.store(true, Ordering::Relaxed);
        if let Some(load) = self.load.take() {
            load.abandon();
        }
        if let Some(follower) = self.follower.take() {
            let _ = follower.join();
        }

        if std::thread::panicking() {
            for host in 1..=self.count {
                let tail = "tail -n 25 /var/log/quorate.log || journalctl -n 40 -u 'quorate*'";
                let log = self.try_script(&["exec", &host.to_string(), "sh", "-c", tail]);
                eprintln!("--- host{host}\n{}", String::from_utf8_lossy(&log.stdout));
            }
        }

        self.try_script(&["down"]);
    }
}

/// Returns the first network that no other test uses, and the lock that reserves it.
fn reserve_net(nets: Range<u8>) -> (String, fs::File) {
    for third in nets {
        let lock = fs::File::create(format!("/run/quorate-test-net-{third}.lock")).unwrap();
        if lock.try_lock().is_ok() {
            return (format!("10.9.{third}"), lock);
        }
    }

    panic!("all test networks are in use");
}

/// Returns the paths of all etcd binaries as a value for `--etcd`.
pub fn etcds() -> String {
    binaries()
        .iter()
        .map(|binary| binary.path.display().to_string())
        .collect::<Vec<_>>()
        .join(":")
}

/// Asserts that a command succeeded, and returns its stdout.
#[track_caller]
pub fn succeeded(output: Output) -> String {
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{}\n{stdout}{stderr}", output.status);
    stdout
}

/// Asserts that a command exited with `code` and that its stderr contains the given text.
#[track_caller]
pub fn assert_refused(output: &Output, code: i32, expected: &str) {
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.code() == Some(code) && stderr.contains(expected),
        "{expected}: {}\n{stderr}",
        output.status
    );
}

/// Returns the number in the name of a host.
pub fn number(host: &str) -> usize {
    host.trim_start_matches("host").parse().unwrap()
}

fn ready_urls(status: &ClusterStatus) -> Vec<String> {
    status
        .members
        .iter()
        .filter(|member| member.ready)
        .map(|member| member.client_url.clone())
        .collect()
}

/// Polls the cluster status in the same way as `quorate status`.
async fn follow(dir: &Path, reported: &Mutex<Option<(usize, ClusterStatus)>>, stop: &AtomicBool) {
    let mut admin = None;
    while !stop.load(Ordering::Relaxed) {
        admin = match HostDir::at(dir) {
            Some(host_dir) => admin.or_else(|| Admin::open(host_dir).ok()),
            // Do not recreate an admin directory that was deleted.
            None => None,
        };

        let leader = match &admin {
            Some(admin) => admin.survey().await.ok().and_then(|survey| survey.leader.ok()),
            None => None,
        };
        if leader.is_none() {
            admin = None;
        }

        *reported.lock().unwrap() = leader.map(|(host, status)| (number(&host.name), status));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
