//! With each shipped file and the manual's production command, an upgrade of the registrator and a rolling deployment
//! fail no request.

mod compose_files;
mod daemon_settings;
mod mistakes;
mod shell;
mod traffic;

use std::{collections::BTreeMap, net::TcpListener, path::Path};

use quorate_plan::version::Minor;
use quorate_test::{
    clients::{self, AUTHENTICATION, Process, credentials, read},
    etcd::binary,
    guide::Guide,
    tag, tree,
    up::Up,
};
use rustix::process::{Pid, Signal, kill_process};

use self::{
    shell::{Shell, page},
    traffic::{BOTH, OUTPUTS, Route, assert_no_request_fails, consumers, through_dns},
};
use super::{
    docker::{ADDRESS, Docker, on_private_host, output, registrator_binary, until_ok},
    stage::{ETCD, Stage, equal, wait_for_readiness},
};
use crate::{consumers::find, lifecycle::PREFIX};

const START_APPLICATION: &str = "docker compose up --wait --no-deps web";
const DOCKER_RUN: &str = "docker run -d --name=registrator";

/// Starts etcd and the application, and occupies the port of Prometheus's node exporter.
fn plain_host(docker: Docker) -> (Stage, Shell, TcpListener) {
    let mut shell = Shell::new(&docker);
    shell.export("ETCD", &format!("etcd://{ETCD}/registrator"));
    shell.run(START_APPLICATION);
    (Stage::new(docker, &[]), shell, TcpListener::bind("0.0.0.0:9100").unwrap())
}

/// Returns the command of a code block that starts the registrator, on one line.
fn docker_run(block: &str) -> String {
    let joined = block.replace("\\\n", "");
    let line = joined.lines().find(|line| line.contains(DOCKER_RUN)).unwrap();
    Vec::from_iter(line.split_whitespace()).join(" ")
}

/// Returns the production command, changed for an etcd without TLS as the guide describes.
fn production_without_tls() -> String {
    let production = page("docs/guides/registrator.md").block(DOCKER_RUN);
    let lines = Vec::from_iter(production.lines().filter(|line| !line.contains("/users")));
    lines.join("\n").replace("etcds://", "etcd://")
}

/// Checks the command of a code block that starts the registrator.
fn check_docker_run(shell: &Shell, block: &str) {
    let mut command = docker_run(block);
    if !command.contains("-output") {
        command = command.replace(" -ip=", &format!(" {OUTPUTS} -ip="));
    }
    shell.run(&command);
    // The routes do not show this, because the keys of the previous command may still serve them.
    shell.wait_for_keys("registrator");
    assert_no_request_fails(&BOTH, || {
        shell.run(&format!("docker stop registrator; docker rm registrator; {command}"));
        shell.wait_for_takeover("registrator");
        shell.roll();
    });
    shell.run("docker rm -f registrator");
}

/// Checks a Compose file, of which `services` are recreated.
fn check_compose(shell: &Shell, file: &str, services: &str, routes: &[Route]) {
    let compose = format!("docker compose -f '{}'", tree::path(file).display());
    shell.run(&format!("{compose} up -d"));
    assert_no_request_fails(routes, || {
        shell.run(&format!("{compose} up -d --force-recreate {services}"));
        shell.wait_for_takeover(&shell.run(&format!("{compose} ps -q registrator")));
        shell.roll();
    });
}

/// Restarts a Compose project while etcd is down, as happens if etcd is part of the project.
fn check_restart(stage: &mut Stage, shell: &Shell, file: &str) {
    let compose = format!("docker compose -f '{}'", tree::path(file).display());
    let container = shell.run(&format!("{compose} ps -q registrator"));
    stage.etcd.kill();
    shell.run(&format!("{compose} restart"));
    shell.wait_for_log(&container, &["Connecting to backend (1/infinity)"]);
    stage.etcd.restart();
    shell.wait_for_keys(&container);
    until_ok(through_dns);
    assert_eq!(stage.docker.run(&format!("inspect -f {{{{.RestartCount}}}} {container}")), "0");
    let log = shell.run(&format!("docker logs {container} 2>&1"));
    assert!(!log.contains(crate::succession::WAITING), "{log}");
}

#[tag(soak, root, container_engine, clients)]
#[test]
fn the_guide_the_unit_and_the_compose_file_fail_no_request() {
    on_private_host(|docker| {
        let (mut stage, shell, _exporter) = plain_host(docker);
        let _consumers = consumers(&shell.dir, None);
        let preview = shell.run(&page("docs/guides/registrator.md").block("-dry-run"));
        assert!(preview.contains("/registrator/web/host1:"), "{preview}");

        check_docker_run(&shell, &production_without_tls());

        // The shell expands the unit's variables as systemd does.
        let unit = tree::read("deploy/registrator/registrator.service");
        let arguments = unit
            .lines()
            .find_map(|line| line.strip_prefix("ExecStart=quorate-registrator"))
            .unwrap();
        let start = || {
            let mut command = shell.command(&format!("exec '{}' {arguments}", registrator_binary()));
            let service = Process::start(&mut command, shell.dir.join("unit.log"));
            wait_for_readiness(true);
            service
        };
        let mut service = start();
        assert_no_request_fails(&BOTH, || {
            kill_process(Pid::from_child(&service.child), Signal::TERM).unwrap();
            assert!(service.child.wait().unwrap().success());
            service = start();
            shell.roll();
        });
        drop(service);

        check_compose(&shell, "deploy/registrator/compose.yaml", "", &BOTH);
        check_restart(&mut stage, &shell, "deploy/registrator/compose.yaml");
        wait_for_readiness(true);
        stage.docker.stop(Signal::TERM);
        let left = stage.read(PREFIX);
        stage.docker.start();
        assert_eq!(left.len(), 0, "Docker stopped the registrator together with the application");
        stage.converge();
    });
}

