//! The cluster directory of local mode. The fixture's certificates are renewed when it is opened, until its
//! CAs expire in December 2036. After that, the fixture must be replaced by one without TLS.

use std::{
    collections::BTreeMap,
    fs,
    net::TcpListener,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use quorate::plan::version::Minor;
use serde::Deserialize;

use super::keys;
use crate::common::{
    etcd::binary,
    in_process::{folders, runtime},
    up::Up,
};

/// The members in the fixture use ports 29000 to 29039. Binding this address locks those ports, so that two
/// runs of this test on one machine do not conflict.
const PORT_LOCK: (&str, u16) = ("127.0.0.1", 29_099);

#[test]
fn a_folder_of_38b947e_opens_with_every_key_and_the_same_members() {
    let _turn = turn();
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/formats/38b947e");
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    let unpack =
        Command::new("tar").arg("xzf").arg(fixture.join("folder.tar.gz")).arg("-C").arg(up.dir()).status();
    assert!(unpack.unwrap().success());
    // The etcd binary under test may be a later patch release.
    let manifest = up.dir().join("cluster.yaml");
    let version = format!("version: {}", up.binary.version);
    fs::write(&manifest, fs::read_to_string(&manifest).unwrap().replace("version: 3.6.16", &version))
        .unwrap();
    let before = folders(&up.dir());

    up.run();
    up.wait_ready(3);

    let ids: BTreeMap<_, _> = up.status().members.into_iter().map(|one| (one.name, one.id)).collect();
    assert_eq!(ids, members(fixture.join("members.json")), "the members are unchanged");
    assert_eq!(folders(&up.dir()), before, "no member was created");
    runtime().block_on(async {
        let mut client = keys::client(&up.dir()).await;
        let written = keys::written(&fixture.join("keys.json"));
        assert_eq!(written.len(), 300);
        assert_eq!(keys::all(&mut client).await, written);
        let leases = client.leases().await.unwrap();
        let lease = client.lease_time_to_live(leases.leases()[0].id(), None).await.unwrap();
        assert_eq!((leases.leases().len(), lease.granted_ttl()), (1, 4_000_000_000));
        assert_eq!(client.user_get("someone").await.unwrap().roles(), ["reader"]);
        client.put("written", "by the next one", None).await.unwrap();
    });
}

fn turn() -> TcpListener {
    loop {
        match TcpListener::bind(PORT_LOCK) {
            Ok(turn) => return turn,
            Err(_) => std::thread::sleep(Duration::from_millis(200)),
        }
    }
}

/// Reads the saved output of `etcdctl member list`, and returns names and IDs in the format of the status.
fn members(file: PathBuf) -> BTreeMap<String, Option<String>> {
    #[derive(Deserialize)]
    struct Answer {
        members: Vec<Member>,
    }
    #[derive(Deserialize)]
    struct Member {
        name: String,
        #[serde(rename = "ID")]
        id: u64,
    }
    let answer: Answer = serde_json::from_str(&fs::read_to_string(file).unwrap()).unwrap();
    answer.members.into_iter().map(|one| (one.name, Some(format!("{:x}", one.id)))).collect()
}
