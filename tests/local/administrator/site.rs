//! A cluster directory with its manifest, its processes and its commands: production, or the copy of a drill.

use std::{
    env, fmt, fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use etcd_client::{Client, Error, GetOptions};
use quorate_plan::{status::ClusterStatus, version::Minor};
use quorate_test::{
    HANG_TIMEOUT, SECONDS,
    etcd::{binary, wait_until},
    up::Up,
};
use quorate_util::files;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::{
    actions::Tls,
    clients::{Caller, Published},
    failure::{Checked, Kind},
    model::Data,
};

pub const VERSIONS: [Minor; 3] = [Minor::V3_5, Minor::V3_6, Minor::V3_7];
/// The prefix of all keys.
pub const PREFIX: &str = "/app/";

#[derive(Clone, Default, PartialEq)]
pub struct Manifest {
    /// An index into [`VERSIONS`].
    pub version: usize,
    pub tls: Tls,
    pub auth: bool,
    pub store: Option<PathBuf>,
    pub change_log: bool,
    pub recipient: Option<String>,
    pub second_user: bool,
    pub password_file: Option<PathBuf>,
    pub asleep: bool,
    pub bootstrap: Option<Value>,
}

impl Manifest {
    pub fn users(&self) -> &'static [&'static str] {
        if self.second_user { &["app", "second"] } else { &["app"] }
    }

    pub fn admin_logs_in(&self) -> bool {
        self.auth && self.tls != Tls::Mutual
    }

    fn text(&self) -> String {
        let mode = json!({"mode": if self.tls == Tls::Off { "Disabled" } else { "Managed" }});
        let mut spec = json!({
            "size": 3, "version": binary(VERSIONS[self.version]).version, "asleep": self.asleep,
            "tls": {"peer": mode, "client": mode}, "auth": {"mode": if self.auth { "Enabled" } else { "Disabled" }},
        });
        if self.tls == Tls::ServerOnly {
            spec["tls"]["client"]["serverOnly"] = true.into();
        }
        if let Some(store) = &self.store {
            spec["backup"] =
                json!({"store": {"url": store}, "schedule": "0 0 29 2 *", "continuous": self.change_log});
            if let Some(recipient) = &self.recipient {
                spec["backup"]["compression"] = "zstd".into();
                spec["backup"]["encryption"] = json!({"recipients": [recipient], "includeCredentials": true});
            }
        }
        if let Some(from) = &self.bootstrap {
            spec["bootstrap"] = json!({ "from": from });
        }

        let document = |kind: &str, name: &str, spec: Value| {
            format!(
                "apiVersion: quorate.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {spec}\n"
            )
        };
        let mut documents = vec![document("EtcdCluster", "demo", spec)];
        for &user in self.users() {
            let mut spec = json!({"cluster": "demo", "access": [{"prefix": PREFIX, "may": "ReadWrite"}]});
            if user == "app"
                && let Some(file) = &self.password_file
            {
                spec["password"] = json!({ "file": file });
            }
            documents.push(document("EtcdUser", user, spec));
        }

        documents.join("---\n")
    }
}

/// The result of a command.
pub struct Outcome {
    pub code: Option<i32>,
    pub stdout: String,
    pub transcript: String,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "exit code {:?} of {}{}", self.code, self.transcript, self.stdout)
    }
}

pub struct Site {
    pub up: Up,
    pub manifest: Manifest,
    /// The status when the cluster was last ready.
    pub ready: ClusterStatus,
    admin: Caller,
}

impl Site {
    pub fn new(manifest: Manifest) -> Self {
        let mut up = Up::prepare(&binary(VERSIONS[0]), 3);
        up.others = VERSIONS[1..].iter().copied().map(binary).collect();

        let site = Self { up, manifest, ready: ClusterStatus::default(), admin: Caller::default() };
        site.write_manifest();
        site
    }

    pub fn write_manifest(&self) {
        files::write(&self.up.dir().join("cluster.yaml"), &self.manifest.text()).unwrap();
    }

    /// Runs a command, and kills it after this many seconds.
    pub fn run_for(&self, seconds: f64, arguments: &[&str]) -> Outcome {
        let mut command = Command::new("timeout");
        command
            .args(["--foreground", "--signal=KILL", &seconds.to_string()])
            .arg(&self.up.quorate)
            .args(arguments);
        command.env("QUORATE_ETCD", env::join_paths(VERSIONS.map(|minor| binary(minor).path)).unwrap());
        let output = command.env("QUORATE_DIR", self.up.dir()).stdin(Stdio::null()).output().unwrap();

        Outcome {
            code: output.status.code(),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            transcript: format!(
                "quorate {}\n{}",
                arguments.join(" "),
                String::from_utf8_lossy(&output.stderr)
            ),
        }
    }

    pub fn run(&self, arguments: &[&str]) -> Outcome {
        self.run_for(300.0, arguments)
    }

    pub fn succeed(&self, arguments: &[&str]) -> Checked<String> {
        let outcome = self.run(arguments);
        if outcome.code == Some(0) {
            Ok(outcome.stdout)
        } else {
            Kind::Command.fail(outcome)
        }
    }

