//! Follows `docs/guides/from-v2.md` with four members, and undoes steps on the way.
//!
//! etcd and Docker are real. A v2 key stands in for gliderlabs/registrator.

use std::{env, fs, path::Path};

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::{binary, wait_until},
    hosts::{Hosts, assert_refused, succeeded},
    shell::link_binaries,
    tag,
    terminal::Terminal,
    tree,
};

use crate::RATE;

const UPGRADE: &str = "guides/from-v2#1-upgrade-etcd-to-35";
const REGISTER: &str = "guides/from-v2#2-start-the-new-registrator";
const COPY: &str = "guides/from-v2#3-move-the-clients-to-v3";
const REMOVE: &str = "guides/from-v2#4-remove-the-v2-data";
const ADOPT: &str = "guides/from-v2#5-adopt-the-cluster";
const ALL: [usize; 4] = [1, 2, 3, 4];

/// Starts a host's own engine as `scripts/testbed/run-on-private-host` prepares it, with the registrator's image and one service.
const START_DOCKER: &str = r#"
for directory in /etc/docker /var/lib/docker /var/lib/containerd; do
  mkdir -p $directory; mount -t tmpfs tmpfs $directory
done
mkdir /run/sys; mount -t sysfs sysfs /run/sys
mount --rbind /sys/fs/cgroup /run/sys/fs/cgroup; mount --move /run/sys /sys
PATH=$PATH:/usr/sbin setsid -f dockerd >/var/log/docker.log 2>&1
for _ in $(seq 90); do docker ps && break; sleep 1; done
cd /srv; cp /bin/busybox .
ldd busybox registrator | grep -o '/[^ ]*\.so[^ ]*' | sort -u | xargs -r cp -L --parents -t .
image=quorate-registrator:0.1.0
tar -c . | docker import -c 'ENTRYPOINT ["/registrator"]' - $image
docker run -d --name=web -p 8080:80 -e SERVICE_NAME=shop --entrypoint=/busybox $image httpd -f
"#;

const WRITE_V2: &str = r#"
put() { curl -fsS -X PUT "$ETCDCTL_ENDPOINTS/v2/keys/$1" --data-urlencode "value=$2"; }
put config/a%20b "$(printf '%s\n' "-it's" '$HOME é')"
put config/empty ''
put top 1
put 'lock?ttl=3600' 1
put _hidden 1
put registrator/shop/host1:gone:80 stale
"#;

/// Prints the v2 keys that have no TTL.
const READ_V2: &str = r#"curl -fsS "$ETCDCTL_ENDPOINTS/v2/keys/?recursive=true&quorum=true" |
    jq -c '[.. | select(.value? and .ttl == null) | [.key, .value]] | sort'"#;

/// Prints the registrations with their revisions, which change if a key was missing at any time.
const READ_REGISTRY: &str = "etcdctl get --prefix /registrator/ -w json | jq -c .kvs";

/// Starts a member with static flags, after stopping its previous process.
fn start(hosts: &Hosts, n: usize, etcd: &Path, flag: &str) {
    let peers = ALL.map(|n| format!("m{n}=http://{}:2380", hosts.address(n))).join(",");
    let (etcd, address) = (etcd.display(), hosts.address(n));
    let script = format!(
        "if pid=$(cat /run/etcd.pid); then kill $pid; while [ -e /proc/$pid ]; do sleep 0.1; done; fi
         setsid {etcd} --name m{n} --data-dir /var/lib/etcd --initial-cluster {peers} {flag} \
         --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://{address}:2380 \
         --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://{address}:2379 >/var/log/etcd.log 2>&1 &
         echo $! >/run/etcd.pid"
    );
    hosts.sh(n, &script);
}

/// Restarts members one at a time, and waits after each until the command `check` succeeds.
fn restart(hosts: &Hosts, terminal: &Terminal, members: &[usize], etcd: &Path, flag: &str, check: &str) {
    for n in members {
        start(hosts, *n, etcd, flag);
        wait_for(terminal, check);
    }
}

fn wait_for(terminal: &Terminal, command: &str) {
    terminal.sh(&format!("until {}; do sleep 0.5; done", command.trim()));
}

