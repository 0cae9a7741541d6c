//! One failure at a time, while all other keys must keep following their containers.

use std::{collections::BTreeMap, process::Command, thread::sleep};

use etcd_client::{Permission, PermissionType, RoleRevokePermissionOptions};
use quorate_test::{MILLIS, SECONDS, clients::Process, registrator::registry::Registry, tag};

use super::{
    docker::{IMAGE, on_private_host, output, until_ok},
    proxy::{BOOKKEEPING, Fault, KEYS, PROXY, Proxy},
    stage::{ETCD, Stage, equal, wait_for_log, wait_for_readiness},
};
use crate::lifecycle::{PREFIX, key};

/// Starts the containers `stays` and `old`, and returns the revision of the first one's key.
fn serve(stage: &Stage) -> Option<i64> {
    stage.docker.run_web("stays", "-p 80");
    stage.docker.run_web("old", "-p 80");
    stage.converge();
    stage.revision_of(&key("stays"))
}

fn replace(stage: &Stage, old: &str, new: &str) {
    stage.docker.destroy(old);
    stage.docker.run_web(new, "-p 80");
}

#[tag(soak, root, container_engine)]
#[test]
fn the_keys_follow_while_each_fsync_takes_seconds() {
    on_private_host(|docker| {
        let stage = Stage::new(docker, &["--unsafe-no-fsync=false"]);
        let mut registrator = stage.start(ETCD, "");
        let stays = serve(&stage);
        let mut strace = Command::new("strace");
        strace.args(["-f", "--trace=fsync,fdatasync", "--inject=fsync,fdatasync:delay_enter=2500ms", "-p"]);
        strace.arg(stage.etcd.pid().unwrap().to_string());
        let strace = Process::start(&mut strace, stage.docker.dir.path().join("strace.log"));
        until_ok(|| equal(strace.log().contains("attached"), true));
        for (old, new) in [("old", "second"), ("second", "third")] {
            replace(&stage, old, new);
            stage.converge();
        }
        registrator.kill();
        let _successor = stage.start(ETCD, "");
        replace(&stage, "third", "fourth");
        stage.converge();
        wait_for_readiness(true);
        // The marker is not rewritten endlessly.
        until_ok(|| {
            let revisions = || Vec::from_iter(stage.read(BOOKKEEPING).values().map(|kv| kv.mod_revision()));
            let before = revisions();
            sleep(SECONDS(15));
            equal(revisions(), before)
        });
        assert!(strace.log().contains("DELAYED"));
        assert_eq!(stage.revision_of(&key("stays")), stays);
    });
}

#[tag(soak, root, container_engine)]
#[test]
fn the_lease_and_the_keys_outlast_other_requests_that_fail() {
    on_private_host(|docker| {
        let stage = Stage::new(docker, &[]);
        let proxy = Proxy::start(&stage);
        let registrator = stage.start(PROXY, "-lease-ttl=10");
        let stays = serve(&stage);

        proxy.disrupt(BOOKKEEPING, Fault::LoseResponse(MILLIS(0)));
        wait_for_readiness(false);
        replace(&stage, "old", "second");
        stage.converge();
        proxy.heal();
        wait_for_readiness(true);

        proxy.disrupt(KEYS, Fault::Drop);
        replace(&stage, "second", "third");
        wait_for_readiness(false);
        wait_for_log(&registrator, "still waiting for etcd");
        // The lease would expire in this time if its renewal waited for the write.
        sleep(SECONDS(12));
        proxy.heal();
        stage.converge();
        assert_eq!(stage.revision_of(&key("stays")), stays);
    });
}

#[tag(soak, root, container_engine)]
#[test]
fn a_write_that_arrives_after_its_container_has_gone_is_undone() {
    on_private_host(|docker| {
        let stage = Stage::new(docker, &[]);
        let proxy = Proxy::start(&stage);
        let mut registrator = stage.start(PROXY, "-ttl=0 -resync=2");
        serve(&stage);
        for is_restarted in [false, true] {
            let name = format!("late-{is_restarted}");
            let watcher = stage.runtime.block_on(stage.registry.watch(&format!("{KEYS}{name}")));
            // Of all requests, only a put contains an address with a port.
            proxy.disrupt("10.9.17.201:", Fault::LoseResponse(SECONDS(8)));
            stage.docker.run_web(&name, &format!("-p 80 -e SERVICE_ID={name}"));
            until_ok(|| equal(proxy.in_transit() > 0, true));
            stage.docker.destroy(&name);
            proxy.heal();
            if is_restarted {
                registrator.kill();
                registrator = stage.start(PROXY, "-ttl=0 -resync=2");
            }
            until_ok(|| equal((proxy.in_transit(), watcher.changes().is_empty()), (0, false)));
            stage.converge();
        }

        // A new key waits for its record, but a removal does not.
        let hits = proxy.hits();
        proxy.disrupt(BOOKKEEPING, Fault::LoseResponse(MILLIS(0)));
        stage.docker.run_web("new", "-p 80");
        until_ok(|| equal(proxy.hits() > hits, true));
        stage.docker.destroy("old");
        until_ok(|| equal(stage.revision_of(&key("old")), None));
    });
}