#[tag(soak, root, container_engine, clients)]
#[test]
fn the_socket_proxy_fails_no_request_and_survives_a_restart_of_docker() {
    on_private_host(|docker| {
        let (mut stage, shell, _exporter) = plain_host(docker);
        let _consumers = consumers(&shell.dir, None);
        let copy = format!("cp '{}' .", tree::path(file!()).with_file_name("haproxy.cfg").display());
        let entry_point = r#"["/program", "-W", "-f", "/haproxy.cfg"]"#;
        shell.import("tecnativa/docker-socket-proxy", Path::new("/usr/sbin/haproxy"), &copy, entry_point);
        check_compose(&shell, "deploy/registrator/compose.proxy.yaml", "", &BOTH);
        let log = shell.run("docker logs registrator-registrator-1 2>&1");
        assert!(log.contains("service on port 2375") && !log.contains("loopback"), "{log}");
        check_restart(&mut stage, &shell, "deploy/registrator/compose.proxy.yaml");

        stage.docker.set_live_restore(true);
        stage.docker.stop(Signal::TERM);
        wait_for_readiness(false);
        stage.docker.start();
        shell.run("docker compose kill web");
        stage.docker.run_web("new", "-p 80");
        stage.expect(PREFIX, &stage.desired());
        wait_for_readiness(true);
    });
}

#[tag(soak, root, container_engine, clients)]
#[test]
fn the_guide_lists_a_key_that_the_fork_left_behind() {
    on_private_host(|docker| {
        let (stage, shell, _exporter) = plain_host(docker);
        let key = "/registrator/web/4f66ad9a0b2e:gone:80";
        stage.put(key, &format!("{ADDRESS}:1"));
        shell.run(&docker_run(&page("docs/getting-started/registrator.md").block(DOCKER_RUN)));
        let list = page("docs/guides/registrator.md").block("unclaimed:");
        let listed = until_ok(|| output(&mut shell.command(&list)));
        assert!(listed.contains(key), "{listed}");
    });
}

#[tag(soak, root, container_engine, clients)]
#[test]
fn the_guide_retires_a_host_whose_keys_have_no_lease() {
    on_private_host(|docker| {
        let (stage, shell, _exporter) = plain_host(docker);
        let guide = tree::read("docs/guides/registrator.md");
        let run_from_guide = |command: &str| {
            assert!(guide.contains(&format!("`{command}`")), "the guide lacks {command:?}");
            shell.run(command);
        };
        let start = |flags: &str| {
            shell.run(&docker_run(&production_without_tls()).replace(" -ip=", &format!(" {flags} -ip=")));
            wait_for_readiness(true);
        };

        start("-ttl=0");
        run_from_guide("docker rm -f registrator");
        shell.run("docker compose kill web");
        stage.docker.run_web("other", "-p 80");
        assert_eq!(stage.read(PREFIX).len(), 1, "the key of the killed container stays");

        start("-ttl=0 -deregister-on-exit");
        run_from_guide("docker stop registrator && docker rm registrator");
        assert_eq!(stage.read(PREFIX).len(), 0);
        assert_eq!(stage.read("quorate/").len(), 0);
    });
}

