//! A real container engine with one etcd member, for tests that block.

use std::collections::BTreeMap;

use etcd_client::{AlarmAction, AlarmOptions, AlarmType, GetOptions, KeyValue};
use quorate_plan::version::Minor;
use quorate_test::{
    etcd::{Etcd, binary, http_status},
    registrator::{process::RegistratorProcess, registry::Registry},
};
use tokio::runtime::Runtime;

use super::docker::{ADDRESS, Docker, keys_of, registrator_binary, until_ok};
use crate::lifecycle::PREFIX;

pub const ETCD: &str = "10.9.17.201:2379";
pub const LISTEN: &str = "127.0.0.1:8479";

pub struct Stage {
    pub etcd: Etcd,
    pub registry: Registry,
    pub runtime: Runtime,
    pub docker: Docker,
}

impl Stage {
    pub fn new(docker: Docker, flags: &[&str]) -> Self {
        let mut etcd = Etcd::prepare(&binary(Minor::V3_6), "m0", docker.dir.path());
        let listen = format!("--listen-client-urls={},http://{ETCD}", etcd.client_url);
        etcd.start("new", &[etcd.peer()], &[&[&*listen], flags].concat());
        etcd.wait_ready();

        let runtime = Runtime::new().unwrap();
        Self { registry: runtime.block_on(Registry::connect(&etcd.client_url)), etcd, runtime, docker }
    }

    /// Deletes etcd's data and all containers, and returns the engine for the next stage.
    pub fn clear(mut self) -> Docker {
        self.etcd.kill();
        std::fs::remove_dir_all(&self.etcd.dir).unwrap();

        for container in self.docker.run("ps -aq").lines() {
            self.docker.run(&format!("rm -f {container}"));
        }

        self.docker
    }

    /// Starts a registrator that reaches etcd only at `endpoint`.
    pub fn start(&self, endpoint: &str, flags: &str) -> RegistratorProcess {
        let all = format!(
            "-ip={ADDRESS} -listen={LISTEN} -discover-endpoints=false {flags} etcd://{endpoint}{PREFIX}"
        );
        let all = Vec::from_iter(all.split_whitespace());
        RegistratorProcess::start(
            &registrator_binary(),
            self.docker.dir.path(),
            "unix:///run/docker.sock",
            &all,
            &[],
        )
    }

    pub fn put(&self, key: &str, value: &str) {
        self.runtime.block_on(self.registry.put(key, value, 0));
    }

    /// Reads a prefix, also while etcd is slow or restarting.
    pub fn read(&self, prefix: &str) -> BTreeMap<String, KeyValue> {
        let mut kv = self.registry.client.kv_client().max_decoding_message_size(usize::MAX);
        let options = Some(GetOptions::new().with_prefix());
        let mut found = until_ok(|| {
            self.runtime
                .block_on(kv.get(prefix, options.clone()))
                .map_err(|error| error.to_string())
        });

        found
            .take_kvs()
            .into_iter()
            .map(|kv| (kv.key_str().unwrap().to_owned(), kv))
            .collect()
    }

    pub fn revision_of(&self, key: &str) -> Option<i64> {
        self.read(key).get(key).map(KeyValue::mod_revision)
    }

    /// Returns the keys and values of the running containers.
    pub fn desired(&self) -> BTreeMap<String, String> {
        keys_of("host1", &self.docker.web_containers())
    }

    /// Waits until a prefix has exactly these keys and values.
    #[track_caller]
    pub fn expect(&self, prefix: &str, expected: &BTreeMap<String, String>) {
        until_ok(|| {
            let found = self
                .read(prefix)
                .into_iter()
                .map(|(key, kv)| (key, kv.value_str().unwrap().to_owned()));
            equal(&found.collect(), expected)
        });
    }

    /// Waits until the service `web` has exactly the keys of the running containers.
    #[track_caller]
    pub fn converge(&self) {
        self.expect("/registrator/web/", &self.desired());
    }

    /// Raises or disarms the NOSPACE alarm.
    pub fn set_full(&self, is_full: bool) {
        let mut client = self.registry.client.maintenance_client();
        let mut options = AlarmOptions::new();
        options.with_member(self.runtime.block_on(client.status()).unwrap().header().unwrap().member_id());

        let action = if is_full {
            AlarmAction::Activate
        } else {
            AlarmAction::Deactivate
        };
        self.runtime
            .block_on(client.alarm(action, AlarmType::Nospace, Some(options)))
            .unwrap();
    }
}

pub fn equal<T: PartialEq + std::fmt::Debug>(found: T, expected: T) -> Result<(), String> {
    if found == expected {
        Ok(())
    } else {
        Err(format!("found {found:#?}, expected {expected:#?}"))
    }
}

#[track_caller]
pub fn wait_for_readiness(is_ready: bool) {
    until_ok(|| {
        equal(http_status(&format!("http://{LISTEN}/readyz")), Some(if is_ready { 200 } else { 503 }))
    });
}

#[track_caller]
pub fn wait_for_log(registrator: &RegistratorProcess, text: &str) {
    until_ok(|| {
        if registrator.log().contains(text) {
            Ok(())
        } else {
            Err(format!("the log lacks {text:?}"))
        }
    });
}
