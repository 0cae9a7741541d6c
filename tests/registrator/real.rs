//! A real Docker engine: 24 containers that are started, restarted, killed and stopped together, and
//! connections to the registered addresses.

use std::{
    net::TcpStream,
    path::Path,
    process::{Command, Stdio},
};

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::{Cluster, binary},
    registrator::{eventually, process::RegistratorProcess, registry::Registry},
    tag,
};

use crate::scenarios::Preview;

pub fn docker(arguments: &[&str]) -> Result<String, String> {
    let output = Command::new("docker").args(arguments).stdin(Stdio::null()).output();
    let output = output.map_err(|error| error.to_string())?;
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    } else {
        Err(String::from_utf8_lossy(&output.stderr).trim().to_owned())
    }
}

/// Returns the label by which `scripts/testbed/clean-up` finds a network, or an image and its containers.
fn run_label() -> String {
    format!("quorate-test-run={}", std::env::var("QUORATE_TEST_RUN").as_deref().unwrap_or("none"))
}

/// Builds an image that contains only the static etcd binary, and returns its name. The containers run etcd
/// as a gateway without a backend, which stays idle.
pub fn image(etcd: &Path, test: &str) -> String {
    let name = format!("quorate-test:{test}-{}", std::process::id());
    let dir = etcd.parent().unwrap();
    let mut pack = Command::new("tar")
        .args(["c", "--dereference", "-C", dir.to_str().unwrap(), "etcd"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let import = Command::new("docker")
        .args(["import", "-c", "EXPOSE 80", "-c", &format!("LABEL {}", run_label()), "-", &name])
        .stdin(pack.stdout.take().unwrap())
        .output()
        .unwrap();
    assert!(import.status.success() && pack.wait().unwrap().success(), "{import:?}");
    name
}

/// The test's containers and image, which are removed on drop.
pub struct Containers {
    pub names: Vec<String>,
    pub image: String,
}

impl Containers {
    pub fn run(&self, name: &str, more: &[&str], command: &[&str]) -> Result<String, String> {
        let mut arguments = vec!["run", "-p", "80", "--stop-timeout=1", "--name", name];
        arguments.extend_from_slice(more);
        arguments.push(&self.image);
        arguments.extend_from_slice(command);
        docker(&arguments)
    }
}

pub const WAIT: [&str; 5] =
    ["/etcd", "gateway", "start", "--listen-addr=0.0.0.0:80", "--endpoints=127.0.0.1:1"];

impl Drop for Containers {
    fn drop(&mut self) {
        let mut arguments = vec!["rm", "--force"];
        arguments.extend(self.names.iter().map(String::as_str));
        let _ = docker(&arguments);
        let _ = docker(&["rmi", &self.image]);
    }
}

/// A dual-stack network, which is removed on drop.
struct DualStack(String);

impl Drop for DualStack {
    fn drop(&mut self) {
        let _ = docker(&["network", "rm", &self.0]);
    }
}

#[tag(docker)]
#[tokio::test(flavor = "multi_thread")]
async fn every_registered_address_accepts_connections() {
    let prefix = format!("quorate-family-{}-", std::process::id());
    let network = DualStack(format!("{prefix}net"));
    let subnet = format!("fd71:{:x}::", std::process::id() % 0xffff + 1);
    docker(&[
        "network",
        "create",
        "--label",
        &run_label(),
        "--ipv6",
        &format!("--subnet={subnet}/64"),
        &network.0,
    ])
    .unwrap();
    let published = [("four", "0.0.0.0::80"), ("six", "[::]::80"), ("other", "127.0.0.2::80")];
    let names = published.iter().map(|(name, _)| format!("{prefix}{name}")).collect();
    let all = Containers { names, image: image(&binary(Minor::V3_6).path, "family") };
    for (name, (_, port)) in all.names.iter().zip(published) {
        let run = ["run", "--detach", "--network", &network.0, "-p", port, "--name", name, &all.image];
        docker(&[run.as_slice(), &WAIT].concat()).unwrap();
    }
    for (arguments, expected, start) in [
        (["-ip=127.0.0.1"].as_slice(), ["four"].as_slice(), "127.0.0.1:"),
        (&["-ip=::1"], &["six"], "[::1]:"),
        (&["-internal", "-ip-family=ipv6"], &["four", "other", "six"], &format!("[{subnet}")),
    ] {
        let preview = Preview::run("unix:///var/run/docker.sock", &[], arguments);
        // Other containers may run on this engine.
        let ours = preview
            .keys
            .iter()
            .filter_map(|(key, value)| Some((key.split_once(&prefix)?.1, value)));
        let mut found = Vec::new();
        for (name, address) in ours {
            assert!(address.starts_with(start), "{arguments:?}: {}", preview.log);
            found.push((name.trim_end_matches(":80"), address));
        }
        assert_eq!(found.iter().map(|(name, _)| *name).collect::<Vec<_>>(), expected, "{}", preview.log);
        for (_, address) in found {
            eventually(address, async || TcpStream::connect(address).is_ok()).await;
        }
    }
}

const COUNT: usize = 24;

async fn docker_all(verb: &[&str], names: &[String]) {
    let arguments: Vec<String> =
        verb.iter().map(|&item| item.to_owned()).chain(names.iter().cloned()).collect();
    let run = move || docker(&arguments.iter().map(String::as_str).collect::<Vec<_>>());
    tokio::task::spawn_blocking(run).await.unwrap().unwrap();
}

#[tag(soak, docker)]
#[tokio::test(flavor = "multi_thread")]
async fn a_real_engine_has_no_missing_or_stale_keys() {
    docker(&["version", "--format", "{{.Server.Version}}"]).expect("this test needs a Docker engine");
    let etcd = Cluster::start(&binary(Minor::V3_6), 1, &[]);
    let url = etcd.members[0].client_url.clone();
    let registry = Registry::connect(&url).await;
    let prefix = format!("quorate-test-{}-", std::process::id());
    let names = (0..COUNT).map(|number| format!("{prefix}{number}")).collect();
    let all = Containers { names, image: image(&etcd.binary.path, "sync") };
    let uri = format!("etcd://{}/registrator", url.trim_start_matches("http://"));
    let socket = "unix:///var/run/docker.sock";
    let binary = env!("CARGO_BIN_EXE_quorate-registrator");
    let mut registrator = RegistratorProcess::start(binary, etcd.temp_dir.path(), socket, &[&uri], &[]);
    let watcher = registry.watch("/registrator/").await;
    // Other containers may run on this engine.
    let ours = async || {
        let all = registry.all("/registrator/").await;
        all.into_iter().filter(|(key, _)| key.contains(&prefix)).collect::<Vec<_>>()
    };
    let expect = async |description: &str, count: usize| {
        let elapsed = eventually(description, async || ours().await.len() == count).await;
        println!("{description}: in sync after {} ms", elapsed.as_millis());
    };

    for name in &all.names {
        all.run(name, &["--detach"], &WAIT).unwrap();
    }
    expect("docker run of 24", COUNT).await;
    docker_all(&["restart", "--time=1"], &all.names).await;
    // Each key gets the port that the engine has assigned now.
    let published = |name: &String| {
        let port = docker(&["port", name, "80/tcp"]).unwrap();
        let port = port.lines().next().and_then(|line| line.rsplit_once(':')).unwrap().1.to_owned();
        (format!("/registrator/quorate-test/host1:{name}:80"), format!("10.9.17.201:{port}"))
    };
    let mut expected: Vec<_> = all.names.iter().map(published).collect();
    expected.sort();
    eventually("docker restart of 24 in one command", async || ours().await == expected).await;
    docker_all(&["kill"], &all.names).await;
    expect("docker kill of 24 in one command", 0).await;
    docker_all(&["start"], &all.names).await;
    expect("docker start of 24 in one command", COUNT).await;
    docker_all(&["rename", &all.names[0]], &[format!("{prefix}renamed")]).await;
    eventually("the new name", async || ours().await.iter().any(|(key, _)| key.contains("renamed"))).await;
    docker_all(&["rename", &format!("{prefix}renamed")], &all.names[..1]).await;
    docker_all(&["stop", "--time=1"], &all.names).await;
    expect("docker stop of 24 in one command", 0).await;
    // A container that exits immediately may be registered briefly, but its key must not remain.
    for number in 0..4 {
        let name = format!("{prefix}short{number}");
        let _ = all.run(&name, &["--rm"], &["/etcd", "--version"]);
    }
    let host = format!("{prefix}host");
    docker(&[
        "run",
        "--detach",
        "--net=host",
        "--name",
        &host,
        &all.image,
        "/etcd",
        "gateway",
        "start",
        "--listen-addr=127.0.0.1:0",
        "--endpoints=127.0.0.1:1",
    ])
    .unwrap();
    expect("docker run with --net=host", 1).await;
    let (_, value) = ours().await.remove(0);
    docker(&["rm", "--force", &host]).unwrap();
    assert_eq!(value, "10.9.17.201:80");
    expect("docker rm of the last container", 0).await;
    assert!(registrator.is_running());
    assert!(!watcher.changes().is_empty());
}
