//! `quorate usage`, `quorate diff` and `quorate restore --prefix` in local mode, with real etcd.

mod restore;
mod usage;
mod workload;

use std::{collections::BTreeMap, fs, path::Path};

use etcd_client::{Client, CompactionOptions, ConnectOptions, DeleteOptions, GetOptions, Txn, TxnOp};
use quorate_plan::version::Minor;
use quorate_test::{
    HANG_TIMEOUT,
    etcd::binary,
    in_process::runtime,
    load::{connect_with, endpoints},
    up::Up,
};

/// Keys and their values.
type State = BTreeMap<Vec<u8>, Vec<u8>>;

/// Starts a cluster with these additional spec fields. TLS is disabled unless they have a `tls` field.
pub fn start(minor: Minor, fields: &str) -> Up {
    let mut up = Up::prepare(&binary(minor), 3);
    up.write_manifest(&format!("{{size: 3, version: {}, {fields}}}", up.binary.version));
    up.run();
    up.wait_ready(3);
    if fields.contains("continuous: true") {
        up.wait("changes are recorded", HANG_TIMEOUT, |status| status.is("Recording"));
    }
    up
}

/// Returns the spec field for continuous backup to a directory.
pub fn recording(store: &Path) -> String {
    format!(
        "backup: {{store: {{url: 'file://{}'}}, schedule: 0 0 29 2 *, continuous: true}}",
        store.display()
    )
}

/// Runs an operation with a client that has the administrator's certificate or password.
fn with_client<T>(up: &Up, operation: impl AsyncFnOnce(&mut Client) -> T) -> T {
    let url = endpoints(&up.dir()).remove(0);
    let login = |name| fs::read_to_string(up.dir().join("login").join(name)).ok();
    runtime().block_on(async {
        let mut client = if url.starts_with("https") {
            connect_with(&url, &up.dir().join("tls")).await.unwrap()
        } else {
            let login = login("username").zip(login("password"));
            let options = login.map(|(user, password)| ConnectOptions::new().with_user(user, password));
            Client::connect([&url], options).await.unwrap()
        };
        operation(&mut client).await
    })
}

/// Writes keys in transactions of 16, and returns the last revision.
pub fn put<K: AsRef<[u8]>, V: AsRef<[u8]>>(up: &Up, pairs: impl IntoIterator<Item = (K, V)>) -> i64 {
    let puts: Vec<_> = pairs
        .into_iter()
        .map(|(key, value)| TxnOp::put(key.as_ref(), value.as_ref(), None))
        .collect();
    with_client(up, async |client| {
        for batch in puts.chunks(16) {
            client.txn(Txn::new().and_then(batch)).await.unwrap();
        }
    });
    revision(up)
}

pub fn delete(up: &Up, prefix: impl Into<Vec<u8>>) {
    with_client(up, async |client| {
        client.delete(prefix, Some(DeleteOptions::new().with_prefix())).await.unwrap()
    });
}

pub fn revision(up: &Up) -> i64 {
    with_client(up, async |client| client.get("none", None).await.unwrap().header().unwrap().revision())
}

/// Compacts the whole history.
pub fn compact(up: &Up) {
    let revision = revision(up);
    with_client(up, async |client| {
        client
            .compact(revision, Some(CompactionOptions::new().with_physical()))
            .await
            .unwrap()
    });
}

pub fn state(up: &Up) -> State {
    let all = with_client(up, async |client| {
        let mut kv = client.kv_client().max_decoding_message_size(usize::MAX);
        kv.get("", Some(GetOptions::new().with_all_keys())).await.unwrap()
    });
    all.kvs()
        .iter()
        .map(|pair| (pair.key().to_vec(), pair.value().to_vec()))
        .collect()
}

/// Restores a prefix to a revision, and returns the output.
pub fn restore(up: &Up, prefix: &str, revision: i64, flags: &[&str]) -> String {
    up.succeed(&[&["restore", "--prefix", prefix, "--at", &revision.to_string(), "--yes"], flags].concat())
}

quorate_test::test_versions!(
    usage_and_a_random_workload:
    #[tag(soak, seeded)] V3_5, #[tag(seeded)] V3_6, #[tag(soak, seeded)] V3_7
);
fn usage_and_a_random_workload(minor: Minor) {
    let up = start(minor, "tls: {}, auth: {mode: Enabled}");
    usage::keys_bytes_and_writes_are_added_up_by_prefix(&up);

    delete(&up, "");
    workload::the_history_matches_the_recorded_states(&up);
}
