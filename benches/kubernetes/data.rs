//! Measures the data commands on Kubernetes, beside local mode and hosts in the same run. The hosts need root.

use std::{
    fs::{self, Permissions},
    net::Ipv4Addr,
    os::unix::fs::PermissionsExt,
    time::Duration,
};

use quorate_plan::version::Minor;
use quorate_test::{
    bench::{
        data::{Filled, RestoreTimes},
        report::{Report, s},
    },
    etcd::binary,
    hosts::Hosts,
    scenario::hosts::HOSTS,
    up::Up,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    runtime::Runtime,
    sync::mpsc,
    time::{Instant, sleep_until},
};

use crate::members::quiet_namespace;

/// The round-trip time of the slow link to the API server.
const LATENCY: Duration = Duration::from_millis(30);

/// The times on one platform.
struct Times {
    etcdctl: Duration,
    usage: Duration,
    diff: Duration,
    /// `None` in local mode, where a restore needs a stopped cluster.
    restore: Option<RestoreTimes>,
    backup: Duration,
    list: Duration,
}

pub fn measure(report: &mut Report) {
    // The hosts see this machine's /mnt.
    let store = tempfile::tempdir_in("/mnt").unwrap();
    fs::set_permissions(&store, Permissions::from_mode(0o777)).unwrap();
    let url = |name: &str| format!("{{url: '{}/{name}'}}", store.path().display());

    let on_hosts = commands(&Filled::create(&mut Hosts::prepare(HOSTS), &url("hosts")), true);
    let local = commands(&Filled::create(&mut Up::prepare(&binary(Minor::V3_6), 3), &url("local")), false);
    let kubernetes = commands(&Filled::create(&mut quiet_namespace(), "{claimName: backups}"), true);

    let row = |name: &str, time: fn(&Times) -> Option<Duration>| {
        let cells = [&local, &on_hosts, &kubernetes].map(|times| time(times).map(s).unwrap_or_default());
        [&[name.to_owned()][..], &cells].concat()
    };
    let rows = [
        row("`etcdctl get --prefix`", |times| Some(times.etcdctl)),
        row("`usage`", |times| Some(times.usage)),
        row("`diff`", |times| Some(times.diff)),
        row("`backup`", |times| Some(times.backup)),
        row("`backup list`", |times| Some(times.list)),
        row("`restore --at`, until available", |times| Some(times.restore?.available)),
        row("`restore --at`, until three are ready", |times| Some(times.restore?.ready)),
    ];
    report.table(&["500,000 keys", "local mode", "hosts", "Kubernetes"], &rows);
}

/// The restore comes before the backups, which would leave it nothing to replay.
fn commands(cluster: &Filled<'_>, restores: bool) -> Times {
    let [usage, diff] = cluster.scans();
    Times {
        etcdctl: cluster.etcdctl(),
        usage,
        diff,
        restore: restores.then(|| cluster.restore()),
        backup: cluster.time(&["backup"]),
        list: cluster.time(&["backup", "list"]),
    }
}

/// Measures the scans through a slow link to the API server, below and above the size at which pages become small.
pub fn slow_link(report: &mut Report) {
    let runtime = Runtime::new().unwrap();
    let rows = [200_000, 500_000].map(|keys| {
        let mut namespace = quiet_namespace();
        let cluster = Filled::without_store(&mut namespace, keys);
        let near = cluster.scans();

        // The commands use this file, and the benchmark's own clients do not.
        let flags = cluster.platform.flags("usage");
        let kubeconfig = flags.iter().find_map(|flag| flag.strip_prefix("--kubeconfig=")).unwrap();
        add_latency(&runtime, kubeconfig);
        let far = cluster.scans();
        [keys.to_string(), s(near[0]), s(far[0]), s(near[1]), s(far[1])].into()
    });
    report.table(&["keys", "`usage`", "with 30 ms", "`diff`", "with 30 ms"], &rows);
}

/// Replaces the server in a kubeconfig file with a proxy that adds [`LATENCY`], and runs as long as `runtime`.
fn add_latency(runtime: &Runtime, kubeconfig: &str) {
    let server = runtime.block_on(kube::Config::infer()).unwrap().cluster_url;
    let server = server.authority().unwrap().to_string();
    let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).unwrap();

    let original = fs::read_to_string(kubeconfig).unwrap();
    fs::write(kubeconfig, original.replace(&server, &listener.local_addr().unwrap().to_string())).unwrap();

    runtime.spawn(async move {
        loop {
            let (near, _) = listener.accept().await.unwrap();
            let far = TcpStream::connect(&server).await.unwrap();
            let [(from_near, to_near), (from_far, to_far)] = [near, far].map(|stream| {
                stream.set_nodelay(true).unwrap();
                stream.into_split()
            });
            tokio::spawn(delay(from_near, to_far));
            tokio::spawn(delay(from_far, to_near));
        }
    });
}

/// Passes on each chunk half a round trip after it has arrived.
async fn delay(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
    let (sender, mut chunks) = mpsc::unbounded_channel();
    let read = async move {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            let _ = sender.send((Instant::now() + LATENCY / 2, buffer[..length].to_vec()));
        }
    };
    let write = async move {
        while let Some((due, chunk)) = chunks.recv().await {
            sleep_until(due).await;
            let _ = to.write_all(&chunk).await;
        }
    };
    tokio::join!(read, write);
}
