//! A load generator that writes at a steady rate to the endpoints in the cluster status, and then verifies
//! that no acknowledged write was lost.

mod interruptions;
mod outcome;

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    io::{Seek, Write},
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    thread::JoinHandle,
    time::{Duration, Instant},
};

use etcd_client::{Channel, Client, ConnectOptions, GetOptions};
use hyper_rustls::{FixedServerNameResolver, HttpsConnector};
use hyper_util::client::legacy::connect::HttpConnector;
use quorate_etcd::tls_config;
use quorate_pki::SecretKey;
use rustls::{ClientConfig, pki_types::ServerName};
use tokio::{sync::OnceCell, task::JoinSet};
use tower::{ServiceExt, util::BoxCloneSyncService};

pub use self::outcome::Outcome;
use crate::up::read_status;

/// Puts per second in tests. Each put costs 2 ms of a CPU that a dozen clusters share. This rate measures
/// gaps to within 20 ms. The benchmarks use a higher rate.
pub const RATE: u32 = 50;
/// The timeout of one attempt.
const PUT_TIMEOUT: Duration = Duration::from_secs(1);
/// How often the endpoints are read from the status.
const ENDPOINTS_INTERVAL: Duration = Duration::from_millis(50);
/// How often the disk latency is sampled.
const DISK_INTERVAL: Duration = Duration::from_millis(100);
/// The timeout of the final read.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// The number of loads that this process has started. Each load has its own key prefix, because a key from an
/// earlier load could hide a lost write.
static LOADS: AtomicUsize = AtomicUsize::new(0);

/// A running load.
pub struct Load {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Outcome>,
    disk: JoinHandle<Duration>,
    target: Arc<Target>,
    prefix: String,
}

/// The endpoints and credentials of the cluster.
struct Target {
    endpoints: Endpoints,
    /// The TLS directory described at [`Load::secured`]. It is read for each new connection.
    tls: PathBuf,
    /// The puts that the cluster has acknowledged so far.
    acknowledged: AtomicUsize,
    /// The samples of the disk latency so far.
    syncs: AtomicUsize,
}

/// Returns the current client URLs. A load calls this function repeatedly.
pub type Endpoints = Arc<dyn Fn() -> Vec<String> + Send + Sync>;

impl Load {
    /// Starts writing `rate` keys per second to the local cluster in `dir`.
    pub fn start(dir: &Path, rate: u32) -> Self {
        let tls = dir.join("tls");
        let dir = dir.to_owned();
        Self::secured(Arc::new(move || endpoints(&dir)), tls, rate)
    }

    /// Starts writing `rate` keys per second to `endpoints`, without TLS.
    pub fn at(endpoints: Endpoints, rate: u32) -> Self {
        Self::secured(endpoints, PathBuf::new(), rate)
    }

    /// Like [`Load::at`], but uses TLS for `https` URLs. The directory `tls` contains ca.crt, client.crt and
    /// client.key. An optional file `name` overrides the server name to verify.
    pub fn secured(endpoints: Endpoints, tls: PathBuf, rate: u32) -> Self {
        let target = Arc::new(Target {
            endpoints,
            tls,
            acknowledged: AtomicUsize::new(0),
            syncs: AtomicUsize::new(0),
        });
        let stop = Arc::new(AtomicBool::new(false));

        // Several processes may write to one cluster.
        let number = LOADS.fetch_add(1, Ordering::Relaxed);
        let prefix = format!("load/{}/{number}/", std::process::id());

        let thread = {
            let stop = Arc::clone(&stop);
            let target = Arc::clone(&target);
            let prefix = prefix.clone();
            std::thread::spawn(move || run(target, &prefix, rate, &stop))
        };
        let disk = {
            let stop = Arc::clone(&stop);
            let target = Arc::clone(&target);
            std::thread::spawn(move || slowest_sync(&stop, &target.syncs))
        };

        Self { stop, thread, disk, target, prefix }
    }

    /// Returns the endpoints and the TLS directory that the load uses.
    pub fn target(&self) -> (Endpoints, PathBuf) {
        (Arc::clone(&self.target.endpoints), self.target.tls.clone())
    }

    /// Waits until the cluster acknowledges another put.
    pub fn wait_for_write(&self) {
        let acknowledged = || self.target.acknowledged.load(Ordering::Relaxed);
        let before = acknowledged();
        crate::etcd::wait_until("a put is acknowledged", || acknowledged() > before);
    }

