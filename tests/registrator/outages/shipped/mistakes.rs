//! The tutorial's command works, and each single mistake in it gets one message with its remedy.

use std::{fs, path::Path};

use jiff::Timestamp;
use quorate_pki::{Ca, Request};
use quorate_test::{SECONDS, tag};

use super::{
    docker_run,
    shell::{Shell, page},
};
use crate::outages::{
    docker::{ADDRESS, Docker, on_private_host, until_ok},
    stage::{ETCD, Stage, equal},
};

const MOUNT: &str = "-v /var/run:/var/run:ro";
const IP: &str = "-ip=10.9.17.201";
const URI: &str = "etcd://10.9.17.201:2379/registrator";
const URI_FORM: &str = "etcd://HOST:2379/PREFIX";

const CA: &str = "-e ETCD_CA_CERT_FILE=/tls/ca.crt";
const KEY_PAIR: &str = "-e ETCD_CERT_FILE=/tls/tls.crt -e ETCD_KEY_FILE=/tls/tls.key";

/// A part of the command, its replacement, and a part of the remedy.
type Mistake = (&'static str, &'static str, &'static str);

const USAGE_ERRORS: &[Mistake] = &[
    (URI, "", "End the command with etcd's address"),
    (IP, "-ip", "write -ip=ADDRESS"),
    (IP, "ip=10.9.17.201", "write each option as -name=value"),
    (IP, "-ip= 10.9.17.201", "write each option as -name=value"),
    (IP, "-addr=10.9.17.201", "--help lists the options"),
    (IP, "--net=host", "go before the image name"),
    ("/registrator", "/registrator -health", "Options should come before"),
    (":2379", ":2379, 10.9.17.202:2379", "without spaces"),
];

const INVALID_VALUES: &[Mistake] = &[
    (IP, "-ip=10.9.17", "as in -ip="),
    (IP, "-ip=10.9.17.201:80", "as in -ip="),
    ("etcd://", "", URI_FORM),
    ("etcd://", "etcd:/", URI_FORM),
    ("etcd://", "http://", URI_FORM),
    ("etcd://", "https://", "etcds:// for TLS"),
    ("etcd://", "consul://", "use etcd://"),
];

const FAILED_CONNECTIONS: &[Mistake] = &[
    (MOUNT, "", MOUNT),
    (MOUNT, "-v /var/run:/host/run:ro", MOUNT),
    (MOUNT, "-v /run/typo:/var/run:ro", MOUNT),
    (MOUNT, "-v /run/typo.sock:/tmp/docker.sock", "check the host's path in -v"),
    (" -d ", " -d -e DOCKER_HOST=unix:///host/run/docker.sock ", "-v mounts its socket at this path"),
    (" -d ", " -d --user=65532:65532 ", "--group-add"),
    ("etcd://", "etcds://", "if etcd has no TLS, use an etcd:// URI"),
    (ETCD, "", "--listen-client-urls"),
    (ETCD, ":2379", URI_FORM),
    (ETCD, "10.9.17.202:2379", "check the address in the URI"),
    (URI, "etcd://registrator", "check the host in the URI"),
    (":2379/", ":2379", URI_FORM),
    (":2379", ":4001", "--listen-client-urls"),
    (":2379", ":2380", "etcd's client port"),
    (":2379", ":8080", "etcd's client port"),
    (":2379", ":2479", "use an etcds:// URI"),
];

/// Mistakes in the same command for an etcd with TLS.
const FAILED_TLS_CONNECTIONS: &[Mistake] = &[
    (CA, "", "set ETCD_CA_CERT_FILE"),
    (CA, "-e ETCD_CA_CERT_FILE=/run/other/ca.crt", "mount the files with -v"),
    (KEY_PAIR, "", "set ETCD_CERT_FILE and ETCD_KEY_FILE"),
    (
        KEY_PAIR,
        "-e ETCD_CERT_FILE=/var/run/other/tls.crt -e ETCD_KEY_FILE=/var/run/other/tls.key",
        "set ETCD_CERT_FILE and ETCD_KEY_FILE",
    ),
    ("/run/tls:", "/run/other:", "set ETCD_CA_CERT_FILE"),
    ("//10.9.17.201", "//127.0.0.1", "an address that etcd's certificate lists"),
];

/// The registrator runs with these, because each can be intended.
const SUSPICIOUS_SETTINGS: &[Mistake] = &[
    ("--net=host", "", "run with --net=host"),
    (IP, "", "set -ip if clients use another one"),
    (IP, "-ip=", "set -ip if clients use another one"),
    (IP, "-ip=10.9.17.202", "as with NAT; set -ip"),
    (IP, "-ip=127.0.0.1", "other hosts cannot reach; set -ip"),
    (IP, "-ip=HOST_IP", "does not resolve on this host; set -ip"),
    ("/registrator", "", "append one"),
];

/// Writes a new CA, and a certificate for both etcd and its client.
fn write_certificates(dir: &Path) {
    let authority = Ca::generate("ca", Timestamp::now(), SECONDS(86_400)).unwrap();
    let request = Request { common_name: "test".into(), names: vec![ADDRESS.into()] };
    let issued = authority.issue(&request, Timestamp::now(), SECONDS(3600)).unwrap();

    fs::create_dir(dir).unwrap();
    fs::write(dir.join("ca.crt"), authority.certificate()).unwrap();
    fs::write(dir.join("tls.crt"), issued.certificate).unwrap();
    fs::write(dir.join("tls.key"), issued.key.reveal()).unwrap();
}

/// Starts a web container, and an etcd that also serves TLS on port 2479.
fn start_host(docker: Docker) -> (Stage, Shell) {
    let shell = Shell::new(&docker);
    shell.run(
        "echo nameserver $HOST_IP >/run/resolv.conf; mount --bind /run/resolv.conf /etc/resolv.conf
         ip route add default dev lan",
    );
    write_certificates(Path::new("/run/tls"));
    write_certificates(Path::new("/run/other"));
    docker.run_web("web", "-p 8080:80");

    let mut stage = Stage::new(docker, &[]);
    let clients =
        format!("--listen-client-urls={},http://{ETCD},https://0.0.0.0:2479", stage.etcd.client_url);
    let flags = [
        clients.as_str(),
        "--listen-peer-urls=http://0.0.0.0:2380",
        "--cert-file=/run/tls/tls.crt",
        "--key-file=/run/tls/tls.key",
        "--trusted-ca-file=/run/tls/ca.crt",
        "--client-cert-auth",
    ];
    stage.etcd.kill();
    stage.etcd.start("new", &[stage.etcd.peer()], &flags);
    stage.etcd.wait_ready();
    (stage, shell)
}

fn short_command() -> String {
    docker_run(&page("docs/getting-started/registrator.md").block(super::DOCKER_RUN))
}

fn with_tls(command: &str) -> String {
    let command = edit(command, MOUNT, &format!("{MOUNT} -v /run/tls:/tls:ro {CA} {KEY_PAIR}"));
    edit(&command, URI, "etcds://10.9.17.201:2479/registrator")
}

fn edit(command: &str, part: &str, replacement: &str) -> String {
    assert_eq!(command.matches(part).count(), 1, "{part:?} in {command}");
    command.replace(part, replacement)
}

fn log(shell: &Shell, container: &str) -> String {
    shell.run(&format!("docker logs {container} 2>&1"))
}

fn is_complaint(line: &str) -> bool {
    // A busy machine causes these warnings.
    let is_timeout = line.contains("no response within") || line.contains("still waiting");
    (line.contains("WARN") && !is_timeout) || line.contains("ERROR")
}

/// Returns whether a log has the remedy once, and no other warning or error.
fn has_only(log: &str, remedy: &str) -> bool {
    log.matches(remedy).count() == 1 && !log.lines().any(|line| is_complaint(line) && !line.contains(remedy))
}

#[tag(soak, root, container_engine, clients)]
#[test]
fn a_fatal_mistake_gets_one_message_with_its_remedy() {
    on_private_host(|docker| {
        let (_stage, shell) = start_host(docker);
        let plain = edit(&short_command(), "--name=registrator", "");
        let tls = with_tls(&plain);
        let bridged = edit(&plain, "--net=host", "");
        let in_bridge: &[Mistake] =
            &[(ETCD, "127.0.0.1:2379", "run with --net=host"), (IP, "", "set the host's address with -ip")];

        let mut started = Vec::new();
        for (command, mistakes, code) in [
            (&plain, FAILED_CONNECTIONS, 1),
            (&tls, FAILED_TLS_CONNECTIONS, 1),
            (&bridged, in_bridge, 1),
            (&plain, INVALID_VALUES, 1),
            (&plain, USAGE_ERRORS, 2),
        ] {
            for (part, replacement, remedy) in mistakes {
                let command = edit(command, part, replacement);
                started.push((shell.run(&command), command, code, remedy));
            }
        }

        let mut wrong = Vec::new();
        for (container, command, code, remedy) in started {
            let inspect =
                format!("docker inspect -f '{{{{.State.Status}}}} {{{{.State.ExitCode}}}}' {container}");
            until_ok(|| {
                equal(shell.run(&inspect), format!("exited {code}"))
                    .map_err(|error| format!("{command}: {error}\n{}", log(&shell, &container)))
            });

            let log = log(&shell, &container);
            let lines = Vec::from_iter(log.lines().filter(|line| !line.contains("INFO")));
            let message = lines.join("\n");
            eprintln!("$ {command}\n{message}\n");
            if !has_only(&message, remedy) || lines.len() > 6 {
                wrong.push((command, remedy));
            }
        }
        assert!(wrong.is_empty(), "{wrong:#?}");
    });
}

#[tag(soak, root, container_engine, clients)]
#[test]
fn the_short_command_is_quiet_unless_a_setting_is_suspicious() {
    on_private_host(|docker| {
        let (stage, shell) = start_host(docker);
        let command = short_command();

        for command in
            [command.clone(), with_tls(&command), edit(&command, ":2379", ""), edit(&command, ":ro", "")]
        {
            shell.run(&command);
            shell.wait_for_keys("registrator");
            stage.converge();

            let log = log(&shell, "registrator");
            assert!(!log.lines().any(is_complaint), "{command}\n{log}");
            shell.run("docker stop registrator; docker rm registrator");
        }

        for (part, replacement, remedy) in SUSPICIOUS_SETTINGS {
            shell.run(&edit(&command, part, replacement));
            shell.wait_for_keys("registrator");

            let log = log(&shell, "registrator");
            assert!(has_only(&log, remedy), "{part:?} as {replacement:?}:\n{log}");
            shell.run("docker stop registrator; docker rm registrator");
        }
    });
}

#[tag(soak, root, container_engine, clients)]
#[test]
fn the_short_command_survives_a_restart_together_with_etcd() {
    on_private_host(|docker| {
        let (mut stage, shell) = start_host(docker);
        shell.run(&short_command());
        stage.converge();

        stage.etcd.kill();
        shell.run("docker restart registrator");
        shell.wait_for_log("registrator", &["waiting up to"]);
        stage.etcd.restart();

        stage.docker.run_web("late", "-p 80");
        stage.converge();
    });
}