    pub fn status(&self) -> ClusterStatus {
        serde_json::from_str(&self.run(&["status", "-o", "json"]).stdout).unwrap_or_default()
    }

    /// Starts `quorate up`, and waits until it has written a status, which counts as exit code 0, or has exited.
    pub fn try_start(&mut self) -> Checked<Outcome> {
        let file = self.up.dir().join("status.yaml");
        let written = || fs::metadata(&file).and_then(|file| file.modified()).ok();
        let before = written();
        let logged = self.up.log().len();

        self.up.run();
        let code = Kind::NotReady.unless_within(SECONDS(300), || {
            let stat = fs::read_to_string(format!("/proc/{}/stat", self.up.pid())).unwrap();
            let has_exited = stat.contains(") Z ");
            if has_exited {
                return Ok(self.up.join());
            }

            if written() > before {
                Ok(Some(0))
            } else {
                Err("`quorate up` wrote no status".to_owned())
            }
        })?;

        Ok(Outcome {
            code,
            stdout: String::new(),
            transcript: format!("quorate up\n{}", &self.up.log()[logged..]),
        })
    }

    pub fn start(&mut self) -> Checked {
        let outcome = self.try_start()?;
        if outcome.code == Some(0) {
            Ok(())
        } else {
            Kind::Command.fail(outcome)
        }
    }

    pub fn stop(&mut self) -> Checked {
        self.succeed(&["down"])?;
        self.up.join();
        Ok(())
    }

    /// Kills `quorate up` and every etcd.
    pub fn cut_power(&mut self) {
        self.up.kill();
        wait_until("the members have exited", || {
            let all = self.up.processes();
            all.iter()
                .for_each(|pid| _ = kill_process(Pid::from_raw(*pid).unwrap(), Signal::KILL));
            all.is_empty()
        });
    }

    pub fn wait(&self, what: &str, done: impl Fn(&ClusterStatus) -> bool) -> Checked<ClusterStatus> {
        let attempt = || {
            let status = self.status();
            if done(&status) {
                Ok(status)
            } else {
                Err(format!("waiting until {what}"))
            }
        };
        Kind::NotReady.unless_within(SECONDS(480), attempt).or_else(|failure| {
            Kind::NotReady.fail(format!("{}\n{}", failure.details, self.run(&["status"]).stdout))
        })
    }

    /// Waits until the cluster is ready. Returns the revision and the data, on which all members must agree.
    pub fn settle(&mut self) -> Checked<(i64, Data)> {
        let settled = ["Ready", "SpecApplied", "AuthReady"];
        self.ready =
            self.wait("the cluster is ready", |status| settled.iter().all(|kind| status.is(kind)))?;
        self.admin = Caller::default();

        let mut found = Vec::new();
        for member in 0..3 {
            let all = self.call_member(member, async |etcd| {
                etcd.get(PREFIX, Some(GetOptions::new().with_prefix())).await
            })?;
            let entries = all
                .kvs()
                .iter()
                .map(|kv| (kv.key_str().unwrap().into(), (kv.value_str().unwrap().into(), kv.lease())));
            found.push((all.header().unwrap().revision(), entries.collect()));
        }

        found.dedup();
        if found.len() == 1 {
            Ok(found.remove(0))
        } else {
            Kind::WrongData.fail(format!("the members differ: {found:?}"))
        }
    }

    /// Makes a request as the administrator. It must be safe to repeat.
    pub fn call<T>(&mut self, request: impl AsyncFn(&mut Client) -> Result<T, Error>) -> Checked<T> {
        self.call_member(0, request)
    }

    /// Requests a replacement while the leader is corrupt. If Quorate has found the divergence first, the command may find
    /// no such member, which is the only failure that is accepted.
    pub fn replace(&mut self, name: &str) -> Checked {
        let outcome = self.run(&["replace", name, "--wait"]);
        let was_replaced = outcome.transcript.contains(&format!("member {name} not found in"));
        match outcome.code {
            Some(0) => Ok(()),
            Some(4) if was_replaced => self.settle().map(drop),
            _ => Kind::Command.fail(outcome),
        }
    }

    fn call_member<T>(
        &mut self,
        index: usize,
        request: impl AsyncFn(&mut Client) -> Result<T, Error>,
    ) -> Checked<T> {
        Kind::NewClient.unless_within(HANG_TIMEOUT, || {
            let credentials = Published::for_admin(&self.up.dir(), self.manifest.admin_logs_in());
            let response = self.admin.call(&self.ready.members[index].client_url, &credentials, &request);
            response.map_err(|error| {
                let status = self.status();
                if status.is("Ready") {
                    self.ready = status;
                }
                format!("the administrator: {error}")
            })
        })
    }
}

/// Replaces `to` with a copy of `from`, or only deletes it if `from` does not exist.
pub fn copy(from: &Path, to: &Path) {
    files::remove_dir(to).unwrap();
    if from.exists() {
        assert!(
            Command::new("cp")
                .args(["-a", "--sparse=always"])
                .args([from, to])
                .status()
                .unwrap()
                .success()
        );
    }
}