    /// Stops the load without verifying it.
    pub fn abandon(self) {
        self.stop.store(true, Ordering::Relaxed);
        let _ = self.thread.join();
    }

    /// Stops the load and reads back every acknowledged key.
    pub fn finish(self) -> Outcome {
        self.stop.store(true, Ordering::Relaxed);
        let mut outcome = self.thread.join().unwrap();
        outcome.disk = self.disk.join().unwrap();
        outcome.lost = lost(&self.target, &self.prefix, &outcome.acked);
        outcome
    }
}

/// Returns the longest time that writing and syncing one page took in the temporary directory.
fn slowest_sync(stop: &AtomicBool, syncs: &AtomicUsize) -> Duration {
    let mut file = tempfile::tempfile().unwrap();
    let mut slowest = Duration::ZERO;
    while !stop.load(Ordering::Relaxed) {
        let start = Instant::now();
        file.rewind().unwrap();
        file.write_all(&[0; 4096]).unwrap();
        file.sync_data().unwrap();

        slowest = slowest.max(start.elapsed());
        syncs.fetch_add(1, Ordering::Relaxed);
        std::thread::sleep(DISK_INTERVAL);
    }

    slowest
}

/// Returns the client URLs of the ready members.
pub fn endpoints(dir: &Path) -> Vec<String> {
    read_status(dir)
        .members
        .into_iter()
        .filter(|member| member.ready)
        .map(|member| member.client_url)
        .collect()
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

/// Connects to a member without TLS.
pub async fn connect(url: &str) -> Option<Client> {
    let options = ConnectOptions::new()
        .with_connect_timeout(PUT_TIMEOUT)
        .with_timeout(PUT_TIMEOUT);
    Client::connect([url], Some(options)).await.ok()
}

/// Connects to a member. An `https` URL uses the certificates in the directory `tls`.
pub async fn connect_with(url: &str, tls: &Path) -> Option<Client> {
    if !url.starts_with("https://") {
        return connect(url).await;
    }

    let read = |name: &str| std::fs::read_to_string(tls.join(name)).ok();
    let key = SecretKey::new(read("client.key")?);
    let config = tls_config(&read("ca.crt")?, Some((&read("client.crt")?, &key))).ok()?;
    let name = read("name").and_then(|name| ServerName::try_from(name).ok());
    connect_to(url, config, name).await
}

/// Connects to a member with the given TLS configuration.
pub async fn connect_as(url: &str, config: ClientConfig) -> Option<Client> {
    connect_to(url, config, None).await
}

/// Connects to a member over TLS. `name` overrides the server name to verify.
pub async fn connect_to(
    url: &str,
    config: ClientConfig,
    name: Option<ServerName<'static>>,
) -> Option<Client> {
    Client::from_channel(channel_to(url, config, name)?, None).await.ok()
}

/// Returns the channel of [`connect_to`], which connects on first use.
pub fn channel_to(url: &str, mut config: ClientConfig, name: Option<ServerName<'static>>) -> Option<Channel> {
    config.alpn_protocols = vec![b"h2".to_vec()];
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);

    let endpoint = tonic::transport::Endpoint::from_shared(url.to_owned())
        .ok()?
        .connect_timeout(PUT_TIMEOUT);
    let connector = match name {
        Some(name) => HttpsConnector::new(tcp, config, false, Arc::new(FixedServerNameResolver::new(name))),
        None => HttpsConnector::from((tcp, Arc::new(config))),
    };

    let channel = endpoint.connect_with_connector_lazy(connector);
    Some(Channel::Custom(BoxCloneSyncService::new(channel.map_err(tower::BoxError::from))))
}

/// An endpoint, and where the link to the TLS files leads. A client connects again when it gets new files.
type Connection = (String, Option<PathBuf>);

struct Shared {
    target: Arc<Target>,
    prefix: String,
    /// One shared connection per endpoint, opened on first use, to avoid a connection storm.
    clients: Mutex<HashMap<Connection, Arc<OnceCell<Client>>>>,
    endpoints: Mutex<Vec<String>>,
    /// The endpoint at which each member last acknowledged a put, by member ID.
    urls: Mutex<HashMap<u64, String>>,
    /// The number of acknowledged puts by endpoint.
    acknowledged: Mutex<HashMap<String, usize>>,
    /// The highest raft term in a response.
    term: AtomicU64,
    /// When the put that each endpoint acknowledged last was sent.
    last_served: Mutex<HashMap<String, Instant>>,
    outcome: Mutex<Outcome>,
    turn: AtomicUsize,
}

