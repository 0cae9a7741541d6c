//! Data and watches that resemble those of a kube-apiserver.

use std::{cell::Cell, path::Path, thread::JoinHandle, time::Duration};

use etcd_client::{Client, Txn, TxnOp, WatchOptions};
use futures::future::join_all;
use tokio::sync::oneshot;

use crate::{
    in_process::runtime,
    load::{Endpoints, Load, connect_with},
};

/// The number of resource types. Each has a key prefix and a watch.
const RESOURCES: usize = 60;
const WRITERS: usize = 16;
const OBJECTS_PER_TRANSACTION: usize = 8;
/// One object in this many has 100 kB to 1 MB. The others have 1 to 6 kB.
const LARGE_OBJECT_INTERVAL: usize = 200;
/// More than etcd keeps in its raft log by default.
const RAFT_LOG_ENTRIES: usize = 16_000;

/// Writes objects until the database has `bytes`. `url` must not need TLS.
pub fn fill(url: &str, bytes: i64) {
    runtime().block_on(async {
        let mut client = Client::connect([url], None).await.unwrap();
        let objects = Cell::new(0);

        while client.status().await.unwrap().db_size() < bytes {
            join_all((0..WRITERS).map(|_| write_objects(&client, &objects))).await;
        }

        // A cluster that has grown over time has neither its objects in the raft log nor a raft snapshot pending.
        for _ in 0..RAFT_LOG_ENTRIES / 100 {
            join_all((0..100).map(async |_| client.kv_client().put("filled", "", None).await.unwrap())).await;
        }
        eprintln!("wrote {} objects", objects.get());
    });
}

async fn write_objects(client: &Client, written: &Cell<usize>) {
    let first = written.replace(written.get() + OBJECTS_PER_TRANSACTION);
    let puts: Vec<_> = (first..first + OBJECTS_PER_TRANSACTION).map(put_object).collect();
    client.kv_client().txn(Txn::new().and_then(puts)).await.unwrap();
}

fn put_object(number: usize) -> TxnOp {
    // A prime factor spreads the sizes over their range.
    let spread = number * 7919;
    let size = if number.is_multiple_of(LARGE_OBJECT_INTERVAL) {
        100_000 + spread % 900_000
    } else {
        1000 + spread % 5000
    };

    let key = format!("{}default/object-{number}", prefix(number % RESOURCES));
    TxnOp::put(key, number.to_le_bytes().repeat(size / 8), None)
}

fn prefix(resource: usize) -> String {
    format!("/registry/resource-{resource}/")
}

/// Open watches, spread over the members. One of them receives the puts of the load.
pub struct Watches {
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl Watches {
    /// Opens the watches on the cluster that `load` writes to.
    pub fn open(load: &Load) -> Self {
        let (endpoints, tls) = load.target();
        let (stop, stopped) = oneshot::channel();

        let thread = std::thread::spawn(move || {
            let prefixes = (0..RESOURCES).map(prefix).chain(["load/".to_owned()]);
            let watches = prefixes
                .enumerate()
                .map(|(turn, prefix)| keep_watching(&endpoints, &tls, turn, prefix));
            runtime().block_on(async {
                tokio::select! {
                    _ = stopped => {}
                    _ = join_all(watches) => {}
                }
            });
        });
        Self { stop, thread }
    }

    pub fn close(self) {
        drop(self.stop);
        self.thread.join().unwrap();
    }
}

/// Like a real client, a watch stays on its member until that member ends it.
async fn keep_watching(endpoints: &Endpoints, tls: &Path, turn: usize, prefix: String) {
    loop {
        tokio::time::sleep(Duration::from_millis(20 * turn as u64 + 20)).await;

        let urls = endpoints();
        let Some(url) = urls.iter().cycle().nth(turn) else {
            continue;
        };
        let Some(mut client) = connect_with(url, tls).await else {
            continue;
        };

        let options = WatchOptions::new().with_prefix().with_prev_key();
        let Ok(mut events) = client.watch(prefix.as_str(), Some(options)).await else {
            continue;
        };
        while let Ok(Some(_)) = events.message().await {}
    }
}