#[tag(soak, root, container_engine, clients)]
#[test]
fn the_dns_example_fails_no_request() {
    on_private_host(|docker| {
        let (mut stage, mut shell, _exporter) = plain_host(docker);
        shell.export("ETCD", ETCD);
        shell.import("coredns/coredns:1.12.0", &find("coredns").unwrap(), "", r#"["/program"]"#);
        check_compose(&shell, "examples/registrator/compose.yaml", "registrator", &[through_dns]);
        check_restart(&mut stage, &shell, "examples/registrator/compose.yaml");
    });
}

/// Starts a cluster with TLS, and waits for the credentials of these users and of the consumers.
fn default_cluster(users: &str, names: &[&str]) -> Up {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    // The tests combine the user of one page with the commands of another.
    up.apply("auth: {mode: Disabled}", users);
    up.run();
    up.wait_ready(3);
    for name in names.iter().chain(&["coredns", "traefik"]) {
        let hosts = credentials(&up, name).join("hosts");
        until_ok(|| {
            equal(
                std::fs::read_to_string(&hosts)
                    .map_err(|error| error.to_string())?
                    .split(',')
                    .count(),
                3,
            )
        });
    }
    up
}

#[tag(soak, root, container_engine, clients)]
#[test]
fn the_commands_for_tls_fail_no_request() {
    on_private_host(|docker| {
        let (shell, discovery) = (Shell::new(&docker), Guide::read("service-discovery"));
        let up = default_cluster(&discovery.users(), &["registrator"]);
        let hosts = read(&credentials(&up, "registrator"), "hosts");
        let plain = format!("'{}' -ip={ADDRESS} etcd://{}/r", registrator_binary(), hosts.trim());
        let error = output(&mut shell.command(&plain)).unwrap_err();
        assert!(error.contains("the server expects TLS; use an etcds:// URI"), "{error}");

        shell.run(START_APPLICATION);
        let _consumers = consumers(&shell.dir, Some(&up));
        let production = page("docs/guides/registrator.md").settings(DOCKER_RUN, &up, "registrator");
        let (options, _uri) = production.split_once("etcds://").unwrap();
        let with_outputs = format!("{options}{}", discovery.settings("-format=skydns", &up, "registrator"));
        let [before, after] = [with_outputs, production].map(|command| {
            check_docker_run(&shell, &command);
            traffic::generated_keys(&shell.dir)
        });
        assert_eq!(before, after, "Traefik generates a key for each change");
    });
}

#[tag(soak, root, container_engine, clients)]
#[test]
fn each_of_two_sidecars_registers_only_its_own_project() {
    on_private_host(|docker| {
        let mut shell = Shell::new(&docker);
        let guide = page("docs/guides/registrator.md");
        let shop = format!("---\n{}", guide.block("metadata: {name: shop}"));
        let users = shop.replace("shop", "blog") + &shop + &Guide::read("service-discovery").users();
        let mut up = default_cluster(&users, &["shop", "blog"]);
        // On hosts, the agent publishes the files for a group.
        let published = shell.dir.join("users").display().to_string();
        shell.run(&format!(
            "cp -rL '{}/users' {published}; cd {published}; chgrp -R 4000 .; chmod -R g+rX .",
            up.dir().display()
        ));
        shell.export("CREDENTIALS", &published);
        shell.export("ETCD_HOSTS", read(&credentials(&up, "shop"), "hosts").trim());
        let consumers = consumers(&shell.dir, Some(&up));
        check_compose(&shell, "examples/registrator/sidecar/compose.yaml", "registrator", &BOTH);
        drop(consumers);

        up.kill();
        clients::start(&mut up, AUTHENTICATION, &users);
        shell.export("OPTIONS", "");
        docker.run_web("bystander", "-p 80");
        let in_new_shell = |project: &str, script: &str| {
            let dir = shell.dir.join(project);
            std::fs::create_dir_all(&dir).unwrap();
            std::fs::write(dir.join("compose.yaml"), tree::read("examples/registrator/sidecar/compose.yaml"))
                .unwrap();
            shell.run(&format!(
                "unset HOST_IP ETCD_HOSTS DOCKER_GID CREDENTIALS_GID; cd '{}'\n{script}",
                dir.display()
            ))
        };
        for project in ["blog", "shop"] {
            let start = guide.block("docker compose up --wait").replace("shop", project);
            in_new_shell(project, &start.replace("/var/lib/quorate-users", &published));
        }
        let etcdctl = |user: &str, arguments: &str| {
            output(&mut shell.command(&format!(
                "cd {published}/{user}; '{}' --cacert=ca.crt --cert=tls.crt --key=tls.key --endpoints=$ETCD_HOSTS {arguments}",
                up.binary.path.with_file_name("etcdctl").display()
            )))
        };
        assert!(
            etcdctl("shop", "put /services/blog/x y")
                .unwrap_err()
                .contains("permission denied")
        );
        let expect = |counts: [usize; 2]| {
            let running: BTreeMap<_, _> =
                docker.web_containers().into_iter().map(|web| (web.name, web.address)).collect();
            for (project, count) in ["shop", "blog"].into_iter().zip(counts) {
                let own = running.iter().filter(|(name, _)| name.starts_with(&format!("{project}-web-")));
                let keys =
                    Vec::from_iter(own.map(|(name, address)| {
                        format!("/services/{project}/web/host1:{name}:80\n{address}")
                    }));
                assert_eq!(keys.len(), count);
                until_ok(|| {
                    equal(etcdctl(project, &format!("get --prefix /services/{project}/"))?, keys.join("\n"))
                });
            }
        };
        expect([1, 1]);
        in_new_shell("shop", "docker compose restart");
        expect([1, 1]);
        in_new_shell("shop", "docker compose run -d --no-deps --service-ports --name=one-off web");
        in_new_shell("shop", "docker compose up -d --force-recreate registrator");
        shell.wait_for_takeover("shop-registrator-1");
        in_new_shell("shop", "docker compose up --wait --scale web=2");
        expect([2, 1]);
        in_new_shell("shop", "docker rm -f one-off; docker compose down");
        assert_eq!(etcdctl("shop", "get --prefix /services/shop/").unwrap(), "");
        expect([0, 1]);
    });
}
