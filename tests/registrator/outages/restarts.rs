//! The registrator's identity, keys and log across its own restarts.

use std::thread::sleep;

use etcd_client::{Permission, PermissionType};
use quorate_test::{
    SECONDS,
    registrator::{
        engine::{Engine, Run},
        process::RegistratorProcess,
        registry::Registry,
    },
    tag,
};

use super::{
    docker::{ADDRESS, keys_of, on_private_host, output, registrator_binary, until_ok},
    proxy::BOOKKEEPING,
    stage::{ETCD, LISTEN, Stage, equal, wait_for_log, wait_for_readiness},
};
use crate::{
    lifecycle::{PREFIX, key},
    succession::WAITING,
};

const SOCKET: &str = "-v /var/run/docker.sock:/tmp/docker.sock";
const IN_PROJECT: &str = "-p 80 -l com.docker.compose.project=shop";

fn container_log() -> String {
    output(std::process::Command::new("sh").args(["-c", "docker logs registrator 2>&1"])).unwrap()
}

fn revision(stage: &Stage) -> i64 {
    stage.runtime.block_on(stage.registry.revision())
}

fn lease(stage: &Stage) -> i64 {
    stage.runtime.block_on(stage.registry.lease_of(&key("web")))
}

/// Makes the only marker list nothing that is still running, as after a reboot.
fn end_runs(stage: &Stage) {
    let (name, marker) = stage.read(BOOKKEEPING).pop_first().unwrap();
    let (place, details) = marker.value_str().unwrap().rsplit_once(' ').unwrap();
    let mut details: serde_json::Value = serde_json::from_str(details).unwrap();
    details["runs"] = serde_json::json!([1]);
    stage
        .runtime
        .block_on(stage.registry.put(&name, &format!("{place} {details}"), marker.lease()));
}

#[tag(soak, root, container_engine)]
#[test]
fn a_lone_registrator_does_not_wait_for_itself() {
    on_private_host(|docker| {
        let stage = Stage::new(docker, &[]);
        let flags =
            format!("-ip={ADDRESS} -host-name=host1 -lease-ttl=3600 -listen={LISTEN} etcd://{ETCD}{PREFIX}");
        let run = || stage.docker.run_registrator(&format!("--net=host {SOCKET}"), &flags);
        run();
        wait_for_readiness(true);
        stage.docker.destroy("registrator");
        run();
        wait_for_readiness(true);
        for is_rebooted in [false, true] {
            stage.docker.run("kill registrator");
            stage.docker.run("wait registrator");
            if is_rebooted {
                end_runs(&stage);
            }
            stage.docker.run("start registrator");
            wait_for_readiness(true);
        }
        let log = container_log();
        // A busy machine causes these warnings.
        let is_timeout = |line: &&str| line.contains("no response within") || line.contains("still waiting");
        for line in log.lines().filter(|line| !is_timeout(line)) {
            assert!(![WAITING, "WARN", "ERROR", "--expose"].iter().any(|text| line.contains(text)), "{log}");
        }
    });
}

#[tag(soak, root, container_engine)]
#[test]
fn keys_without_a_lease_are_removed_or_reported_after_all_containers_have_stopped() {
    on_private_host(|docker| {
        let stage = Stage::new(docker, &[]);
        let run = |flags: &str| {
            stage
                .docker
                .run_registrator(SOCKET, &format!("-ip={ADDRESS} -ttl=0 {flags} etcd://{ETCD}{PREFIX}"))
        };
        let [_, name] = ["first", "second"].map(|web| {
            stage.docker.run_web(web, "-p 80");
            let name = run("");
            stage.expect(PREFIX, &keys_of(&name, &stage.docker.web_containers()));
            until_ok(|| {
                equal(stage.read(BOOKKEEPING).keys().filter(|key| !key.contains("/keys/")).count(), 1)
            });
            stage.docker.destroy("registrator");
            stage.docker.destroy(web);
            name
        });
        end_runs(&stage);
        run("");
        let advice = format!("-host-name={name}");
        until_ok(|| equal(container_log().contains(&advice), true));
        assert_eq!(stage.read(PREFIX).len(), 1);
        stage.docker.destroy("registrator");
        run(&advice);
        stage.converge();
    });
}

/// A second engine uses the same host name while the first registrator restarts.
pub fn a_refused_host_gets_the_name_only_when_the_lease_has_ended(stage: &Stage) {
    stage.docker.run_web("web", "-p 80");
    let flags = "-lease-ttl=3600 -resync=1 -retry-attempts=-1 -retry-interval=200";
    let mut first = stage.start(ETCD, flags);
    stage.converge();
    let dir = stage.docker.dir.path();
    let engine = stage.runtime.block_on(async { Engine::start(dir) });
    engine.put(&Run::new("db", 8080));
    let arguments = format!("{flags} -ip=10.9.17.202 etcd://{ETCD}{PREFIX}");
    let arguments = Vec::from_iter(arguments.split(' '));
    let debug = [("RUST_LOG", "quorate_registrator=debug")];
    let second = RegistratorProcess::start(&registrator_binary(), dir, &engine.host(), &arguments, &debug);
    let refusals = || second.log().matches("uses the same host name").count();
    until_ok(|| equal(refusals() > 0, true));

    first.kill();
    let (before, written) = (refusals(), stage.revision_of(&key("web")));
    until_ok(|| equal(refusals() > before + 5, true));
    let mut upgraded = stage.start(ETCD, flags);
    wait_for_readiness(true);
    assert!(!upgraded.log().contains(WAITING));
    assert_eq!(stage.revision_of(&key("web")), written);

    upgraded.kill();
    let id = lease(stage);
    stage.runtime.block_on(stage.registry.client.lease_client().revoke(id)).unwrap();
    stage.expect(PREFIX, &[(key("db"), "10.9.17.202:8080".to_owned())].into());
}

