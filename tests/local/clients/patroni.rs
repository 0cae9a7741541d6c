//! The real Patroni, with a PostgreSQL primary and a replica.

use std::{
    fs,
    io::Write,
    os::unix::{
        fs::{chown, symlink},
        process::CommandExt,
    },
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::mpsc::{self, RecvTimeoutError},
    thread::{self, JoinHandle},
    time::Duration,
};

use quorate_plan::version::Minor;
use quorate_test::{
    clients::{AUTHENTICATION, CHANGE_TIMEOUT, Process, Rotation, SERVER_ONLY, credentials, read, start},
    etcd::binary,
    guide::Guide,
    ports::free_port,
    tag, tree,
    up::Up,
};
use quorate_util::yaml;
use rustix::process::{Pid, Signal, getegid, geteuid, kill_process};
use serde_json::{Value, json};

use super::{
    gateway::{Gateway, curl, encode},
    poll,
};

const TICK: Duration = Duration::from_millis(100);

/// Returns the user and group that run Patroni. PostgreSQL does not run as root, so root uses `nobody`.
fn account() -> (u32, u32) {
    if geteuid().is_root() {
        (65_534, 65_534)
    } else {
        (geteuid().as_raw(), getegid().as_raw())
    }
}

/// Returns the directory of PostgreSQL's binaries, as Debian and Ubuntu install them.
fn postgresql() -> PathBuf {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let installed = versions
        .map(|version| version.path().join("bin"))
        .filter(|bin| bin.join("postgres").exists());
    installed.max().expect("this test needs the package postgresql")
}

/// A thread that calls a function at every tick, until it is stopped or dropped.
struct Repeating<T> {
    running: mpsc::Sender<()>,
    thread: JoinHandle<T>,
}

impl<T: Send + 'static> Repeating<T> {
    fn start(mut state: T, step: impl Fn(&mut T) + Send + 'static) -> Self {
        let (running, stopped) = mpsc::channel();
        step(&mut state);
        let thread = thread::spawn(move || {
            while stopped.recv_timeout(TICK) == Err(RecvTimeoutError::Timeout) {
                step(&mut state);
            }
            state
        });
        Self { running, thread }
    }

    fn stop(self) -> T {
        drop(self.running);
        self.thread.join().unwrap()
    }
}

/// Keeps `link` pointing to a current copy of the certificate files, as the agent on a host and the kubelet
/// do. In local mode, only the account that runs `quorate up` can read the originals.
fn publish(from: PathBuf, link: PathBuf) -> Repeating<Vec<(&'static str, String)>> {
    Repeating::start(Vec::new(), move |published| {
        let file = |name| Some((name, fs::read_to_string(from.join(name)).ok()?));
        let files: Vec<_> = ["ca.crt", "tls.crt", "tls.key"].into_iter().filter_map(file).collect();
        if files != *published {
            let copy = tempfile::tempdir_in(link.parent().unwrap()).unwrap().keep();
            files.iter().for_each(|(name, text)| fs::write(copy.join(name), text).unwrap());
            chown(&copy, Some(account().0), None).unwrap();
            symlink(&copy, link.with_extension("new")).unwrap();
            fs::rename(link.with_extension("new"), &link).unwrap();
            *published = files;
        }
    })
}

/// A Patroni process and its PostgreSQL server.
struct Node {
    process: Process,
    port: u16,
    api: String,
}

