//! A container engine that belongs to one test. `QUORATE_TEST_ENGINE` selects one of [`Engine`].

use std::{
    collections::BTreeMap,
    env, fs,
    io::{Read, Write},
    net::TcpStream,
    process::Command,
};

use quorate_test::{HANG_TIMEOUT, MILLIS, SECONDS, clients::Process, tree};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

/// The host's address, which `scripts/testbed/run-on-private-host` assigns.
pub const ADDRESS: &str = "10.9.17.201";
pub const IMAGE: &str = "localhost/web";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Engine {
    /// The Docker that is installed on this machine.
    Installed,
    Docker26,
    Podman,
}

impl Engine {
    fn from_environment() -> Self {
        match env::var("QUORATE_TEST_ENGINE").unwrap_or_default().as_str() {
            "" | "docker" => Self::Installed,
            "docker-26" => Self::Docker26,
            "podman" => Self::Podman,
            other => panic!("QUORATE_TEST_ENGINE must be docker, docker-26 or podman, not {other}"),
        }
    }

    fn daemon(self) -> Command {
        let docker_flags = ["--containerd=/run/containerd/containerd.sock", "--log-level=error"];
        match self {
            Self::Installed => {
                let mut command = Command::new("dockerd");
                command.args(docker_flags);
                command
            }
            Self::Docker26 => {
                let dockerd = tree::tool("docker-26");
                let mut command = Command::new(&dockerd);
                command.args(docker_flags);
                command.arg("--userland-proxy-path").arg(dockerd.with_file_name("docker-proxy"));
                command
            }
            Self::Podman => {
                let mut command = Command::new("podman");
                command.args(["system", "service", "--time=0", "unix:///run/docker.sock"]);
                command
            }
        }
    }
}

/// Runs the current test again inside `scripts/testbed/run-on-private-host`, and calls `test` there.
pub fn on_private_host(test: impl FnOnce(Docker)) {
    on_private_host_with(Engine::from_environment(), test);
}

/// Like [`on_private_host`], for a test that needs one particular engine.
pub fn on_private_host_with(engine: Engine, test: impl FnOnce(Docker)) {
    if env::var_os("QUORATE_PRIVATE_HOST").is_some() {
        return test(Docker::new(engine));
    }

    let mut command = Command::new(tree::path("scripts/testbed/run-on-private-host"));
    command.arg(env::current_exe().unwrap());
    command.args(["--exact", std::thread::current().name().unwrap(), "--nocapture"]);

    let output = command.stderr(std::io::stderr()).output().unwrap();
    let summary = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && summary.contains(" 1 passed"), "{summary}");
}

/// Returns the binary under test: cargo's, unless `QUORATE_REGISTRATOR` names another one.
pub fn registrator_binary() -> String {
    env::var("QUORATE_REGISTRATOR").unwrap_or_else(|_| env!("CARGO_BIN_EXE_quorate-registrator").into())
}

/// Waits until `check` succeeds, and panics with its last error after a timeout.
#[track_caller]
pub fn until_ok<T>(mut check: impl FnMut() -> Result<T, String>) -> T {
    let start = std::time::Instant::now();
    loop {
        match check() {
            Ok(value) => return value,
            Err(error) => assert!(start.elapsed() < HANG_TIMEOUT, "after {HANG_TIMEOUT:?}: {error}"),
        }
        std::thread::sleep(MILLIS(300));
    }
}

/// Runs a command. Returns its stdout, or its stderr if it fails.
pub fn output(command: &mut Command) -> Result<String, String> {
    let output = command.output().unwrap();
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    } else {
        Err(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr)))
    }
}

/// Returns the host name of the web container at an address.
pub fn responder(address: &str) -> Option<String> {
    let mut stream = TcpStream::connect_timeout(&address.parse().ok()?, SECONDS(5)).ok()?;
    stream.set_read_timeout(Some(SECONDS(5))).ok()?;
    stream.write_all(b"GET /hostname HTTP/1.0\r\n\r\n").ok()?;

    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    Some(response.split_once("\r\n\r\n")?.1.trim().to_owned())
}

/// A running web container.
pub struct Web {
    /// The short ID, which is also the container's host name.
    pub id: String,
    pub name: String,
    pub address: String,
}

/// Returns the keys and values that a registrator with this host name must write.
pub fn keys_of(host: &str, all: &[Web]) -> BTreeMap<String, String> {
    all.iter()
        .map(|web| (format!("/registrator/web/{host}:{}:80", web.name), web.address.clone()))
        .collect()
}

pub struct Docker {
    engine: Engine,
    pub is_podman: bool,
    daemon: Option<Process>,
    _containerd: Option<Process>,
    pub dir: TempDir,
}