/// Upgrades from 3.3 to 3.5. It first forgets `--enable-v2`, and undoes one member in each round.
fn upgrade(hosts: &Hosts, terminal: &Terminal) {
    let v3_3 = tree::tool("etcd-3.3");
    let v3_4 = tree::tool("etcd-3.4");
    let v3_5 = binary(Minor::V3_5).path;
    let check = terminal.code(UPGRADE, "endpoint health");
    terminal.step(UPGRADE, "snapshot save");

    restart(hosts, terminal, &[2], &v3_4, "", "etcdctl endpoint health --cluster");
    let output = terminal.sh(&format!("{} || true", check.trim()));
    assert!(output.contains("error: 404") && !output.contains("every member serves"), "{output}");

    for (previous, next, version) in [(&v3_3, &v3_4, "3.4.0"), (&v3_4, &v3_5, "3.5.0")] {
        restart(hosts, terminal, &[2, 1, 3], next, "--enable-v2", &check);
        restart(hosts, terminal, &[3], previous, "--enable-v2", &check);
        restart(hosts, terminal, &[3, 4], next, "--enable-v2", &check);

        let expected = format!(r#""etcdcluster":"{version}""#);
        wait_until(&expected, || terminal.step(UPGRADE, "/version").contains(&expected));
    }
}

#[tag(soak, container_engine)]
#[test]
fn etcd_3_3_with_v2_keys_becomes_an_adopted_cluster_on_3_6() {
    let new = binary(Minor::V3_5);
    let (hosts, terminal) = (Hosts::prepare(4), Terminal::open(&[]));
    let (etcd_dir, programs) = (new.path.parent().unwrap().display(), terminal.path("programs"));
    terminal.export("PATH", &format!("{etcd_dir}:{}:{}", programs.display(), env::var("PATH").unwrap()));
    terminal.export("QUORATE_DIR", hosts.dir().to_str().unwrap());
    terminal.export("ETCDCTL_ENDPOINTS", &format!("http://{}:2379", hosts.address(1)));
    // The guide's network is 10.9.17.
    terminal.set("17", hosts.address(1).split('.').nth(2).unwrap());
    let docker =
        |script: &str| hosts.sh(1, &format!("unset DOCKER_HOST DOCKER_CONTEXT DOCKER_TLS_VERIFY\n{script}"));

    let registrator = Path::new(env!("CARGO_BIN_EXE_quorate-registrator"));
    hosts.upload(1, &link_binaries(hosts.temp_dir.path(), &[("registrator", registrator)]));
    docker(START_DOCKER);
    for n in ALL {
        start(&hosts, n, &tree::tool("etcd-3.3"), "");
    }
    let is_healthy = terminal.code(REMOVE, "endpoint health");
    wait_for(&terminal, &is_healthy);
    terminal.sh(WRITE_V2);
    let v2_keys = terminal.sh(READ_V2);
    hosts.begin_load(RATE);

    upgrade(&hosts, &terminal);

    let service = format!("/registrator/shop/host1:web:80\n{}:8080\n", hosts.address(1));
    for (command, expected) in [
        (terminal.code(REGISTER, "docker run"), service.as_str()),
        (terminal.code(REGISTER, "docker stop"), ""),
        ("docker start quorate-registrator".to_owned(), service.as_str()),
    ] {
        docker(&command);
        wait_until(&command, || terminal.step(REGISTER, "etcdctl get") == expected);
    }
    let registry = terminal.sh(READ_REGISTRY);

    terminal.run(COPY);
    assert_eq!(terminal.sh(READ_V2), v2_keys, "clients can still switch back");

    let manifest = terminal.path("cluster.yaml").display().to_string();
    let write_manifest = |version: String| {
        fs::write(&manifest, terminal.code(ADOPT, "kind: EtcdHosts").replace("3.5.37", &version)).unwrap();
    };
    write_manifest(new.version.to_string());
    assert_refused(&hosts.apply(&manifest, &["--dry-run"]), 3, "serves the v2 API");

    terminal.step(REMOVE, "etcdctl rm");
    assert_eq!(terminal.sh(READ_V2), "[]\n");
    terminal.step(REMOVE, "etcdctl set");
    assert_eq!(terminal.sh(READ_V2), v2_keys);
    terminal.step(REMOVE, "etcdctl rm");
    for flag in [terminal.code(REMOVE, "--snapshot-count").as_str(), ""] {
        restart(&hosts, &terminal, &ALL, &new.path, flag, &is_healthy);
    }

    terminal.run(ADOPT);
    assert!(hosts.wait_healthy().iter().all(|name| name.starts_with("demo-")));
    for n in 1..=3 {
        assert_eq!(hosts.member_on(n).client_url, format!("http://{}:2379", hosts.address(n)));
    }

    write_manifest(hosts.binary.version.to_string());
    succeeded(hosts.apply(&manifest, &[]));
    hosts.wait("the cluster runs 3.6", |status| {
        status.is("Ready") && status.version == Some(hosts.binary.version.to_string())
    });
    hosts.finish_load("from etcd 3.3 to 3.6");
    assert_eq!(terminal.sh(READ_REGISTRY), registry);
    let expected = format!("/config/a b\n-it's\n$HOME é\n/config/empty\n\n{service}/top\n1\n");
    // The two ranges leave out /quorate/.
    assert_eq!(terminal.sh("etcdctl get / /q; etcdctl get /r /z"), expected);
    docker("docker rm -f web quorate-registrator");
}
