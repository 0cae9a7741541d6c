//! etcd 3.5 with the v2 API, and the v2 data that keeps etcd 3.6 from starting.

use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
};

use quorate_etcd::{Endpoint, MemberClient, http::Http};
use quorate_member::v2::{self, V2Data};
use quorate_plan::version::Minor;
use quorate_test::{
    SECONDS,
    etcd::{Cluster, Etcd, binary, wait_until},
    in_process::runtime,
    tag,
    up::Up,
};

use crate::bad_input::wait_for;

fn put_v2_key(client_url: &str) {
    let mut stream = TcpStream::connect(client_url.trim_start_matches("http://")).unwrap();
    stream
        .write_all(b"PUT /v2/keys/old?value=1 HTTP/1.0\r\nContent-Length: 0\r\n\r\n")
        .unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.contains("201 Created"), "{response}");
}

/// Returns whether the member is ready and whether it serves the v2 API, using only its client and peer URLs.
fn probe(etcd: &Etcd) -> (bool, bool) {
    let endpoint =
        Endpoint { client_url: etcd.client_url.clone(), peer_url: etcd.peer_url.clone(), metrics_url: None };
    runtime().block_on(async {
        let client = MemberClient::new(endpoint, Http::new(), None);
        (client.report().await.unwrap().ready, client.serves_v2().await.unwrap())
    })
}

#[test]
fn the_v2_api_and_v2_data_are_detected_on_a_running_member() {
    let mut cluster = Cluster::start(&binary(Minor::V3_5), 1, &["--enable-v2"]);
    let (data, scratch) = (cluster.members[0].dir.join("data"), cluster.temp_dir.path().join("scratch"));
    let check =
        |minor| runtime().block_on(v2::check(&binary(minor).path.with_file_name("etcdutl"), &data, &scratch));
    let found = || check(Minor::V3_5).unwrap();
    let etcd = &mut cluster.members[0];
    let defragmentation = data.join("member/snap/db.tmp.1");
    fs::write(&defragmentation, "").unwrap();

    assert_eq!(probe(etcd), (true, true));
    assert_eq!(found(), V2Data { keys: false, requests: false }, "asking adds no v2 request to the log");
    put_v2_key(&etcd.client_url);
    assert_eq!(found(), V2Data { keys: false, requests: true });
    assert!(check(Minor::V3_6).is_err(), "an etcdutl without the check has no verdict");
    assert!(defragmentation.exists() && !scratch.exists());

    etcd.start("new", &[etcd.peer()], &["--snapshot-count=1"]);
    etcd.wait_ready();
    assert_eq!(probe(etcd), (true, false));
    wait_until("the key is in a raft snapshot", || found() == V2Data { keys: true, requests: false });
}

#[tag(soak)]
#[test]
fn v2_data_blocks_an_upgrade_and_the_suggested_remedy_works() {
    let (old, new) = (binary(Minor::V3_5), binary(Minor::V3_6));
    let mut up = Up::prepare(&old, 3);
    up.others.push(new.clone());
    up.write_manifest(&format!(
        "{{size: 3, version: {}, etcd: {{extraArgs: {{enable-v2: 'true'}}}}}}",
        old.version
    ));
    up.run();
    up.wait_ready(3);
    let members = up.names();
    put_v2_key(&up.status().members[0].client_url);

    let pids = || members.iter().map(|name| up.member_pid(name)).collect::<Vec<_>>();
    let held = |fields: &str| {
        let before = pids();
        up.write_manifest(&format!("{{size: 3, version: {}, etcd: {{{fields}}}}}", new.version));
        wait_for(&up, "Progressing", "True", &["v2 data", "snapshotCount: 1", "write-only-skip-check}"]);
        assert_eq!(pids(), before, "no member is restarted");
    };
    let rolled = |version: String, fields: &str| {
        let before = pids();
        up.write_manifest(&format!("{{size: 3, version: {version}, etcd: {{{fields}}}}}"));
        up.wait(&format!("{version} with {fields:?}"), SECONDS(180), |status| {
            status.is("Ready") && pids().iter().zip(&before).all(|(now, before)| now != before)
        });
    };
    let remedy = "snapshotCount: 1, extraArgs: {v2-deprecation: write-only-skip-check}";
    held("");
    rolled(old.version.to_string(), remedy);
    rolled(new.version.to_string(), remedy);
    rolled(new.version.to_string(), "");
    assert_eq!(up.names(), members, "no member was replaced");
}