impl Node {
    /// Starts a node with the guide's settings. `ttl`, `retry_timeout` and `failsafe_mode` keep their defaults.
    fn start(dir: &Path, name: &str, mut config: Value) -> Self {
        let (port, api) = (free_port(), format!("127.0.0.1:{}", free_port()));
        let address = format!("127.0.0.1:{port}");
        config["name"] = json!(name);
        config["restapi"] = json!({ "listen": api, "connect_address": api });
        config["watchdog"] = json!({ "mode": "off" });
        // With the default of ten seconds, Patroni would sleep through most restarts of a member.
        config["bootstrap"] = json!({ "dcs": { "loop_wait": 2 }, "initdb": ["no-sync", "no-locale"] });
        config["postgresql"] = json!({
            "listen": address, "connect_address": address,
            "bin_dir": postgresql(), "data_dir": dir.join(name), "pgpass": dir.join(format!("{name}.pgpass")),
            "authentication": { "superuser": { "username": "postgres" }, "replication": { "username": "replicator" } },
            "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
            "parameters": { "unix_socket_directories": dir, "shared_buffers": "8MB" },
            "basebackup": { "checkpoint": "fast" },
        });
        let file = dir.join(format!("{name}.yaml"));
        fs::write(&file, config.to_string()).unwrap();
        let mut command = Command::new(dir.join("tool/bin/patroni"));
        command.arg(file).current_dir(dir).uid(account().0).gid(account().1);
        command
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap())
            .env("HOME", dir);
        Self { process: Process::start(&mut command, dir.join(format!("{name}.log"))), port, api }
    }

    fn psql(&self) -> Command {
        let mut command = Command::new(postgresql().join("psql"));
        command.args(["--no-psqlrc", "--quiet", "--tuples-only", "--no-align", "--set=ON_ERROR_STOP=1"]);
        command.arg(format!("host=127.0.0.1 port={} user=postgres dbname=postgres", self.port));
        command
    }

    fn query(&self, sql: &str) -> Result<String, String> {
        tree::output_text(&self.psql().args(["--command", sql]).output().unwrap())
            .map(|text| text.trim().to_owned())
    }

    fn wait_for(&self, sql: &str, expected: &str) {
        poll(&format!("{sql} returns {expected}"), || self.query(sql).as_deref() == Ok(expected));
    }

    /// Repeats a request to Patroni's REST API until it succeeds.
    fn call(&self, method: &str, path: &str, body: &Value) {
        poll(&format!("{method} {path}"), || {
            let mut command = curl();
            command.args(["--fail", "--request", method, "--data-binary", &body.to_string()]);
            command
                .arg(format!("http://{}{path}", self.api))
                .output()
                .unwrap()
                .status
                .success()
        });
    }
}

impl Drop for Node {
    /// PostgreSQL outlives a Patroni that is killed, so Patroni gets time to stop it.
    fn drop(&mut self) {
        let _ = kill_process(Pid::from_child(&self.process.child), Signal::TERM);
        for _ in 0..600 {
            if !matches!(self.process.child.try_wait(), Ok(None)) {
                break;
            }
            thread::sleep(TICK);
        }
    }
}

/// Returns the key with the leader lock, and a client that is logged in.
fn leader_lock(up: &Up) -> (Value, Gateway) {
    let mut gateway = Gateway::new(up, "patroni");
    gateway.log_in();
    let mut found = gateway.succeed("/v3/kv/range", &json!({ "key": encode("/service/main/leader") }));
    (found["kvs"][0].take(), gateway)
}

const TIMELINE: &str = "select substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)";

