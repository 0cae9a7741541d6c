//! Requests to the service `web` through Traefik and through CoreDNS.

use std::{
    collections::BTreeSet,
    fs,
    path::Path,
    process::Command,
    sync::mpsc::{RecvTimeoutError, channel},
    thread,
};

use quorate_test::{MILLIS, SECONDS, clients::Process, guide::Guide, tree, up::Up};

use crate::{
    consumers::{SRV, fetch, find, query},
    outages::{docker::until_ok, stage::ETCD},
};

/// The flags that add the keys for both consumers.
pub const OUTPUTS: &str = "-output=skydns=/skydns/local/cluster -output=traefik=traefik";

/// Sends one request, and returns the response.
pub type Route = fn() -> Result<String, String>;

pub const BOTH: [Route; 2] = [through_dns, || request(8000)];

/// Returns the short ID of the container that responds.
fn request(port: u16) -> Result<String, String> {
    match fetch(port) {
        Some(id) if id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_hexdigit()) => Ok(id),
        response => Err(format!("{}: port {port} responds with {response:?}", jiff::Timestamp::now())),
    }
}

/// Requires every record to lead to a server, because a client may pick any.
pub fn through_dns() -> Result<String, String> {
    let records = query(1053, "web.cluster.local", SRV).ok_or("CoreDNS does not respond")?;
    let responses = records.iter().map(|(_, data)| request(u16::from_be_bytes([data[4], data[5]])));
    responses
        .collect::<Result<Vec<_>, _>>()?
        .pop()
        .ok_or("there is no record".into())
}

/// Starts CoreDNS and Traefik: for a Quorate cluster as in the guide, and otherwise for the stage's etcd.
pub fn consumers(dir: &Path, cluster: Option<&Up>) -> [Process; 2] {
    let guide = Guide::read("service-discovery");
    let (corefile, providers) = match cluster {
        Some(up) => (
            guide.settings("path /skydns", up, "coredns").replace(":53 ", ":1053 "),
            guide.settings("providers:", up, "traefik").replace("/etc/traefik/", ""),
        ),
        None => (
            format!("cluster.local:1053 {{\netcd {{\nendpoint http://{ETCD}\n}}\n}}\n"),
            format!("providers: {{etcd: {{endpoints: ['{ETCD}']}}, file: {{filename: routers.yaml}}}}\n"),
        ),
    };
    let local = "global: {checkNewVersion: false, sendAnonymousUsage: false}\n\
                 log: {level: DEBUG, filePath: traefik.log}\n\
                 entryPoints: {web: {address: '127.0.0.1:8000'}}\n";
    fs::write(dir.join("Corefile"), corefile).unwrap();
    fs::write(dir.join("traefik.yaml"), providers + local).unwrap();

    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = rcgen::CertificateParams::default().self_signed(&key).unwrap();
    fs::write(dir.join("default.crt"), certificate.pem()).unwrap();
    fs::write(dir.join("default.key"), key.serialize_pem()).unwrap();

    let dynamic = ["web@etcd", "defaultCertificate"].map(|text| guide.block(text)).join("\n");
    fs::write(dir.join("routers.yaml"), dynamic.replace("/etc/traefik/", "")).unwrap();

    [(find("coredns").unwrap(), "-conf=Corefile"), (tree::tool("traefik"), "--configFile=traefik.yaml")].map(
        |(program, flag)| {
            Process::start(Command::new(program).current_dir(dir).arg(flag), dir.join("consumers.log"))
        },
    )
}

/// Returns how many RSA keys Traefik has generated. On a busy machine, each delays a change by seconds.
pub fn generated_keys(dir: &Path) -> usize {
    fs::read_to_string(dir.join("traefik.log"))
        .unwrap()
        .matches("No default certificate")
        .count()
}

/// Sends up to 20 requests a second on each route during a deployment. Each must reach a container, and both
/// the old and the new container must be reached.
pub fn assert_no_request_fails(routes: &[Route], deploy: impl FnOnce()) {
    let clients = Vec::from_iter(routes.iter().map(|&route| {
        until_ok(route);
        let (running, stopped) = channel::<()>();
        let client = thread::spawn(move || {
            let mut responses = Vec::new();
            while stopped.recv_timeout(MILLIS(50)) == Err(RecvTimeoutError::Timeout) {
                responses.push(route());
            }
            responses
        });
        (running, client)
    }));

    deploy();
    thread::sleep(SECONDS(1));

    for (route, (running, client)) in clients.into_iter().enumerate() {
        drop(running);
        let responses = client.join().unwrap();
        let failed = Vec::from_iter(responses.iter().filter(|response| response.is_err()));
        eprintln!("route {route}: {} of {} requests failed", failed.len(), responses.len());
        assert!(failed.is_empty(), "{failed:#?}");
        assert_eq!(BTreeSet::from_iter(responses).len(), 2);
    }
}
