//! A private API server: etcd and kube-apiserver on free ports, in a temporary directory. No other Kubernetes
//! component runs, so the operator and the API server have the machine to themselves.

use std::{
    fs::{self, File},
    net::TcpListener,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use kube::{
    Client, Config,
    config::{KubeConfigOptions, Kubeconfig},
};
use quorate_test::bench::report::process;
use tempfile::TempDir;

/// A token with full permissions. The server listens only on loopback and stops with the benchmark.
const TOKEN: &str = "many-clusters";
/// The time allowed for both processes to become ready. An idle machine needs only seconds.
const READY_TIMEOUT: Duration = Duration::from_secs(120);

/// The paths of the etcd and kube-apiserver binaries.
pub struct ServerBinaries {
    etcd: PathBuf,
    api_server: PathBuf,
}

impl ServerBinaries {
    /// Finds the binaries, or returns an error that names the missing one.
    pub fn find() -> Result<Self, String> {
        let cache = std::env::var_os("XDG_CACHE_HOME")
            .map(PathBuf::from)
            .or_else(|| std::env::home_dir().map(|home| home.join(".cache")))
            .unwrap_or_default();
        let binary = |name: &str| {
            let path = cache.join("quorate/bin").join(name);
            if path.is_file() {
                Ok(path)
            } else {
                Err(format!("{} does not exist", path.display()))
            }
        };
        if Command::new("openssl").arg("version").stdout(Stdio::null()).status().is_err() {
            return Err("openssl is not installed".into());
        }
        Ok(Self { etcd: binary("etcd")?, api_server: binary("kube-apiserver")? })
    }
}

/// A child process that is killed on drop.
pub struct Running(pub Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The API server and its etcd.
pub struct Server {
    api_server: Running,
    etcd: Running,
    dir: TempDir,
}

impl Server {
    /// Starts etcd and the API server, and waits until they are ready.
    pub async fn start(binaries: &ServerBinaries) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let at = dir.path();
        let [client, peer, port] = free_ports();
        let (etcd_url, peer_url) = (format!("http://127.0.0.1:{client}"), format!("http://127.0.0.1:{peer}"));
        let etcd = spawn(
            Command::new(&binaries.etcd)
                .args(["--unsafe-no-fsync", "--data-dir", "etcd"])
                .args(["--listen-client-urls", &etcd_url, "--advertise-client-urls", &etcd_url])
                .args(["--listen-peer-urls", &peer_url, "--initial-advertise-peer-urls", &peer_url])
                .args(["--initial-cluster", &format!("default={peer_url}")]),
            at,
            "etcd",
        );
        fs::write(at.join("tokens.csv"), format!("{TOKEN},bench,bench,system:masters\n")).unwrap();
        // kube-apiserver requires a key for service account tokens, although none is ever issued.
        let mut key = Command::new("openssl");
        key.args(["genrsa", "-out", "accounts.key", "2048"]).current_dir(at);
        assert!(
            key.output().expect("cannot run openssl").status.success(),
            "openssl failed to generate a key"
        );
        let api_server = spawn(
            Command::new(&binaries.api_server)
                .args(["--etcd-servers", &etcd_url, "--bind-address", "127.0.0.1"])
                .args(["--secure-port", &port.to_string(), "--cert-dir", "certificates"])
                .args(["--token-auth-file", "tokens.csv", "--authorization-mode", "AlwaysAllow"])
                .args(["--service-account-key-file", "accounts.key"])
                .args(["--service-account-signing-key-file", "accounts.key"])
                .args(["--service-account-issuer", "https://kubernetes.default.svc"])
                .args(["--service-cluster-ip-range", "10.96.0.0/16", "--endpoint-reconciler-type", "none"])
                // These two plugins depend on controllers that do not run here.
                .args(["--disable-admission-plugins", "ServiceAccount,StorageObjectInUseProtection"]),
            at,
            "kube-apiserver",
        );
        fs::write(at.join("kubeconfig"), kubeconfig(port)).unwrap();
        let mut server = Self { api_server, etcd, dir };
        server.ready().await;
        server
    }

    /// Waits until the API server is ready. A client needs the certificate that the server creates at
    /// startup.
    async fn ready(&mut self) {
        let start = Instant::now();
        while start.elapsed() < READY_TIMEOUT {
            tokio::time::sleep(Duration::from_millis(200)).await;
            if let Some(status) = self.api_server.0.try_wait().unwrap() {
                panic!("kube-apiserver exited with {status}: {}", self.log("kube-apiserver"));
            }
            if self.dir.path().join("certificates/apiserver.crt").is_file()
                && let Ok(request) = hyper::Request::get("/readyz").body(Vec::new())
                && self.client().await.request_text(request).await.is_ok()
            {
                return;
            }
        }
        panic!("kube-apiserver is not ready: {}", self.log("kube-apiserver"));
    }

    /// Creates a new client.
    pub async fn client(&self) -> Client {
        let kubeconfig = Kubeconfig::read_from(self.kubeconfig()).unwrap();
        let mut config = Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default())
            .await
            .unwrap();
        config.proxy_url = None;
        config.read_timeout = None;
        Client::try_from(config).unwrap()
    }

    /// Returns the CPU time of the API server and its etcd in seconds.
    pub fn cpu(&self) -> f64 {
        process::cpu(self.api_server.0.id()) + process::cpu(self.etcd.0.id())
    }

    /// Returns the path of the kubeconfig file.
    pub fn kubeconfig(&self) -> PathBuf {
        self.dir.path().join("kubeconfig")
    }

    /// Returns the temporary directory, which is removed on drop.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the last lines of a process's log.
    fn log(&self, name: &str) -> String {
        tail(&self.dir.path().join(format!("{name}.log")))
    }
}

/// Starts a process in a directory, with its output in `NAME.log` in that directory.
pub fn spawn(command: &mut Command, dir: &Path, name: &str) -> Running {
    let log = File::create(dir.join(format!("{name}.log"))).unwrap();
    command
        .current_dir(dir)
        .stdin(Stdio::null())
        .stdout(log.try_clone().unwrap())
        .stderr(log);
    Running(command.spawn().unwrap_or_else(|error| panic!("cannot start {name}: {error}")))
}

/// Returns the last 15 lines of a file.
pub fn tail(path: &Path) -> String {
    let text = fs::read_to_string(path).unwrap_or_default();
    let lines: Vec<_> = text.lines().collect();
    lines[lines.len().saturating_sub(15)..].join("\n")
}

/// Returns ports that were free at the time of the call.
pub fn free_ports<const COUNT: usize>() -> [u16; COUNT] {
    let listeners = [(); COUNT].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    listeners.map(|listener| listener.local_addr().unwrap().port())
}

fn kubeconfig(port: u16) -> String {
    format!(
        "apiVersion: v1
kind: Config
clusters: [{{name: bench, cluster: {{server: 'https://127.0.0.1:{port}', certificate-authority: certificates/apiserver.crt}}}}]
users: [{{name: bench, user: {{token: {TOKEN}}}}}]
contexts: [{{name: bench, context: {{cluster: bench, user: bench}}}}]
current-context: bench
"
    )
}