fn keeps_its_primary(fields: &str) {
    let guide = Guide::read("patroni");
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    up.others.push(binary(Minor::V3_7));
    start(&mut up, fields, &guide.users());

    // The account may not be able to read the cache of tools.
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    let tool = tree::tool("patroni");
    assert!(
        Command::new("cp")
            .arg("-r")
            .arg(tool.ancestors().nth(2).unwrap())
            .arg(dir.join("tool"))
            .status()
            .unwrap()
            .success()
    );
    assert!(
        Command::new("chown")
            .arg("-R")
            .arg(account().0.to_string())
            .arg(dir)
            .status()
            .unwrap()
            .success()
    );
    let (files, copy) = (credentials(&up, "patroni"), dir.join("credentials"));
    let settings = guide
        .settings("etcd3:", &up, "patroni")
        .replace(files.to_str().unwrap(), copy.to_str().unwrap());
    let mut config: Value = yaml::from_str(&settings).unwrap();
    config["etcd3"]["password"] = json!(read(&files, "password"));
    if fields == SERVER_ONLY {
        config["etcd3"]
            .as_object_mut()
            .unwrap()
            .retain(|name, _| name != "cert" && name != "key");
    }
    let publisher = publish(files, copy);

    let primary = Node::start(dir, "one", config.clone());
    primary.call("GET", "/primary", &Value::Null);
    let replica = Node::start(dir, "two", config);
    primary.query("create table writes (n int)").unwrap();
    replica.wait_for("select count(*) from writes", "0");
    let (lock, _) = leader_lock(&up);
    assert_eq!(lock["value"], encode("one"));

    // A demotion restarts PostgreSQL as read-only, which would end this session with an error.
    let session = primary.psql().stdin(Stdio::piped()).spawn().unwrap();
    let writer = Repeating::start((session, 0), |(session, count)| {
        *count += 1;
        let _ = writeln!(session.stdin.as_ref().unwrap(), "insert into writes values ({count});");
    });

    let mut megabytes = 4;
    let mut check = |up: &Up, description: &str| {
        // One node writes a setting to etcd, and both nodes receive it.
        megabytes += 1;
        let size = format!("{megabytes}MB");
        primary.call("PATCH", "/config", &json!({ "postgresql": { "parameters": { "work_mem": size } } }));
        [&primary, &replica]
            .iter()
            .for_each(|node| node.wait_for("show work_mem", &size));
        // The same revisions and the same lease show that the lock was never released.
        let (now, gateway) = leader_lock(up);
        assert_eq!(now, lock, "after {description}");
        // Every etcd election extends all leases, which could hide that Patroni no longer renews its own.
        let mut remaining = i64::MAX;
        poll(&format!("a renewal of the lease after {description}"), || {
            let lease = gateway.succeed("/v3/lease/timetolive", &json!({ "ID": lock["lease"] }));
            let before = std::mem::replace(&mut remaining, lease["TTL"].as_str().unwrap().parse().unwrap());
            remaining > before
        });
        assert_eq!(primary.query(TIMELINE).unwrap(), "00000001", "after {description}");
        assert_eq!(replica.query("select pg_is_in_recovery()").unwrap(), "t", "after {description}");
        assert!(!primary.process.log().to_lowercase().contains("demot"), "after {description}");
    };
    for operation in [["restart", "--all"], ["scale", "5"], ["scale", "3"]] {
        up.succeed(&[operation[0], operation[1], "--wait"]);
        check(&up, &operation.join(" "));
    }
    Rotation::request(&up, "patroni").wait(&up);
    check(&up, "the CA rotation");
    up.binary = binary(Minor::V3_7);
    up.apply(fields, &guide.users());
    up.wait("the upgrade", CHANGE_TIMEOUT, |status| {
        status.version == Some(up.binary.version.to_string())
            && status.is("SpecApplied")
            && status.is("Ready")
    });
    check(&up, "the upgrade");

    let (mut session, count) = writer.stop();
    assert!(session.wait().unwrap().success(), "a write failed");
    replica.wait_for("select count(*) from writes", &count.to_string());

    // The lock can still change hands, and the checks above would have noticed that.
    primary.call("POST", "/switchover", &json!({ "leader": "one", "candidate": "two" }));
    replica.wait_for(TIMELINE, "00000002");
    assert_eq!(leader_lock(&up).0["value"], encode("two"));
    assert!(primary.process.log().to_lowercase().contains("demot"));
    publisher.stop();
}

#[tag(soak)]
#[test]
fn patroni_keeps_its_primary_with_a_certificate_and_a_password() {
    keeps_its_primary(AUTHENTICATION);
}

#[tag(soak)]
#[test]
fn patroni_keeps_its_primary_with_server_only_tls() {
    keeps_its_primary(SERVER_ONLY);
}
