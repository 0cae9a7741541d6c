//! Which clients and peers etcd accepts, and how private keys are protected.

use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    os::unix::fs::PermissionsExt,
    path::PathBuf,
    process::Command,
};

use jiff::Timestamp;
use quorate_etcd::{
    Credentials,
    http::{Http, HttpError},
    tls_config,
};
use quorate_pki::{Ca, Issued, Request, SecretKey};
use quorate_plan as plan;
use quorate_plan::{Membership, Policy, version::Minor};
use quorate_reconciler::{Clients, observe_world};
use quorate_standalone::{
    local::LocalPlatform,
    supervisor::{binaries::Binaries, cluster_dir::ClusterDir},
};
use quorate_telemetry::metrics::Metrics;
use quorate_test::{
    SECONDS,
    etcd::{http_status, wait_until},
    in_process::runtime,
    load::{connect, connect_as, connect_with},
    up::{Up, processes_below},
};

use super::{DAY, authority, files_below, read, serves, start, urls};

pub fn untrusted_clients_and_peers_are_rejected(up: &Up) {
    assert!(urls(up).iter().all(|url| url.starts_with("https://")), "{:?}", urls(up));

    // Run etcdctl with the `export` line that `up` logged, as a user would.
    let printed = || up.log().lines().find_map(|line| Some(line.split_once("export ")?.1.to_owned()));
    wait_until("the export line for etcdctl", || printed().is_some());
    let line = printed().unwrap();
    let etcdctl = up.binary.path.with_file_name("etcdctl");
    let script = format!("export {line}; {0} put a b && {0} endpoint health --cluster", etcdctl.display());
    let output = Command::new("sh").args(["-c", &script]).output().unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
    let health = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(health.matches("is healthy").count(), 3, "{health}");

    let url = up.status().members[0].client_url.clone();
    let tls = up.dir().join("tls");
    let ca = read(tls.join("ca.crt"));
    let request = Request { common_name: "client".into(), names: Vec::new() };
    let of = |authority: &Ca| authority.issue(&request, Timestamp::now(), DAY).unwrap();
    let peer = of(&authority(up, "peer"));
    let foreign = of(&Ca::generate("demo client authority", Timestamp::now(), DAY).unwrap());
    let good = of(&authority(up, "client"));

    runtime().block_on(async {
        let accepts = async |key_pair: Option<(&str, &SecretKey)>| {
            serves(connect_as(&url, tls_config(&ca, key_pair).unwrap()).await).await
        };
        assert!(serves(connect_with(&url, &tls).await).await, "the default client certificate");
        assert!(
            accepts(Some((&good.certificate, &good.key))).await,
            "another certificate from the client CA"
        );
        assert!(!accepts(None).await, "no certificate");
        assert!(!accepts(Some((&peer.certificate, &peer.key))).await, "a certificate from the peer CA");
        assert!(
            !accepts(Some((&foreign.certificate, &foreign.key))).await,
            "a certificate from a foreign CA with the same name"
        );
        assert!(!serves(connect(&url.replace("https", "http")).await).await, "plain text");
    });

    let peer_url = up.status().members[0].peer_url.clone();
    peer_port_accepts_only_peers(
        &peer_url,
        authority(up, "peer").certificate(),
        &peer,
        &[
            ("a certificate from the client CA", Some(&good)),
            ("a certificate from a foreign CA", Some(&foreign)),
            ("no certificate", None),
        ],
    );
    for url in [&url, &peer_url] {
        assert_eq!(alert_for_tls_1_1(url), Some(70), "TLS 1.1 at {url}: protocol_version");
    }

    only_the_owner_reads_keys(up);
}

quorate_test::test_versions!(
    members_are_observed_without_credentials:
    #[tag(soak)] V3_5, #[tag(soak)] V3_6, #[tag(soak)] V3_7
);

/// Without client TLS the operator has no etcd user, and peers reject a certificate that is issued for
/// another address. On Kubernetes, that happens when the operator presents a member's certificate.
fn members_are_observed_without_credentials(minor: Minor) {
    let up = start(minor, "tls: {peer: {mode: Managed}, client: {mode: Disabled}}");
    let authority = authority(&up, "peer");
    let request = Request { common_name: "demo".into(), names: vec!["10.0.0.1".into()] };
    let issued = authority.issue(&request, Timestamp::now(), DAY).unwrap();
    let own = tls_config(authority.certificate(), Some((&issued.certificate, &issued.key))).unwrap();
    let platform = LocalPlatform::new(ClusterDir::new(up.dir()), Binaries::default(), 0);

    runtime().block_on(async {
        let mut root = connect(&up.status().members[0].client_url).await.unwrap();
        root.user_add("root", "", Some(etcd_client::UserAddOptions::new().with_no_pwd()))
            .await
            .unwrap();
        root.role_add("root").await.unwrap();
        root.user_grant_role("root", "root").await.unwrap();
        root.auth_enable().await.unwrap();

        let mut observed = platform.probe().unwrap();
        observed.credentials.peer = Some(own.into());
        let members = format!("{}/members", up.status().members[0].peer_url);
        let reported = Http::with(observed.credentials.clone()).get(&members, SECONDS(10)).await;
        assert!(matches!(reported, Err(HttpError::NotSent(_) | HttpError::Lost(_))), "{reported:?}");

        let mut clients = Clients::new(Metrics::default().into());
        let world = observe_world(observed, &mut clients, Policy::default(), None).await;
        let Membership::Known(list) = &world.membership else {
            panic!("{:?}", world.membership)
        };
        assert_eq!(list.len(), 3, "{list:?}");

        let now = Timestamp::now();
        let status = plan::status::describe(&world, &plan::decide(&world, now), None, None, now);
        assert!(status.ready == "3/3" && status.is("Available") && status.leader.is_some(), "{status:?}");
        assert_eq!(
            status.condition("Degraded").map(|condition| condition.reason.as_str()),
            Some("RoleMissing")
        );
    });
}

