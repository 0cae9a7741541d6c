//! Checks the registrator's guarantee after every kind of disruption, in an order that the seed determines.
//! etcd is a Quorate cluster of three members, with TLS and an EtcdUser.

use std::{collections::BTreeMap, fs, path::PathBuf, process::Command, time::Instant};

use fastrand::Rng;
use quorate_plan::version::Minor;
use quorate_test::{
    SECONDS,
    clients::{self, AUTHENTICATION, Rotation},
    etcd::{binary, http_status},
    registrator::process::RegistratorProcess,
    seed, tag,
    up::Up,
    users::user,
};
use rustix::process::Signal;
use serde_json::Value;

use super::{
    docker::{
        ADDRESS, Docker, Web, keys_of, on_private_host, output, registrator_binary, responder, until_ok,
    },
    proxy::BOOKKEEPING,
    stage::{LISTEN, equal, wait_for_log},
};
use crate::lifecycle::PREFIX;

const TTL: u64 = 10;

#[derive(Debug, Clone, Copy)]
enum Action {
    RunContainer,
    RenameContainer,
    /// Applies this `docker` subcommand to a container.
    Container(&'static str),
    RestartRegistrator,
    /// Kills the registrator, and changes the containers before it returns.
    KillRegistrator {
        new_name: bool,
    },
    /// Kills the registrator's container and starts the same container again.
    RestartInPlace,
    ChangeFlags,
    /// Runs a sidecar that wants the same keys for a while.
    SecondRegistrator,
    StopDocker {
        signal: Signal,
        live_restore: bool,
        in_container: bool,
    },
    StartWithFirstEndpointDown,
    ReplaceOnlyEndpoint,
    RotateCa,
    Restore,
}

fn actions() -> Vec<Action> {
    use Action::*;
    let mut all = vec![StartWithFirstEndpointDown, ReplaceOnlyEndpoint, RotateCa, Restore];
    all.extend([RestartInPlace, ChangeFlags, SecondRegistrator]);
    for flag in [false, true] {
        all.extend([RunContainer, RenameContainer, RestartRegistrator, KillRegistrator { new_name: flag }]);
        all.extend(["stop", "kill", "restart"].map(Container));
        for signal in [Signal::TERM, Signal::KILL] {
            all.extend([false, true].map(|in_container| StopDocker {
                signal,
                live_restore: flag,
                in_container,
            }));
        }
    }
    all
}

#[tag(gate, root, container_engine, seeded, slow)]
#[test]
fn the_keys_match_the_containers_after_every_disruption() {
    on_private_host(|docker| {
        let mut up = Up::prepare(&binary(Minor::V3_6), 3);
        let access =
            "{prefix: /registrator/, may: ReadWrite}, {prefix: quorate/registrator/, may: ReadWrite}";
        clients::start(&mut up, AUTHENTICATION, &user("registrator", access));

        let mut rng = Rng::with_seed(seed());
        let mut remaining = actions();
        let order: Vec<_> = (1..=remaining.len())
            .rev()
            .map(|left| remaining.remove(rng.usize(..left)))
            .collect();
        let mut host = Host { service: None, docker, up, rng, name: "host1".into(), ttl: TTL, serial: 0 };
        host.start_registrator(false, &host.endpoints());
        for action in order {
            while host.docker.web_containers().len() < 3 {
                host.apply(Action::RunContainer);
            }
            host.converge();
            eprintln!("{action:?}");
            host.apply(action);
            let start = Instant::now();
            host.converge();
            eprintln!("  converged after {:?}", start.elapsed());
        }
        host.wait_until_writes_end();
    });
}

struct Host {
    /// The registrator, unless it runs in a container.
    service: Option<RegistratorProcess>,
    docker: Docker,
    up: Up,
    rng: Rng,
    name: String,
    ttl: u64,
    serial: u32,
}

impl Host {
    fn apply(&mut self, action: Action) {
        self.serial += 1;
        let (unused_name, in_container) = (format!("n{}", self.serial), self.rng.bool());
        match action {
            Action::RunContainer => {
                let policy = ["no", "unless-stopped"][self.rng.usize(..2)];
                self.docker.run_web(
                    &unused_name,
                    &format!("-p 80 --restart={policy} -l com.docker.compose.project=shop"),
                );
            }
            Action::RenameContainer => self.on_container("rename", &unused_name),
            Action::Container(command) => self.on_container(command, ""),
            Action::RestartRegistrator => self.restart_registrator(in_container, &self.endpoints()),
            Action::KillRegistrator { new_name } => {
                self.kill_registrator();
                self.change_containers();
                if new_name {
                    self.name = unused_name;
                }
                self.start_registrator(in_container, &self.endpoints());
            }
            Action::RestartInPlace => {
                self.restart_registrator(true, &self.endpoints());
                self.docker.run("restart -t 0 registrator");
            }
            Action::ChangeFlags => {
                for ttl in [0, 2 * TTL, TTL] {
                    self.kill_registrator();
                    self.ttl = ttl;
                    self.start_registrator(in_container, &self.endpoints());
                    until_ok(|| self.check_leases());
                }
            }
            Action::SecondRegistrator => self.run_sidecar(),
            Action::StopDocker { signal, live_restore, in_container } => {
                self.restart_registrator(in_container, &self.endpoints());
                self.interrupt_docker(signal, live_restore);
            }
            Action::StartWithFirstEndpointDown => {
                // The operator would restart the member.
                self.up.kill();
                self.up.signal_member(&self.first_member(), Signal::KILL);
                self.restart_registrator(false, &self.endpoints());
                self.converge();
                self.up.run();
                until_ok(|| self.etcdctl(&["endpoint", "status"]));
                self.up.wait_ready(3);
            }
            Action::ReplaceOnlyEndpoint => {
                self.restart_registrator(in_container, &self.endpoints()[..1]);
                self.up.succeed(&["replace", &self.first_member(), "--wait"]);
                self.change_containers();
            }
            Action::RotateCa => {
                Rotation::request(&self.up, "registrator").wait(&self.up);
                self.change_containers();
            }
            Action::Restore => self.restore(in_container),
        }
    }

