//! Restarts and outages on a real container engine that each test starts for itself.

mod docker;
mod isolation;
mod lossy;
mod ownership;
mod proxy;
mod restarts;
mod runbooks;
mod seeded;
mod shipped;
mod stage;
mod states;

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::{Etcd, binary},
    registrator::{eventually, registry::Registry},
    tag,
};

use self::{
    docker::{ADDRESS, Docker, keys_of, on_private_host, responder, until_ok},
    stage::Stage,
};
use crate::{lifecycle::PREFIX, scenarios::Preview};

/// The cases share the engine, and each gets an empty etcd.
#[tag(gate, root, container_engine)]
#[test]
fn no_key_is_lost_or_stolen() {
    let cases = [
        ownership::manual_keys_survive_and_the_leftovers_of_earlier_releases_do_not,
        ownership::the_keys_of_the_fork_are_adopted_or_reported,
        restarts::a_restart_applies_other_flags_without_a_gap,
        restarts::a_refused_host_gets_the_name_only_when_the_lease_has_ended,
    ];

    on_private_host(|mut docker| {
        for case in cases {
            let stage = Stage::new(docker, &[]);
            case(&stage);
            docker = stage.clear();
        }
    });
}

#[tag(soak, root, container_engine)]
#[test]
fn a_recreated_registrator_container_takes_over_without_a_gap_or_duplicates() {
    on_private_host(|docker| tokio::runtime::Runtime::new().unwrap().block_on(recreate(&docker)));
}

async fn recreate(docker: &Docker) {
    let mut etcd = Etcd::prepare(&binary(Minor::V3_6), "m0", docker.dir.path());
    let listen = format!("--listen-client-urls={},http://{ADDRESS}:2379", etcd.client_url);
    etcd.start("new", &[etcd.peer()], &[&listen]);
    etcd.wait_ready();
    let registry = Registry::connect(&etcd.client_url).await;
    docker.run_web("one", "-p 80");
    docker.run_web("two", "-p 80");
    let all = docker.web_containers();
    // No lease expires during the test. The host name is the container's ID.
    let start = |ttl: u32| {
        let arguments =
            format!("-ip={ADDRESS} -lease-ttl={ttl} -retry-attempts=-1 etcd://{ADDRESS}:2379/registrator");
        keys_of(&docker.run_registrator("-v /var/run/docker.sock:/tmp/docker.sock", &arguments), &all)
    };
    let keys = start(3600);
    eventually("the first keys", async || registry.all(PREFIX).await == keys).await;
    let first = registry.revision().await;
    for ttl in [3600, 0, 0, 3600] {
        docker.destroy("registrator");
        let keys = start(ttl);
        let elapsed = eventually("the takeover", async || registry.all(PREFIX).await == keys).await;
        eprintln!("-lease-ttl={ttl}: took over after {elapsed:?}");
    }
    assert_eq!(registry.counts_since(PREFIX, first).await, [2].into());

    // The successor may also start before its predecessor is removed.
    docker.run("rename registrator old");
    let keys = start(3600);
    eventually("the keys of both", async || registry.all(PREFIX).await.len() == 4).await;
    docker.destroy("old");
    eventually("the takeover", async || registry.all(PREFIX).await == keys).await;
    eventually("one marker", async || registry.keys("quorate/").await.len() == 1).await;
}

#[tag(soak, root, container_engine)]
#[test]
fn labels_choose_an_address_that_leads_to_the_container() {
    on_private_host(|docker| {
        docker.run("network create --subnet=10.71.0.0/24 front");
        docker.run("network create --subnet=10.72.0.0/24 back");
        let all = [
            ("default", "", ADDRESS),
            ("inner", "--expose=9000 -l registrator.address-mode=internal-published", "10.71.0."),
            ("second", "-l registrator.network=back", "10.72.0."),
        ]
        .map(|(name, labels, start)| {
            (name, docker.run_web(name, &format!("--net=front -p 80 {labels}")), start)
        });
        docker.run("network connect back second");
        docker.run_web("lacking", "-p 80 -l registrator.network=back");
        let preview = Preview::run("unix:///run/docker.sock", &[], &["-ip", ADDRESS]);
        assert_eq!(preview.keys.len(), all.len(), "{}", preview.log);
        assert!(preview.log.contains(r#"names the network "back""#), "{}", preview.log);
        for (name, id, start) in all {
            let address = &preview.keys[&format!("web/host1:{name}:80")];
            assert!(address.starts_with(start), "{}", preview.log);
            assert_eq!(until_ok(|| responder(address).ok_or(format!("{address} does not respond"))), id);
        }
    });
}