/// The key keeps its creation revision through changes of the lease and the outputs.
pub fn a_restart_applies_other_flags_without_a_gap(stage: &Stage) {
    stage.docker.run_web("web", "-p 80");
    let (leases, mut first) = (stage.registry.client.lease_client(), None);
    // Only a lease proves that a key outside the outputs is the registrator's.
    for (round, ttl) in [(0, 600), (1, 900), (2, 300), (3, 300), (4, 0), (4, 0), (4, 600)] {
        let _registrator = stage.start(ETCD, &format!("-lease-ttl={ttl} -output=json=/json/{round}"));
        let expected = vec![format!("/json/{round}/web/host1:web:80"), key("web")];
        until_ok(|| equal(&Vec::from_iter(stage.read("/").into_keys()), &expected));
        let granted = || match lease(stage) {
            0 => 0,
            id => stage
                .runtime
                .block_on(leases.clone().time_to_live(id, None))
                .unwrap()
                .granted_ttl(),
        };
        until_ok(|| equal(granted(), ttl));
        let created = stage.read(PREFIX)[&key("web")].create_revision();
        assert_eq!(*first.get_or_insert(created), created);
    }
}

#[tag(soak, root, container_engine)]
#[test]
fn a_key_that_two_registrators_want_gets_one_owner_and_one_warning() {
    on_private_host(|docker| {
        let stage = Stage::new(docker, &[]);
        stage.docker.run_web("web", IN_PROJECT);
        let host = stage.start(ETCD, "-resync=1 -on-conflict=take");
        stage.converge();
        let mut sidecar =
            stage.start(ETCD, "-resync=1 -compose-project=shop -listen=127.0.0.1:8480 -deregister-on-exit");
        wait_for_log(&host, "another registrator also registers");
        assert!(host.log().contains("stop this registrator"));
        let before = revision(&stage);
        sleep(SECONDS(5));
        assert_eq!(revision(&stage), before);
        assert_eq!([&host, &sidecar].map(|one| one.log().matches("conflict: ").count()), [1, 0]);
        assert!(sidecar.terminate().success());
        until_ok(|| equal(stage.revision_of(&key("web")) > Some(before), true));
    });
}

#[tag(soak, root, container_engine)]
#[test]
fn the_later_of_two_registrators_that_take_a_key_keeps_it() {
    on_private_host(|docker| {
        let stage = Stage::new(docker, &[]);
        stage
            .docker
            .run_web("web", "-p 8080:80 -l SERVICE_ID=shared -l com.docker.compose.project=shop");
        for ttl in [3600, 0] {
            let expect = |ip: &str| {
                stage.expect(PREFIX, &[(format!("{PREFIX}web/shared"), format!("{ip}:8080"))].into());
            };
            let flags = format!("-resync=1 -on-conflict=take -lease-ttl={ttl}");
            let first = stage.start(ETCD, &flags);
            expect(ADDRESS);
            wait_for_readiness(true);
            let second = stage.start(
                ETCD,
                &format!("{flags} -compose-project=shop -ip=10.9.17.202 -listen=127.0.0.1:8480"),
            );
            wait_for_log(&first, "to take the key back");
            expect("10.9.17.202");
            let before = stage.revision_of("/registrator/web/shared");
            sleep(SECONDS(5));
            assert_eq!(stage.revision_of("/registrator/web/shared"), before);
            assert_eq!([&first, &second].map(|one| one.log().matches("conflict: ").count()), [1, 0]);
            drop(second);
            stage.runtime.block_on(stage.registry.delete("/registrator/web/shared"));
            expect(ADDRESS);
        }
    });
}

#[tag(soak, root, container_engine)]
#[test]
fn a_sidecar_asks_for_no_permission_when_authentication_is_enabled() {
    on_private_host(|docker| {
        let mut stage = Stage::new(docker, &[]);
        stage.docker.run_web("web", IN_PROJECT);
        let sidecar =
            stage.start(&format!("me:secret@{ETCD}"), "-resync=1 -lease-ttl=600 -compose-project=shop");
        stage.converge();
        let before = lease(&stage);
        stage.registry = stage.runtime.block_on(async {
            let mut auth = stage.registry.client.auth_client();
            for name in ["root", "me"] {
                auth.role_add(name).await.unwrap();
                auth.user_add(name, "secret", None).await.unwrap();
                auth.user_grant_role(name, name).await.unwrap();
            }
            let permission = Permission::new(PermissionType::Readwrite, PREFIX).with_prefix();
            auth.role_grant_permission("me", permission).await.unwrap();
            auth.auth_enable().await.unwrap();
            Registry::login(&stage.etcd.client_url, "root", "secret").await
        });
        until_ok(|| equal(lease(&stage) == before, false));
        wait_for_readiness(true);
        assert!(!sidecar.log().contains("grant the etcd user"));
    });
}
