//! The operator as a child process, and its resource usage.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    process::Command,
    time::{Duration, Instant},
};

use kube::{Client, Config};
use quorate_test::bench::report::process;

use crate::{
    NAMESPACE,
    server::{Running, Server, free_ports, spawn, tail},
};

/// The environment variable that selects a different binary to measure, such as the one in an image.
const BINARY: &str = "QUORATE_BENCH_PROGRAM";
/// The timeout of an HTTP request to the operator.
const DEADLINE: Duration = Duration::from_secs(30);
/// The time that the operator may take to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a command that runs the binary to measure.
pub fn command() -> Command {
    Command::new(std::env::var_os(BINARY).unwrap_or_else(|| env!("CARGO_BIN_EXE_quorate").into()))
}

/// A running operator.
pub struct Operator {
    child: Running,
    http: Client,
    log: PathBuf,
}

/// A snapshot of the operator's cumulative counters.
#[derive(Debug, Default, Clone, Copy)]
pub struct Reading {
    /// CPU time in seconds.
    pub cpu: f64,
    /// Write requests to the API server.
    pub writes: u64,
    /// Read requests to the API server.
    pub reads: u64,
    /// Requests to etcd.
    pub etcd_calls: u64,
    /// Reconcile passes of the cluster controller.
    pub passes: u64,
}

impl Operator {
    /// Starts the operator and waits until its watches have synced.
    pub async fn start(server: &Server) -> Self {
        let [port] = free_ports();
        let address = format!("127.0.0.1:{port}");
        let child = spawn(
            command()
                .args(["operator", "--image", "quorate:bench", "--cluster-domain", "cluster.local"])
                .args(["--lease-namespace", NAMESPACE, "--identity", "bench", "--http", &address])
                .env("KUBECONFIG", server.kubeconfig())
                .env_remove("QUORATE_NAMESPACES"),
            server.dir(),
            "operator",
        );
        let log = server.dir().join("operator.log");
        let http = Client::try_from(Config::new(format!("http://{address}").parse().unwrap())).unwrap();
        let operator = Self { child, http, log };
        let start = Instant::now();
        while operator.get("/readyz").await.is_none() {
            assert!(start.elapsed() < READY_TIMEOUT, "the operator is not ready: {}", operator.log());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        operator
    }

    /// Returns the last lines of the log.
    pub fn log(&self) -> String {
        tail(&self.log)
    }

    /// Returns the peak resident memory.
    pub fn peak_kib(&self) -> u64 {
        process::peak_kib(self.child.0.id())
    }

    /// Returns the current resident memory.
    pub fn resident_kib(&self) -> u64 {
        process::resident_kib(self.child.0.id())
    }

    /// Returns the number of open files and connections.
    pub fn open_files(&self) -> usize {
        process::open_files(self.child.0.id())
    }

    /// Reads the current counters.
    pub async fn reading(&self) -> Reading {
        let text = self.get("/metrics").await.expect("cannot read the operator's metrics");
        let mut reading = Reading { cpu: process::cpu(self.child.0.id()), ..Reading::default() };
        for sample in text.lines().filter_map(Sample::parse) {
            match (sample.name, sample.label("verb")) {
                ("quorate_kubernetes_calls_total", "get" | "list" | "watch") => reading.reads += sample.value,
                ("quorate_kubernetes_calls_total", _) => reading.writes += sample.value,
                ("quorate_reconciles_total", ..) if sample.label("controller") == "clusters" => {
                    reading.passes += sample.value;
                }
                ("quorate_etcd_request_duration_seconds_count", _) => reading.etcd_calls += sample.value,
                _ => {}
            }
        }
        reading
    }

    async fn get(&self, path: &str) -> Option<String> {
        let request = hyper::Request::get(path).body(Vec::new()).unwrap();
        tokio::time::timeout(DEADLINE, self.http.request_text(request)).await.ok()?.ok()
    }
}

impl Reading {
    /// Returns the increase since an earlier reading.
    pub fn since(self, earlier: Self) -> Self {
        Self {
            cpu: self.cpu - earlier.cpu,
            writes: self.writes - earlier.writes,
            reads: self.reads - earlier.reads,
            etcd_calls: self.etcd_calls - earlier.etcd_calls,
            passes: self.passes - earlier.passes,
        }
    }
}

/// One line of the metrics: `name{label="value",…} number`.
struct Sample<'a> {
    name: &'a str,
    labels: BTreeMap<&'a str, &'a str>,
    value: u64,
}

impl<'a> Sample<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let (head, value) = line.rsplit_once(' ')?;
        let (name, labels) = head.split_once('{').unwrap_or((head, ""));
        let pairs = labels.trim_end_matches('}').split(',').filter_map(|pair| pair.split_once('='));
        let labels = pairs.map(|(label, value)| (label, value.trim_matches('"'))).collect();
        Some(Self { name, labels, value: value.parse().ok()? })
    }

    fn label(&self, name: &str) -> &'a str {
        self.labels.get(name).copied().unwrap_or_default()
    }
}