    fn kill_registrator(&mut self) {
        if self.service.take().is_none() {
            self.docker.destroy("registrator");
        }
    }

    fn run_sidecar(&mut self) {
        let (name, endpoints) = (&self.name, self.endpoints().join(","));
        let arguments = format!(
            "-host-name={name} -lease-ttl={TTL} -compose-project=shop -retry-attempts=-1 etcds://{endpoints}{PREFIX}"
        );
        let [ca, cert, key] = self.tls_files();
        let mut sidecar = RegistratorProcess::start(
            &registrator_binary(),
            self.docker.dir.path(),
            "unix:///run/docker.sock",
            &Vec::from_iter(arguments.split(' ')),
            &[("ETCD_CA_CERT_FILE", &*ca), ("ETCD_CERT_FILE", &*cert), ("ETCD_KEY_FILE", &*key)],
        );
        wait_for_log(&sidecar, "refreshed: ");
        self.change_containers();
        self.converge();
        self.wait_until_writes_end();
        assert!(sidecar.terminate().success());
    }

    /// Returns the keys under a prefix, with their revisions and leases.
    fn stored(&self, prefix: &str) -> Result<Vec<Value>, String> {
        let found: Value =
            serde_json::from_str(&self.etcdctl(&["get", "--prefix", prefix, "-w", "json"])?).unwrap();
        Ok(found["kvs"].as_array().cloned().unwrap_or_default())
    }

    fn check_leases(&self) -> Result<(), String> {
        self.stored(PREFIX)?.iter().try_for_each(|key| match key["lease"].as_i64() {
            None | Some(0) => equal(0, self.ttl),
            Some(id) => {
                let text = self.etcdctl(&["lease", "timetolive", &format!("{id:x}")])?;
                text.contains(&format!("TTL({}s)", self.ttl)).then_some(()).ok_or(text)
            }
        })
    }

    /// Waits until nothing is written during three checks of each registrator.
    fn wait_until_writes_end(&self) {
        until_ok(|| {
            let before = [self.stored(PREFIX)?, self.stored(BOOKKEEPING)?];
            std::thread::sleep(SECONDS(TTL));
            equal([self.stored(PREFIX)?, self.stored(BOOKKEEPING)?], before)
        });
    }

    fn on_container(&mut self, command: &str, argument: &str) {
        let mut names: Vec<_> = self.docker.web_containers().into_iter().map(|web| web.name).collect();
        names.sort();
        self.docker
            .run(&format!("{command} {} {argument}", self.rng.choice(&names).unwrap()));
    }

    fn change_containers(&mut self) {
        for action in [Action::Container("rm -f"), Action::Container("restart"), Action::RunContainer] {
            self.apply(action);
        }
    }

    fn interrupt_docker(&mut self, signal: Signal, live_restore: bool) {
        self.docker.set_live_restore(live_restore);
        let mut serving = self.docker.web_containers();
        self.docker.stop(signal);
        if live_restore || signal == Signal::KILL || self.docker.is_podman {
            // The keys would expire in this time if the registrator had exited.
            std::thread::sleep(SECONDS(TTL + 2));
        } else {
            serving.clear();
        }
        until_ok(|| self.check(&serving));
        until_ok(|| expect_ready(false));
        self.docker.start();
    }

