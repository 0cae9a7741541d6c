//! A shell in which the shipped files and the manual's commands run, with local stand-ins for their images.

use std::{
    fs,
    os::unix::fs::{MetadataExt, symlink},
    path::{Path, PathBuf},
    process::Command,
};

use quorate_test::{guide::Guide, pages::Page, tree};

use super::traffic::OUTPUTS;
use crate::outages::{
    docker::{ADDRESS, Docker, output, registrator_binary, until_ok},
    stage::equal,
};

const TAKEOVER: &str = "found existing keys";

pub fn page(path: &str) -> Guide {
    Guide(Page::read(path))
}

/// Runs commands in the directory of the sidecar example, whose service `web` is the application of all tests.
pub struct Shell {
    pub dir: PathBuf,
    variables: Vec<(&'static str, String)>,
}

impl Shell {
    pub fn new(docker: &Docker) -> Self {
        let dir = docker.dir.path().to_owned();
        fs::create_dir(dir.join("cli-plugins")).unwrap();
        symlink(tree::tool("docker-compose"), dir.join("cli-plugins/docker-compose")).unwrap();

        let variables = vec![
            ("DOCKER_CONFIG", dir.display().to_string()),
            ("REGISTRY", "registry.example.com/you".into()),
            ("HOST_IP", ADDRESS.into()),
            ("DOCKER_GID", fs::metadata("/run/docker.sock").unwrap().gid().to_string()),
            ("OPTIONS", OUTPUTS.into()),
            ("ETCD_HOSTS", "unused".into()),
            ("CREDENTIALS_GID", "4000".into()),
        ];
        let shell = Self { dir, variables };
        shell.run("hostname host1");

        shell.import(
            "$REGISTRY/quorate-registrator:0.1.0",
            Path::new(&registrator_binary()),
            "cp --parents /etc/ssl/certs/ca-certificates.crt .",
            r#"["/program"]"#,
        );
        shell.run("docker tag $REGISTRY/quorate-registrator:0.1.0 quorate-registrator:0.1.0");

        let applets =
            "mkdir bin; for name in sh sleep mkdir hostname httpd wget; do ln program bin/$name; done";
        shell.import("busybox:1.37", Path::new("/bin/busybox"), applets, "[]");

        shell
    }

    pub fn export(&mut self, name: &'static str, value: &str) {
        self.variables.push((name, value.to_owned()));
    }

    /// Creates an image with a binary at `/program`, its libraries, and the files that `prepare` adds.
    pub fn import(&self, image: &str, binary: &Path, prepare: &str, entry_point: &str) {
        self.run(&format!(
            "mkdir /run/image; cd /run/image; cp '{}' program
             ldd program | grep -o '/[^ ]*\\.so[^ ]*' | xargs -r cp -L --parents -t .
             {prepare}
             tar -c . | docker import -c 'ENTRYPOINT {entry_point}' - {image}; rm -r /run/image",
            binary.display()
        ));
    }

    pub fn command(&self, script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-ec", script]).envs(self.variables.clone());
        command.current_dir(tree::path("examples/registrator/sidecar"));
        command
    }

    #[track_caller]
    pub fn run(&self, script: &str) -> String {
        output(&mut self.command(script)).unwrap()
    }

    /// Waits until a registrator's container has taken over from its predecessor.
    pub fn wait_for_takeover(&self, container: &str) {
        self.wait_for_log(container, &[TAKEOVER]);
    }

    /// Waits until a registrator's container has keys that a successor can take over.
    pub fn wait_for_keys(&self, container: &str) {
        self.wait_for_log(container, &[TAKEOVER, "added: "]);
    }

    /// Waits until a container has logged one of these texts since its last start.
    pub fn wait_for_log(&self, container: &str, any_of: &[&str]) {
        until_ok(|| {
            let log = self.run(&format!("docker logs {container} 2>&1"));
            let last_run = log.rsplit("Using etcd adapter").next().unwrap();
            equal(any_of.iter().any(|text| last_run.contains(text)), true).map_err(|_| log)
        });
    }

    /// Replaces the application's container as the manual describes.
    pub fn roll(&self) {
        self.run(&Guide::read("service-discovery").block("--scale"));
    }
}
