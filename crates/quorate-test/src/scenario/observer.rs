//! Watches a cluster from outside for the whole scenario, also while a step restores or recovers it.
//!
//! The observer reports a client or peer port of a TLS cluster that accepts plain text, and a status in which `Available` stays
//! True while no client is served.

use std::{
    collections::BTreeSet,
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    process::Command,
    sync::{
        Arc, Mutex, OnceLock,
        mpsc::{self, RecvTimeoutError},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use quorate_plan::status::{ClusterStatus, ConditionType};

use super::{
    client::{Endpoint, Login},
    eventually,
};

/// How long `Available` may lag behind an outage. It detects a status that stays wrong, and is not a speed limit.
pub const STATUS_LAG: Duration = Duration::from_secs(60);
/// Outside Kubernetes, the distances from a member's first port to its client and peer ports, for both schemes.
pub(super) const CLIENT_AND_PEER_OFFSETS: [u16; 4] = [0, 1, 3, 4];
/// How many reads in a row must fail too, so that one stall of the machine proves nothing.
const FAILED_READS: u32 = 4;
/// The pause between two scans of the ports, and the timeout for one port.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between two reads. A login with a password costs 100 ms of CPU time.
const READ_INTERVAL: Duration = Duration::from_secs(3);
/// The client and peer ports of three members.
const OPEN_PORTS: usize = 6;

/// How the cluster is reached from this machine. All addresses belong to the test.
pub trait Network: Send + Sync {
    /// Returns every address at which a member could have a client or peer port, whether the status lists that member or not.
    fn ports(&self) -> Vec<SocketAddr>;

    /// Returns the endpoints that an application would be configured with.
    fn endpoints(&self, scheme: &str) -> Vec<Endpoint>;
}

/// What the observer has seen.
#[derive(Debug, Clone, Default)]
pub struct Findings {
    /// The ports that have accepted plain text, although the cluster has TLS.
    pub plain_text: BTreeSet<SocketAddr>,
    /// The last error of a client, if `Available` has stayed True during an outage.
    pub unreported_outage: Option<String>,
    /// The ports that have been open, and have not accepted plain text.
    secure: BTreeSet<SocketAddr>,
    has_been_served: bool,
}

/// The observer's threads, which end when it is dropped.
pub struct Observer {
    shared: Arc<Shared>,
    threads: Vec<(mpsc::Sender<()>, JoinHandle<()>)>,
}

struct Shared {
    network: Box<dyn Network>,
    has_tls: bool,
    login: OnceLock<Login>,
    findings: Mutex<Findings>,
}

/// An outage during which `Available` has always been True.
struct Outage {
    start: Instant,
    failed_reads: u32,
}

impl Observer {
    /// Starts to observe. `status` prints the cluster's status as JSON, and runs only while no client is served.
    pub fn start(
        network: Box<dyn Network>,
        has_tls: bool,
        mut status: Command,
        status_lag: Duration,
    ) -> Self {
        let shared = Shared { network, has_tls, login: OnceLock::new(), findings: Mutex::default() };
        let mut observer = Self { shared: Arc::new(shared), threads: Vec::new() };

        if has_tls {
            observer.repeat(SCAN_INTERVAL, Shared::scan_ports);
        }

        let mut outage = None;
        observer.repeat(READ_INTERVAL, move |shared| {
            outage = shared.follow_outage(outage.take(), &mut status, status_lag);
        });

        observer
    }

    fn repeat(&mut self, interval: Duration, mut work: impl FnMut(&Shared) + Send + 'static) {
        let shared = Arc::clone(&self.shared);
        let (stop, stopped) = mpsc::channel();

        let thread = thread::spawn(move || {
            work(&shared);
            while stopped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                work(&shared);
            }
        });
        self.threads.push((stop, thread));
    }

    /// Lets the observer read as a client. The first credentials must stay valid.
    pub fn log_in(&self, login: &Login) {
        self.shared.login.get_or_init(|| login.clone());
    }

    pub fn findings(&self) -> Findings {
        self.shared.findings.lock().unwrap().clone()
    }

    /// Fails if the observer has seen a fault.
    pub fn assert_no_fault(&self) {
        let Findings { plain_text, unreported_outage, .. } = self.findings();
        assert!(plain_text.is_empty(), "ports of a TLS cluster accepted plain text: {plain_text:?}");
        assert_eq!(unreported_outage, None, "Available stayed True while no client was served");

        let has_panicked = self.threads.iter().any(|(_, thread)| thread.is_finished());
        assert!(!has_panicked, "the observer has panicked");
    }

    /// Fails unless the observer reaches the healthy cluster, because it would otherwise find no fault.
    pub fn assert_reaches_cluster(&self) {
        eventually("the observer reaches the cluster", || {
            let findings = self.findings();
            let has_found_ports = !self.shared.has_tls || findings.secure.len() >= OPEN_PORTS;
            if has_found_ports && findings.has_been_served {
                Ok(())
            } else {
                Err(format!("{findings:?}"))
            }
        });
    }
}

impl Drop for Observer {
    fn drop(&mut self) {
        for (stop, thread) in self.threads.drain(..) {
            drop(stop);
            // `assert_no_fault` reports a panic.
            let _ = thread.join();
        }
    }
}

impl Shared {
    fn scan_ports(&self) {
        for port in self.network.ports() {
            let Ok(stream) = TcpStream::connect_timeout(&port, SCAN_INTERVAL) else {
                continue;
            };

            if accepts_plain_text(stream) {
                self.findings.lock().unwrap().plain_text.insert(port);
            } else {
                self.findings.lock().unwrap().secure.insert(port);
            }
        }
    }

    /// Reads once, and returns the outage if it continues without being reported.
    fn follow_outage(
        &self,
        outage: Option<Outage>,
        status: &mut Command,
        status_lag: Duration,
    ) -> Option<Outage> {
        let Err(error) = self.read(self.login.get()?) else {
            self.findings.lock().unwrap().has_been_served = true;
            return None;
        };
        if !is_available(status) {
            return None;
        }

        let mut outage = outage.unwrap_or_else(|| Outage { start: Instant::now(), failed_reads: 0 });
        outage.failed_reads += 1;
        if outage.failed_reads >= FAILED_READS && outage.start.elapsed() >= status_lag {
            self.findings.lock().unwrap().unreported_outage = Some(error);
        }

        Some(outage)
    }

    /// Succeeds if any endpoint serves a linearizable read, which needs a quorum and changes no revision.
    fn read(&self, login: &Login) -> Result<(), String> {
        let scheme = if self.has_tls { "https" } else { "http" };

        let mut errors = Vec::new();
        for endpoint in self.network.endpoints(scheme) {
            match login.get(&endpoint, "/observer/") {
                Ok(_) => return Ok(()),
                Err(error) => errors.push(format!("{}: {error}", endpoint.url)),
            }
        }

        Err(format!("no endpoint serves: {errors:?}"))
    }
}

/// etcd serves `/version` on client and peer ports. A TLS port closes the connection, or responds with status 400.
fn accepts_plain_text(mut stream: TcpStream) -> bool {
    stream.set_read_timeout(Some(SCAN_INTERVAL)).unwrap();

    let mut head = [0; 12];
    let response = stream
        .write_all(b"GET /version HTTP/1.0\r\n\r\n")
        .and_then(|()| stream.read_exact(&mut head));
    response.is_ok() && head.starts_with(b"HTTP/") && !head.ends_with(b"400")
}

fn is_available(status: &mut Command) -> bool {
    let output = status.output().unwrap();
    serde_json::from_slice::<ClusterStatus>(&output.stdout)
        .is_ok_and(|status| status.holds(ConditionType::Available))
}