#[tag(soak, root, container_engine)]
#[test]
fn huge_containers_and_values_do_not_affect_other_keys() {
    on_private_host(|docker| {
        let stage = Stage::new(docker, &[]);
        for number in 0..18 {
            stage.put(&format!("{PREFIX}blobs/{number}"), &"x".repeat(1 << 20));
        }
        let mut registrator = stage.start(ETCD, "-resync=3");
        serve(&stage);
        let run_huge = |name: &str, ports: u16| {
            let labels = format!("-l registrator.address-mode=internal -l SERVICE_NAME={}", "n".repeat(4000));
            stage.docker.run_web(name, &format!("--expose=1001-{} {labels}", 1000 + ports))
        };
        wait_for_log(&registrator, &format!("refused: {} the names", run_huge("refused", 1100)));
        // Together, these keys exceed the 4 MiB of a response.
        for name in ["aa", "bb", "cc"] {
            run_huge(name, 400);
        }
        until_ok(|| equal(stage.read("/registrator/nnn").len(), 1200));
        stage.runtime.block_on(stage.registry.delete(&key("stays")));
        replace(&stage, "old", "second");
        stage.converge();
        registrator.kill();
        stage.docker.destroy("aa");
        let _successor = stage.start(ETCD, "");
        wait_for_readiness(true);
        assert_eq!(stage.read("/registrator/nnn").len(), 800);
        stage.docker.run("rm -f bb cc");
        until_ok(|| equal(stage.read("/registrator/nnn").len(), 0));
    });
}

#[tag(soak, root, container_engine)]
#[test]
fn a_full_database_keeps_only_the_keys_with_a_live_address() {
    on_private_host(|docker| {
        let stage = Stage::new(docker, &[]);
        for flags in ["-lease-ttl=600", "-ttl=0"] {
            let registrator = stage.start(ETCD, flags);
            serve(&stage);
            let mut expected = stage.desired();
            stage.set_full(true);
            stage.docker.run_web("new", "-p 80");
            stage.docker.run("rename stays renamed");
            wait_for_readiness(false);
            // The registrator sees the new port without seeing the container stopped.
            registrator.signal(rustix::process::Signal::STOP);
            stage.docker.run("restart -t 0 old");
            registrator.signal(rustix::process::Signal::CONT);
            expected.remove(&key("old"));
            stage.expect(PREFIX, &expected);
            wait_for_log(&registrator, "database space exceeded");
            stage.set_full(false);
            stage.converge();
            wait_for_readiness(true);
            stage.docker.run("rm -f new renamed old");
            stage.expect(PREFIX, &BTreeMap::new());
        }
    });
}

#[tag(soak, root, container_engine)]
#[test]
fn a_key_that_is_too_large_or_denied_fails_alone() {
    on_private_host(|docker| {
        let mut stage = Stage::new(docker, &["--max-txn-ops=2", "--max-request-bytes=8000"]);
        let permission = |prefix: &str| Permission::new(PermissionType::Readwrite, prefix).with_prefix();
        stage.registry = stage.runtime.block_on(async {
            let mut auth = stage.registry.client.auth_client();
            for name in ["root", "me"] {
                auth.role_add(name).await.unwrap();
                auth.user_add(name, "secret", None).await.unwrap();
                auth.user_grant_role(name, name).await.unwrap();
            }
            for prefix in [PREFIX, BOOKKEEPING, "/json/"] {
                auth.role_grant_permission("me", permission(prefix)).await.unwrap();
            }
            auth.auth_enable().await.unwrap();
            Registry::login(&stage.etcd.client_url, "root", "secret").await
        });
        stage
            .docker
            .run_web("large", &format!("-p 80 -l SERVICE_NOTE={}", "x".repeat(9000)));
        let registrator = stage.start(&format!("me:secret@{ETCD}"), "-output=json=/json -resync=2");
        serve(&stage);
        wait_for_log(&registrator, "/json/web/host1:large:80: request is too large");
        wait_for_readiness(false);
        stage.docker.destroy("large");
        wait_for_readiness(true);

        let watcher = stage.runtime.block_on(stage.registry.watch(&key("stays")));
        let mut auth = stage.registry.client.auth_client();
        let whole_prefix = Some(RoleRevokePermissionOptions::new().with_prefix());
        stage
            .runtime
            .block_on(auth.role_revoke_permission("me", "/json/", whole_prefix))
            .unwrap();
        replace(&stage, "old", "second");
        stage.converge();
        wait_for_readiness(false);
        wait_for_log(&registrator, "permission denied");
        stage
            .runtime
            .block_on(auth.role_grant_permission("me", permission("/json/")))
            .unwrap();
        wait_for_readiness(true);
        assert!(
            stage
                .read("/json/")
                .keys()
                .eq(["/json/web/host1:second:80", "/json/web/host1:stays:80"])
        );
        assert_eq!(watcher.deleted(), [""; 0]);
    });
}

#[tag(soak, root, container_engine)]
#[test]
fn a_label_cannot_forge_a_log_line() {
    on_private_host(|docker| {
        let stage = Stage::new(docker, &[]);
        let registrator = stage.start(ETCD, "-useIpFromLabel=ip");
        let labels = [
            "SERVICE_ID",
            "SERVICE_ID",
            "SERVICE_NAME",
            "ip",
            "registrator.network",
            "registrator.address-mode",
        ];
        for label in labels {
            let mut run = Command::new("docker");
            run.args(["run", "-d", "-p=80", "-l", &format!("{label}=x\nFORGED\rFORGED"), IMAGE]);
            let id = output(run.args(["/bin/busybox", "sleep", "600"])).unwrap();
            wait_for_log(&registrator, &id[..12]);
        }
        stage.docker.run(&format!("rm -f {}", stage.docker.run("ps -q")));
        wait_for_log(&registrator, "removed: ");
        assert!(!registrator.log().split(['\n', '\r']).any(|line| line.starts_with("FORGED")));
    });
}
