//! A real Docker engine: 24 containers that are started, restarted, killed and stopped together, and
//! connections to the registered addresses.

use std::{
    net::TcpStream,
    path::Path,
    process::{Command, Stdio},
};

use quorate_plan::version::Minor;
use quorate_test::{etcd::binary, registrator::eventually, tag};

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
