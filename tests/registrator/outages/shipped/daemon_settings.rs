//! The manual's commands on Docker 26, with the settings `live-restore` and `userns-remap`.

use std::{fs, process::Command};

use quorate_test::tag;
use rustix::process::Signal;

use super::{production_without_tls, shell::Shell};
use crate::{
    lifecycle::{PREFIX, key},
    outages::{
        docker::{Engine, keys_of, on_private_host_with, output, until_ok},
        stage::{Stage, equal, wait_for_readiness},
    },
};

/// The health check of this container passes, but does not finish while `/run/flags/hold` exists.
const START_WEB: &str = "mkdir /run/flags
    docker run -d --name=web -p 80 -e SERVICE_NAME=web -v /run/flags:/flags --stop-timeout=1 \
        --health-cmd='while [ -e /flags/hold ]; do sleep 1; done' --health-interval=1s --health-timeout=1h \
        busybox:1.37 httpd -f";

#[tag(soak, root, container_engine, newer_docker, clients)]
#[test]
fn a_healthy_container_keeps_its_key_through_a_live_restore() {
    on_private_host_with(Engine::Docker26, |docker| {
        let shell = Shell::new(&docker);
        let mut stage = Stage::new(docker, &[]);
        stage.docker.set_live_restore(true);
        shell.run(START_WEB);
        shell.run(&production_without_tls());
        stage.converge();
        let written = stage.revision_of(&key("web"));

        stage.docker.stop(Signal::TERM);
        wait_for_readiness(false);
        fs::write("/run/flags/hold", "").unwrap();
        stage.docker.start();
        assert_eq!(stage.docker.run("inspect -f {{.State.Health.Status}} web"), "starting");

        // The new container's key proves that the registrator has synced again.
        wait_for_readiness(true);
        stage.docker.run_web("late", "-p 80");
        until_ok(|| equal(stage.revision_of(&key("late")).is_some(), true));
        assert_eq!(stage.revision_of(&key("web")), written);

        // A restart of the container itself needs a new result.
        stage.docker.run("restart web");
        stage.docker.run_web("later", "-p 80");
        let mut serving = stage.docker.web_containers();
        serving.retain(|web| web.name != "web");
        stage.expect(PREFIX, &keys_of("host1", &serving));

        fs::remove_file("/run/flags/hold").unwrap();
        stage.converge();
    });
}

#[tag(soak, root, container_engine, newer_docker, clients)]
#[test]
fn the_advice_for_userns_remap_works() {
    on_private_host_with(Engine::Docker26, |mut docker| {
        docker.stop(Signal::TERM);
        let remap = r#"echo daemon:1700000000:65536 >/run/ids
            mount --bind /run/ids /etc/subuid
            mount --bind /run/ids /etc/subgid
            echo '{"userns-remap": "daemon"}' >/etc/docker/daemon.json"#;
        output(Command::new("sh").args(["-ec", remap])).unwrap();
        docker.start();

        let shell = Shell::new(&docker);
        let stage = Stage::new(docker, &[]);
        shell.run("docker run -d --name=web -p 80 -e SERVICE_NAME=web busybox:1.37 httpd -f");

        // Docker itself refuses --net=host in a user namespace.
        let production = production_without_tls();
        shell.run(&production.replace("--net=host", ""));
        shell.wait_for_log("registrator", &["Permission denied"]);
        let log = shell.run("docker logs registrator 2>&1");
        assert!(log.contains("add --userns=host") && !log.contains("--group-add"), "{log}");

        stage.docker.destroy("registrator");
        shell.run(&production.replace("--net=host", "--net=host --userns=host"));
        stage.converge();
    });
}