impl Shared {
    fn offered(&self) -> Vec<String> {
        self.endpoints.lock().unwrap().clone()
    }

    fn acknowledged_by(&self, url: &str) -> usize {
        self.acknowledged.lock().unwrap().get(url).copied().unwrap_or_default()
    }

    async fn client(&self, url: &str) -> Option<Client> {
        let files = std::fs::read_link(self.target.tls.join("..data")).ok();
        let connection = Arc::clone(self.clients.lock().unwrap().entry((url.to_owned(), files)).or_default());
        let connect = || async { connect_with(url, &self.target.tls).await.ok_or(()) };
        connection.get_or_try_init(connect).await.ok().cloned()
    }
}

fn run(target: Arc<Target>, prefix: &str, rate: u32, stop: &AtomicBool) -> Outcome {
    let shared = Arc::new(Shared {
        prefix: prefix.to_owned(),
        clients: Mutex::default(),
        endpoints: Mutex::new((target.endpoints)()),
        target,
        urls: Mutex::default(),
        acknowledged: Mutex::default(),
        term: AtomicU64::new(0),
        last_served: Mutex::default(),
        outcome: Mutex::default(),
        turn: AtomicUsize::new(0),
    });

    runtime().block_on(tokio::task::LocalSet::new().run_until(send_puts(&shared, rate, stop)));

    let mut outcome = shared.outcome.lock().unwrap();
    std::mem::take(&mut *outcome)
}

/// Starts `rate` puts per second until `stop` is set, and then waits for them.
async fn send_puts(shared: &Arc<Shared>, rate: u32, stop: &AtomicBool) {
    let mut tick = tokio::time::interval(Duration::from_secs(1) / rate);
    // Catching up on missed ticks after a short stall would overload the cluster or the client.
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);

    let mut last_refresh = Instant::now();
    let mut last_tick = Instant::now();
    shared.outcome.lock().unwrap().started_at = Some(last_tick);
    tokio::task::spawn_local(interruptions::watch(Arc::clone(shared)));

    let mut tasks = JoinSet::new();
    let mut number = 0;
    while !stop.load(Ordering::Relaxed) {
        tick.tick().await;
        let stall = std::mem::replace(&mut last_tick, Instant::now()).elapsed();
        {
            let mut outcome = shared.outcome.lock().unwrap();
            outcome.longest_stall = outcome.longest_stall.max(stall);
        }

        if last_refresh.elapsed() >= ENDPOINTS_INTERVAL {
            last_refresh = Instant::now();
            refresh_endpoints(shared, &mut tasks);
        }

        tasks.spawn_local(put(Arc::clone(shared), number));
        number += 1;
        while tasks.try_join_next().is_some() {}
    }

    shared.outcome.lock().unwrap().finished_at = Some(Instant::now());
    while tasks.join_next().await.is_some() {}
}

/// Switches to the current endpoints, if there are any, and checks that the withdrawn ones were drained.
fn refresh_endpoints(shared: &Arc<Shared>, tasks: &mut JoinSet<()>) {
    let current = (shared.target.endpoints)();
    if current.is_empty() {
        return;
    }

    for withdrawn in shared.offered().into_iter().filter(|url| !current.contains(url)) {
        tasks.spawn_local(interruptions::check_drain(Arc::clone(shared), withdrawn));
    }

    shared.clients.lock().unwrap().retain(|(url, _), _| current.contains(url));
    *shared.endpoints.lock().unwrap() = current;
}

/// The result of sending a put to one endpoint.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Attempt {
    Acknowledged,
    Rejected,
    /// The put was in flight while a user or a role changed. etcd fails every such request, whatever its permissions.
    MetAuthChange,
    /// The put timed out, although the endpoint acknowledged a later put.
    Overtaken,
    Stalled,
}

