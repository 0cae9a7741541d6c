//! Container events, restarts, a full database and other writers, while etcd is behind a faulty network.
//! The seed determines their order.

use std::{collections::BTreeMap, thread::sleep};

use fastrand::Rng;
use quorate_test::{MILLIS, SECONDS, registrator::process::RegistratorProcess, seed, tag};

use super::{
    docker::{ADDRESS, Docker, on_private_host, until_ok},
    proxy::{ALL, BOOKKEEPING, Fault, KEYS, PROXY, Proxy},
    stage::{Stage, equal, wait_for_readiness},
};
use crate::lifecycle::{PREFIX, key};

#[derive(Debug, Clone, Copy)]
enum Event {
    Run,
    /// Runs a container whose key another writer already holds.
    RunInConflict,
    RunBriefly,
    Rename,
    /// Applies this `docker` subcommand to a container.
    Container(&'static str),
    WriteForeignKeys,
    Overwrite,
    FillEtcd,
    RestartEtcd,
    KillRegistrator,
    RestartRegistrator,
}

#[tag(soak, root, container_engine, seeded)]
#[test]
fn the_keys_converge_with_a_lease() {
    on_private_host(|docker| run(docker, 30));
}

#[tag(soak, root, container_engine, seeded)]
#[test]
fn the_keys_converge_without_a_lease() {
    on_private_host(|docker| run(docker, 0));
}

fn run(docker: Docker, ttl: u64) {
    use Event::*;
    let mut rng = Rng::with_seed(seed().wrapping_add(ttl));
    let faults = [
        Fault::DelayRequest(MILLIS(2500)),
        Fault::DelayResponse(MILLIS(2500)),
        Fault::Drop,
        Fault::LoseResponse(MILLIS(0)),
        Fault::LoseResponse(SECONDS(6)),
    ];
    let mut rules = [ALL, KEYS, BOOKKEEPING].map(|text| faults.map(|fault| (text, fault))).concat();
    let mut changes = [Run, RunBriefly, Rename, Container("restart -t 0"), Container("rm -f")].repeat(3);
    let mut others = [WriteForeignKeys, FillEtcd, KillRegistrator].repeat(3);
    others.extend([
        RunInConflict,
        Overwrite,
        RestartEtcd,
        RestartEtcd,
        RestartRegistrator,
        RestartRegistrator,
    ]);
    rng.shuffle(&mut rules);
    rng.shuffle(&mut changes);
    rng.shuffle(&mut others);

    let stage = Stage::new(docker, &[]);
    let proxy = Proxy::start(&stage);
    let flags = format!("-lease-ttl={ttl} -resync=2 -retry-attempts=-1");
    let (foreign, healthy) = Default::default();
    let mut host = Host {
        registrator: stage.start(PROXY, &flags),
        stage,
        flags,
        rng,
        names: Vec::new(),
        serial: 0,
        foreign,
        healthy,
    };
    for event in [Run, Run, Run, Run, WriteForeignKeys] {
        host.apply(event);
    }
    host.settle();
    for (((text, fault), change), other) in rules.into_iter().zip(changes).zip(others) {
        eprintln!("{fault:?} for {text:?}, with {change:?} and {other:?}");
        proxy.disrupt(text, fault);
        let mut events = [change, other];
        host.rng.shuffle(&mut events);
        for event in events {
            host.apply(event);
            sleep(MILLIS(host.rng.u64(500..2500)));
        }
        proxy.heal();
        host.stage.set_full(false);
        until_ok(|| equal(proxy.in_transit(), 0));
        host.settle();
    }
    eprintln!("{} requests were disrupted", proxy.hits());
    assert!(proxy.hits() >= 15);
}

struct Host {
    registrator: RegistratorProcess,
    stage: Stage,
    flags: String,
    rng: Rng,
    /// The running containers.
    names: Vec<String>,
    serial: u32,
    /// The values of the other writers' keys.
    foreign: BTreeMap<String, String>,
    /// The revisions of the keys that must not change: the foreign ones, and those of untouched containers.
    healthy: BTreeMap<String, i64>,
}

impl Host {
    fn apply(&mut self, event: Event) {
        self.serial += 1;
        let new = format!("n{}", self.serial);
        match event {
            Event::Run | Event::RunInConflict => {
                if matches!(event, Event::RunInConflict) {
                    self.write_foreign(key(&new), 0);
                }
                self.stage.docker.run_web(&new, "-p 80");
                self.names.push(new);
            }
            Event::RunBriefly => {
                self.stage.docker.run_web(&new, "-p 80");
                sleep(MILLIS(500));
                self.stage.docker.destroy(&new);
            }
            Event::Rename => {
                let old = self.pick();
                self.stage.docker.run(&format!("rename {old} {new}"));
                self.names.push(new);
            }
            Event::Container(command) => {
                let name = self.pick();
                self.stage.docker.run(&format!("{command} {name}"));
                if command.starts_with("restart") {
                    self.names.push(name);
                }
            }
            Event::WriteForeignKeys => {
                let mut leases = self.stage.registry.client.lease_client();
                let lease = self.stage.runtime.block_on(leases.grant(3600, None)).unwrap().id();
                self.write_foreign(key(&format!("leased-{new}")), lease);
                self.write_foreign(key(&new), 0);
                self.write_foreign(format!("{PREFIX}weights/host1:{new}"), 0);
            }
            Event::Overwrite => {
                let name = self.rng.choice(&self.names).unwrap();
                self.write_foreign(key(name), 0);
            }
            Event::FillEtcd => {
                self.stage.set_full(true);
                self.apply(Event::Container("restart -t 0"));
            }
            Event::RestartEtcd => {
                self.stage.etcd.kill();
                self.stage.etcd.restart();
                self.stage.etcd.wait_ready();
                // The test's own client reconnects.
                self.stage.read(PREFIX);
            }
            Event::KillRegistrator | Event::RestartRegistrator => {
                match event {
                    Event::KillRegistrator => self.registrator.kill(),
                    _ => assert!(self.registrator.terminate().success()),
                }
                self.registrator = self.stage.start(PROXY, &self.flags);
            }
        }
    }

    /// Takes a container off the list, and allows its key to change.
    fn pick(&mut self) -> String {
        let name = self.names.swap_remove(self.rng.usize(..self.names.len()));
        if !self.foreign.contains_key(&key(&name)) {
            self.healthy.remove(&key(&name));
        }
        name
    }

    fn write_foreign(&mut self, key: String, lease: i64) {
        let value = format!("{ADDRESS}:{}", self.serial);
        self.stage.runtime.block_on(self.stage.registry.put(&key, &value, lease));
        self.healthy.insert(key.clone(), self.stage.revision_of(&key).unwrap());
        self.foreign.insert(key, value);
    }

    /// Waits for the right keys, and checks that no other key was touched on the way.
    fn settle(&mut self) {
        let mut expected = self.stage.desired();
        expected.extend(self.foreign.clone());
        self.stage.expect(PREFIX, &expected);
        wait_for_readiness(true);
        let now: BTreeMap<_, _> = self
            .stage
            .read(PREFIX)
            .into_iter()
            .map(|(key, kv)| (key, kv.mod_revision()))
            .collect();
        for (key, revision) in &self.healthy {
            assert_eq!(now.get(key), Some(revision), "{key} was rewritten");
        }
        self.healthy = now;
    }
}