impl Docker {
    /// Starts the engine, and imports an image with BusyBox and the libraries that the registrator needs.
    fn new(engine: Engine) -> Self {
        let is_podman = engine == Engine::Podman;
        let dir = tempfile::tempdir().unwrap();

        let mut containerd = Command::new("containerd");
        fs::write("/run/containerd.toml", "version = 2\ndisabled_plugins = ['io.containerd.grpc.v1.cri']")
            .unwrap();
        containerd.args(["--config=/run/containerd.toml", "--log-level=error"]);
        let _containerd = (!is_podman).then(|| Process::start(&mut containerd, "/dev/null".into()));

        let mut docker = Self { engine, is_podman, daemon: None, _containerd, dir };
        docker.start();
        eprintln!("engine version {}", docker.run("version --format {{.Server.Version}}"));

        let import = r#"tar -ch /bin/busybox $(ldd /bin/busybox "$0" | grep -o '/[^ ]*\.so[^ ]*' | sort -u) |
            docker import - "$1""#;
        output(Command::new("sh").args(["-c", import, &registrator_binary(), IMAGE])).unwrap();

        docker
    }

    pub fn start(&mut self) {
        let _ = fs::remove_file("/run/docker.sock");
        self.daemon = Some(Process::start(&mut self.engine.daemon(), self.dir.path().join("engine.log")));
        until_ok(|| self.try_run("ps"));
    }

    /// Sends the daemon a signal, and waits until it has exited.
    pub fn stop(&mut self, signal: Signal) {
        let mut daemon = self.daemon.take().unwrap();
        kill_process(Pid::from_child(&daemon.child), signal).unwrap();
        daemon.child.wait().unwrap();
    }

    /// Sets `live-restore`. Podman's containers always outlive its API service.
    pub fn set_live_restore(&self, is_on: bool) {
        if self.is_podman {
            return;
        }

        fs::write("/etc/docker/daemon.json", format!(r#"{{"live-restore": {is_on}}}"#)).unwrap();
        until_ok(|| {
            kill_process(Pid::from_child(&self.daemon.as_ref().unwrap().child), Signal::HUP).unwrap();
            let found = self.run("info --format {{.LiveRestoreEnabled}}");
            if found == is_on.to_string() {
                Ok(())
            } else {
                Err(format!("live-restore is {found}"))
            }
        });
    }

    /// Runs the `docker` command with arguments that are separated by spaces.
    pub fn try_run(&self, arguments: &str) -> Result<String, String> {
        output(Command::new("docker").args(arguments.split_whitespace()))
    }

    #[track_caller]
    pub fn run(&self, arguments: &str) -> String {
        self.try_run(arguments).unwrap()
    }

    /// Kills and removes a container. Podman's `rm -f` alone would send SIGTERM first.
    pub fn destroy(&self, name: &str) {
        if self.is_podman {
            self.run(&format!("kill {name}"));
        }
        self.run(&format!("rm -f {name}"));
    }

    /// Starts a container that serves its host name on port 80, and returns that name.
    pub fn run_web(&self, name: &str, options: &str) -> String {
        let command = "/bin/busybox httpd -f -h /etc";
        self.run(&format!("run -d --name={name} --stop-timeout=1 {options} {IMAGE} {command}"))[..12].into()
    }

    /// Starts the container `registrator`, and returns its short ID.
    pub fn run_registrator(&self, options: &str, arguments: &str) -> String {
        let mount = format!("-v {}:/registrator:ro", registrator_binary());
        self.run(&format!("run -d --name=registrator {mount} {options} {IMAGE} /registrator {arguments}"))
            [..12]
            .into()
    }

    /// Returns the containers that `docker ps` shows with a published port.
    pub fn web_containers(&self) -> Vec<Web> {
        let inspect = |id: &str| {
            let found: Value = serde_json::from_str(&self.run(&format!("inspect {id}"))).unwrap();
            let port = found[0]["NetworkSettings"]["Ports"]["80/tcp"][0]["HostPort"].as_str()?;
            let name = found[0]["Name"].as_str()?.trim_start_matches('/');
            Some(Web { id: id.into(), name: name.into(), address: format!("{ADDRESS}:{port}") })
        };
        self.run("ps -q").lines().filter_map(inspect).collect()
    }
}

impl Drop for Docker {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let _ = Command::new("docker").args(["logs", "registrator"]).status();
        }
        // The containers' cgroups would outlive the namespaces.
        let _ = self.try_run("ps -aq").and_then(|all| self.try_run(&format!("rm -f {all}")));
    }
}
