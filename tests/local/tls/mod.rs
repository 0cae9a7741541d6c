//! TLS in local mode with real etcd: new clusters, enabling and disabling TLS, certificate renewal, CA
//! rotation, clock skew, and damaged files.

mod authentication;
mod clock;
mod files;
mod migration;
mod old_cas;
mod renewal;

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use quorate_pki::{Ca, SecretKey};
use quorate_plan::{status::ClusterStatus, version::Minor};
use quorate_test::{
    SECONDS,
    etcd::binary,
    load::{Load, RATE},
    readiness::Watch,
    up::Up,
};

/// The timeout for a rolling update, which takes four times as long on a busy machine.
pub const CHANGE_TIMEOUT: Duration = Duration::from_secs(240);
const DAY: Duration = Duration::from_secs(24 * 3600);

pub const SECURED: &str = "tls: {peer: {mode: Managed}, client: {mode: Managed}}";
/// A spec without a `tls` field.
const UNSET: &str = "";
const PLAIN: &str = "tls: {peer: {mode: Disabled}, client: {mode: Disabled}}";

quorate_test::test_versions!(
    a_new_cluster_has_tls_and_keeps_it:
    #[tag(soak)] V3_5, V3_6, #[tag(soak)] V3_7
);

fn a_new_cluster_has_tls_and_keeps_it(minor: Minor) {
    let mut up = start(minor, UNSET);

    authentication::untrusted_clients_and_peers_are_rejected(&up);
    files::damaged_files_are_reissued_or_reported_without_a_restart(&up);
    files::expired_certificates_are_renewed_before_members_start(&mut up);
}

fn spec(minor: Minor, tls: &str) -> String {
    let version = binary(minor).version;
    match tls {
        UNSET => format!("{{size: 3, version: {version}}}"),
        tls => format!("{{size: 3, version: {version}, {tls}}}"),
    }
}

pub fn prepare(minor: Minor, tls: &str) -> Up {
    let up = Up::prepare(&binary(minor), 3);
    up.write_spec(&spec(minor, tls));
    up
}

fn start(minor: Minor, tls: &str) -> Up {
    let mut up = prepare(minor, tls);
    up.run();
    up.wait_ready(3);
    up
}

fn applied(generation: i64) -> impl Fn(&ClusterStatus) -> bool {
    move |status| {
        status.observed_generation == Some(generation) && status.updated_members == 3 && status.is("Ready")
    }
}

/// Returns the client and peer URLs of all members.
fn urls(up: &Up) -> Vec<String> {
    up.status()
        .members
        .into_iter()
        .flat_map(|member| [member.client_url, member.peer_url])
        .collect()
}

/// Runs `act` under load, and checks that the resulting rolling updates (at most two) restart one member at a
/// time and lose no write.
fn under_load(up: &Up, description: &str, done: impl Fn(&ClusterStatus) -> bool, act: impl FnOnce(&Up)) {
    let before = up.status();
    let load = Load::start(&up.dir(), RATE);
    std::thread::sleep(SECONDS(1));

    let watch = Watch::begin(up);
    act(up);
    let elapsed = up.wait(description, CHANGE_TIMEOUT, done);
    let lowest = watch.lowest();

    std::thread::sleep(SECONDS(1));
    let outcome = load.finish();
    let terms = up.status().term.unwrap() - before.term.unwrap();
    println!("{description}: {elapsed:.1?}, {outcome}, term +{terms}, {lowest}");

    outcome.assert_uninterrupted(description);
    assert!(
        outcome.rejected * 100 < outcome.puts,
        "{description}: {} failed after a retry",
        outcome.rejected
    );
    assert!(terms <= 2, "{description}: the term increased by {terms}");
    assert!(
        lowest.by_status == 2 && lowest.by_readyz >= 2,
        "{description}: one member restarts at a time, {lowest}"
    );

    let ids =
        |status: &ClusterStatus| status.members.iter().map(|member| member.id.clone()).collect::<Vec<_>>();
    assert_eq!(ids(&before), ids(&up.status()), "{description}: no member was replaced");
}

pub fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(path.as_ref()).unwrap_or_else(|error| panic!("{}: {error}", path.as_ref().display()))
}

/// Loads the peer or client CA. Panics unless there is exactly one.
fn authority(up: &Up, side: &str) -> Ca {
    let files = authority_files(up, side);
    let [certificate] = files.as_slice() else {
        panic!("expected exactly one {side} CA: {files:?}")
    };
    let key = SecretKey::new(read(certificate.with_extension("key")));
    Ca::load(&read(certificate), key).unwrap()
}

fn authority_files(up: &Up, side: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(up.dir().join("tls/authorities").join(side)).unwrap();
    let paths = paths.map(|entry| entry.unwrap().path());
    paths
        .filter(|path| path.extension().is_some_and(|kind| kind == "crt"))
        .collect()
}

/// Returns a predicate for a finished CA rotation: there is one peer CA and one client CA, and neither
/// certificate is in `before`.
pub fn rotated(up: &Up, before: &[PathBuf]) -> impl Fn(&ClusterStatus) -> bool {
    move |status| {
        let other = |side: &str| {
            let files = authority_files(up, side);
            files.len() == 1 && !before.contains(&files[0])
        };
        other("peer") && other("client") && status.updated_members == status.size && status.is("Ready")
    }
}

pub fn all_authorities(up: &Up) -> Vec<PathBuf> {
    ["peer", "client"]
        .into_iter()
        .flat_map(|side| authority_files(up, side))
        .collect()
}

async fn serves(client: Option<etcd_client::Client>) -> bool {
    let Some(mut client) = client else {
        return false;
    };
    matches!(tokio::time::timeout(SECONDS(10), client.get("a", None)).await, Ok(Ok(_)))
}

/// Lists the files in a directory recursively, without following symlinks.
fn files_below(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap()) {
        let kind = entry.file_type().unwrap();
        if kind.is_dir() {
            found.extend(files_below(&entry.path()));
        } else if kind.is_file() {
            found.push(entry.path());
        }
    }
    found
}
