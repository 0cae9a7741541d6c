//! Checks that all members hold the same data, by querying each member directly.

use std::time::{Duration, Instant};

use etcd_client::{Client, GetOptions};
use quorate_test::{kubectl::WAIT_TIMEOUT, kubernetes::namespace::TestNamespace, load::connect};

/// Returns a member's cluster ID, and its data hash and key count at `revision`.
async fn fingerprint(client: &mut Client, revision: i64) -> Result<(u64, u32, i64), etcd_client::Error> {
    let options = GetOptions::new().with_all_keys().with_count_only().with_serializable();
    let keys = client.get("", Some(options.with_revision(revision))).await?;
    let hash = client.hash_kv(revision).await?;
    let cluster = hash.header().map(etcd_client::ResponseHeader::cluster_id).unwrap_or_default();
    Ok((cluster, hash.hash(), keys.count()))
}

/// Asserts that the members of the plain-text cluster `demo` have the same cluster ID and the same data at
/// the current revision.
pub fn assert_one_state(namespace: &TestNamespace, description: &str) {
    let urls: Vec<_> = namespace
        .names()
        .iter()
        .map(|name| format!("http://{}:2379", namespace.address(name)))
        .collect();

    let start = Instant::now();
    let (revision, all) = loop {
        let response = namespace.wait_for(async {
            // A linearizable read, which fails on a member that is cut off from the quorum.
            let newest = connect(&urls[0]).await?.get("newest", None).await.ok()?;
            let revision = newest.header()?.revision();
            let mut all = Vec::new();
            for url in &urls {
                all.push(fingerprint(&mut connect(url).await?, revision).await.ok()?);
            }
            Some((revision, all))
        });
        match response {
            Some(response) => break response,
            None => assert!(start.elapsed() < WAIT_TIMEOUT, "{description}: not all of {urls:?} respond"),
        }
        std::thread::sleep(Duration::from_millis(200));
    };

    let [cluster, others @ ..] = all.as_slice() else {
        panic!("{description}: no members")
    };
    assert!(
        others.iter().all(|other| other == cluster),
        "{description}: members differ at revision {revision}: {all:x?}"
    );
    println!("{description}: {} members hold the same {} keys at revision {revision}", all.len(), cluster.2);
}