    fn restore(&mut self, in_container: bool) {
        // Discovery does not follow a cluster to a new ID, and restored members get the next blocks of ports.
        let endpoints: Vec<_> = (0..10)
            .map(|block| format!("127.0.0.1:{}", self.up.port + 10 * block))
            .collect();
        self.restart_registrator(in_container, &endpoints);
        let store = self.docker.dir.path().join("backups").display().to_string();
        self.up.succeed(&["backup", "--to", &store]);
        self.change_containers();
        self.converge();
        let etcd = self.up.binary.path.to_str().unwrap();
        self.up.succeed(&["restore", "--from", &store, "--etcd", etcd, "--yes"]);
        self.up.wait_ready(3);
    }

    fn restart_registrator(&mut self, in_container: bool, endpoints: &[String]) {
        match self.service.take() {
            Some(mut service) => assert!(service.terminate().success()),
            None => _ = ["stop registrator", "rm registrator"].map(|command| self.docker.run(command)),
        }
        self.start_registrator(in_container, endpoints);
    }

    /// Starts the registrator, under a supervisor that repeats a failed start, and waits until it is ready.
    fn start_registrator(&mut self, in_container: bool, endpoints: &[String]) {
        let (name, ttl, endpoints) = (&self.name, self.ttl, endpoints.join(","));
        let arguments = format!(
            "-ip={ADDRESS} -host-name={name} -lease-ttl={ttl} -listen={LISTEN} etcds://{endpoints}{PREFIX}"
        );
        let [ca, cert, key] = self.tls_files();
        let variables = [("ETCD_CA_CERT_FILE", &*ca), ("ETCD_CERT_FILE", &cert), ("ETCD_KEY_FILE", &key)];
        if in_container {
            let options = format!(
                "--net=host --restart=always -v /var/run:/host/run:ro \
                 -e DOCKER_HOST=unix:///host/run/docker.sock -v {0}:{0}:ro {1}",
                self.up.dir().display(),
                variables.map(|(name, value)| format!("-e {name}={value}")).join(" ")
            );
            self.docker.run_registrator(&options, &arguments);
        }
        let arguments: Vec<_> = arguments.split(' ').collect();
        until_ok(|| {
            if !in_container && !self.service.as_mut().is_some_and(RegistratorProcess::is_running) {
                let (binary, socket) = (registrator_binary(), "unix:///run/docker.sock");
                let started = RegistratorProcess::start(
                    &binary,
                    self.docker.dir.path(),
                    socket,
                    &arguments,
                    &variables,
                );
                if let Some(exited) = self.service.replace(started) {
                    return Err(format!("the registrator does not start:\n{}", exited.log()));
                }
            }
            expect_ready(true)
        });
    }

    fn converge(&self) {
        until_ok(|| self.check(&self.docker.web_containers()).and_then(|()| expect_ready(true)));
    }

    /// Checks that etcd has the keys of exactly these containers, and that each responds at its address.
    fn check(&self, serving: &[Web]) -> Result<(), String> {
        let text = self.etcdctl(&["get", "--prefix", PREFIX])?;
        let lines = || text.lines().map(str::to_owned);
        let found: BTreeMap<_, _> = lines().zip(lines().skip(1)).step_by(2).collect();
        let expected = keys_of(&self.name, serving);
        if found != expected {
            return Err(format!("etcd has {found:#?}, but the containers are {expected:#?}"));
        }
        match serving.iter().find(|web| responder(&web.address).as_ref() != Some(&web.id)) {
            Some(web) => Err(format!("{} does not respond at {}", web.name, web.address)),
            None => Ok(()),
        }
    }

    fn etcdctl(&self, arguments: &[&str]) -> Result<String, String> {
        let [ca, cert, key] = self.tls_files();
        let mut command = Command::new(self.up.binary.path.with_file_name("etcdctl"));
        command.args([
            "--cacert",
            &ca,
            "--cert",
            &cert,
            "--key",
            &key,
            "--endpoints",
            &self.endpoints().join(","),
        ]);
        output(command.args(arguments))
    }

    fn user_file(&self, name: &str) -> PathBuf {
        self.up.dir().join("users/registrator").join(name)
    }

    fn tls_files(&self) -> [String; 3] {
        ["ca.crt", "tls.crt", "tls.key"].map(|name| self.user_file(name).display().to_string())
    }

    fn endpoints(&self) -> Vec<String> {
        fs::read_to_string(self.user_file("hosts"))
            .unwrap()
            .trim()
            .split(',')
            .map(str::to_owned)
            .collect()
    }

    /// Returns the name of the member at the first endpoint.
    fn first_member(&self) -> String {
        let first = self.endpoints().remove(0);
        self.up
            .status()
            .members
            .into_iter()
            .find(|member| member.client_url.ends_with(&first))
            .unwrap()
            .name
    }
}

fn expect_ready(expected: bool) -> Result<(), String> {
    let status = http_status(&format!("http://{LISTEN}/readyz"));
    ((status == Some(200)) == expected)
        .then_some(())
        .ok_or(format!("/readyz responds with {status:?}"))
}