/// Checks that the peer port serves `/members` only to clients with a certificate from the peer CA.
fn peer_port_accepts_only_peers(url: &str, ca: &str, peer: &Issued, others: &[(&str, Option<&Issued>)]) {
    let members = format!("{url}/members");
    runtime().block_on(async {
        let response = async |own: Option<&Issued>| {
            let config = tls_config(ca, own.map(|own| (own.certificate.as_str(), &own.key))).unwrap();
            let credentials = Credentials { peer: Some(config.into()), ..Credentials::default() };
            Http::with(credentials)
                .get(&members, SECONDS(10))
                .await
                .map(|reply| reply.status)
        };

        assert_eq!(response(Some(peer)).await, Ok(200), "another certificate from the peer CA");
        for (description, own) in others {
            let response = response(*own).await;
            // A timeout would prove nothing. The server must reject the connection.
            assert!(
                matches!(response, Err(HttpError::NotSent(_) | HttpError::Lost(_))),
                "{description}: {response:?}"
            );
        }
    });

    assert_ne!(http_status(&members.replace("https", "http")), Some(200), "plain text");
}

/// Sends a TLS 1.1 ClientHello, and returns the code of the server's alert, if any.
fn alert_for_tls_1_1(url: &str) -> Option<u8> {
    let mut stream = TcpStream::connect(url.trim_start_matches("https://")).unwrap();
    stream.set_read_timeout(Some(SECONDS(10))).unwrap();

    let extensions: &[u8] = &[
        0, 10, 0, 4, 0, 2, 0, 23, // supported_groups: secp256r1
        0, 11, 0, 2, 1, 0, // ec_point_formats: uncompressed
    ];
    let mut hello = vec![3, 2];
    hello.extend([7; 32]);
    hello.extend([0, 0, 4, 0xc0, 0x09, 0xc0, 0x0a, 1, 0]);
    hello.extend(u16::try_from(extensions.len()).unwrap().to_be_bytes());
    hello.extend(extensions);

    let mut handshake = vec![1, 0];
    handshake.extend(u16::try_from(hello.len()).unwrap().to_be_bytes());
    handshake.extend(hello);

    let mut record = vec![22, 3, 1];
    record.extend(u16::try_from(handshake.len()).unwrap().to_be_bytes());
    record.extend(handshake);
    stream.write_all(&record).unwrap();

    let mut response = [0; 7];
    stream.read_exact(&mut response).unwrap();
    (response[0] == 21).then_some(response[6])
}

fn keys(up: &Up) -> Vec<PathBuf> {
    let is_key = |path: &PathBuf| path.extension().is_some_and(|kind| kind == "key");
    files_below(&up.dir()).into_iter().filter(is_key).collect()
}

fn only_the_owner_reads_keys(up: &Up) {
    let keys = keys(up);
    assert_eq!(keys.len(), 2 + 1 + 3 * 2, "two CA keys, a client key, and two keys per member: {keys:?}");
    for key in keys {
        let mode = fs::metadata(&key).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode, 0o400, "{}", key.display());
    }
}

/// Checks that no private key appears in logs, command output, process arguments, environments or files
/// outside `tls` and `data`. Expects five members and logging at trace level.
pub fn assert_no_key_is_leaked(up: &Up) {
    let keys: Vec<_> = keys(up).into_iter().map(read).collect();
    // Search for a single line of each key, because a leak might not preserve line breaks.
    let canaries: Vec<&str> = keys.iter().filter_map(|key| key.lines().nth(1)).collect();
    assert!(canaries.len() >= 2 + 1 + 5 * 2 && canaries.iter().all(|line| line.len() > 40));

    let mut outputs = vec![
        ("the log of up".to_owned(), up.log()),
        ("quorate explain".to_owned(), up.succeed(&["explain"])),
        ("quorate status".to_owned(), up.succeed(&["status", "-o", "yaml"])),
    ];
    for pid in processes_below(&up.dir()) {
        outputs.push((format!("arguments of {pid}"), read(format!("/proc/{pid}/cmdline"))));
        let environment = fs::read(format!("/proc/{pid}/environ")).unwrap();
        outputs.push((format!("environment of {pid}"), String::from_utf8_lossy(&environment).into_owned()));
    }
    let is_kept = |path: &PathBuf| !path.iter().any(|part| part == "tls" || part == "data");
    for path in files_below(&up.dir()).into_iter().filter(is_kept) {
        outputs.push((
            path.display().to_string(),
            String::from_utf8_lossy(&fs::read(&path).unwrap()).into_owned(),
        ));
    }

    assert!(up.log().contains("TRACE"), "trace logging is enabled");
    for (location, text) in outputs {
        assert!(!text.contains("PRIVATE KEY"), "{location}");
        for canary in &canaries {
            assert!(!text.contains(canary), "{location} contains a key");
        }
    }
}