async fn put(shared: Arc<Shared>, number: usize) {
    shared.outcome.lock().unwrap().puts += 1;
    let turn = shared.turn.fetch_add(1, Ordering::Relaxed);
    let term = shared.term.load(Ordering::Relaxed);
    let start = Instant::now();

    let first = attempt(&shared, turn, number).await;
    let mut last = first;
    if first != Attempt::Acknowledged {
        shared.outcome.lock().unwrap().first_failed += 1;
        last = attempt(&shared, turn + 1, number).await;
    }

    let mut outcome = shared.outcome.lock().unwrap();
    if last == Attempt::Acknowledged {
        outcome.acked.insert(number, Instant::now());
        shared.target.acknowledged.fetch_add(1, Ordering::Relaxed);
    } else {
        outcome.failed += 1;
        if first == Attempt::Rejected && last == Attempt::Rejected {
            outcome.rejected += 1;
        }
    }

    // A leader that hands over drops the proposals that followers forward, and tells nobody.
    let has_new_leader = shared.term.load(Ordering::Relaxed) > term;
    if has_new_leader && first == Attempt::Overtaken && last == Attempt::Acknowledged {
        outcome.dropped += 1;
    } else {
        outcome.slowest = outcome.slowest.max(Some((start.elapsed(), start)));
    }
}

async fn attempt(shared: &Shared, turn: usize, number: usize) -> Attempt {
    let endpoints = shared.offered();
    let url = endpoints.get(turn % endpoints.len().max(1)).cloned().unwrap_or_default();

    let start = Instant::now();
    let result = tokio::time::timeout(PUT_TIMEOUT, put_at(shared, &url, number)).await;

    let mut last_served = shared.last_served.lock().unwrap();
    match result {
        Ok(Ok(())) => {
            last_served.insert(url, start);
            Attempt::Acknowledged
        }
        // The client reports its own timeout as an error.
        Ok(Err(message)) if start.elapsed() < PUT_TIMEOUT => {
            let met_auth_change = message == "etcdserver: revision of auth store is old";
            *shared.outcome.lock().unwrap().errors.entry(message).or_default() += 1;
            if met_auth_change {
                Attempt::MetAuthChange
            } else {
                Attempt::Rejected
            }
        }
        _ if last_served.get(&url).is_some_and(|sent| *sent > start) => Attempt::Overtaken,
        _ => Attempt::Stalled,
    }
}

/// Fails with the message of the error.
async fn put_at(shared: &Shared, url: &str, number: usize) -> Result<(), String> {
    let mut client = shared.client(url).await.ok_or("no connection")?;
    let response = match client.put(key(&shared.prefix, number), number.to_string(), None).await {
        Ok(response) => response,
        Err(etcd_client::Error::GRpcStatus(status)) => return Err(status.message().to_owned()),
        Err(error) => return Err(error.to_string()),
    };

    if let Some(header) = response.header() {
        shared.urls.lock().unwrap().insert(header.member_id(), url.to_owned());
        shared.term.fetch_max(header.raft_term(), Ordering::Relaxed);
    }
    *shared.acknowledged.lock().unwrap().entry(url.to_owned()).or_default() += 1;
    Ok(())
}

fn key(prefix: &str, number: usize) -> String {
    format!("{prefix}{number:08}")
}

/// Counts the acknowledged keys that a linearizable read does not find. Retries until the cluster responds.
fn lost(target: &Target, prefix: &str, acked: &BTreeMap<usize, Instant>) -> usize {
    let start = Instant::now();
    let found = loop {
        let urls = (target.endpoints)();
        if let Some(keys) = runtime().block_on(read(&urls, &target.tls, prefix)) {
            break keys;
        }

        assert!(start.elapsed() < READ_TIMEOUT, "no member of {urls:?} answers a linearizable read");
        std::thread::sleep(ENDPOINTS_INTERVAL);
    };

    acked.keys().filter(|number| !found.contains(&key(prefix, **number))).count()
}

/// Returns the keys with `prefix` from the first member that responds.
async fn read(endpoints: &[String], tls: &Path, prefix: &str) -> Option<HashSet<String>> {
    for url in endpoints {
        let Some(mut client) = connect_with(url, tls).await else {
            continue;
        };

        let options = GetOptions::new().with_prefix().with_keys_only();
        let response = tokio::time::timeout(PUT_TIMEOUT * 5, client.get(prefix, Some(options))).await;
        if let Ok(Ok(response)) = response {
            let keys = response.kvs().iter().map(|kv| String::from_utf8_lossy(kv.key()).into_owned());
            return Some(keys.collect());
        }
    }

    None
}
