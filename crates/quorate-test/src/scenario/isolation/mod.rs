//! Isolation: the failure of an optional field or an outside dependency stops nothing else.
//!
//! The cluster has TLS, authentication, continuous backup and a user with its own password. A test adds one fault after
//! another, and a condition and its metric must report each. With all faults in effect, the members are restarted one at a
//! time and all at once, and one loses its data. Each time, all members must serve again, and the user must keep its password.
//!
//! Add a new fault to an existing test in `isolation.rs` of each platform, unless it would hide another fault's report.

pub mod hosts;
pub mod kubernetes;
pub mod local;
pub mod stores;

use std::process::Command;

use quorate_plan::status::{ClusterStatus, MemberStatus};

use super::{
    PREFIX, Platform, USER,
    client::{Keys, Login},
    command, eventually, printed,
};
use crate::users;

/// The password of [`USER`].
pub const PASSWORD: &str = "a short password";
/// An age recipient that lacks its last character.
pub const MISTYPED_KEY: &str = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8";

/// What these tests need from a platform in addition to the scenario.
pub trait Isolated: Platform {
    /// Prepares a working backup store and the metrics, and returns the value of `spec.backup.store`.
    fn prepare(&mut self) -> String;

    /// Stores a password, and returns the `spec.password` that refers to it.
    fn store_password(&mut self, password: &str) -> String;

    /// Creates or changes the cluster with `fields`, and the documents in `users`.
    fn edit(&mut self, fields: &[&str], users: &str);

    /// Kills these members at once, and starts what a reboot of their machines would start.
    fn reboot(&mut self, members: &[&MemberStatus]);

    /// Returns a value that changes when the member's machine reboots.
    fn run_id(&self, member: &MemberStatus) -> String {
        self.process(member)
    }

    /// Destroys the data of one member.
    fn wipe(&mut self, member: &MemberStatus);

    /// Returns how many members clients are routed to.
    fn in_service(&self, status: &ClusterStatus) -> usize {
        status.members.iter().filter(|member| member.ready).count()
    }

    /// Returns the lines of Quorate's metrics about this cluster, or `None` if no metrics are served.
    fn metrics(&self) -> Option<String>;
}

/// A cluster, and the faults that it must report.
pub struct Cluster<P> {
    pub platform: P,
    store: String,
    password: String,
    /// The manifests of the users besides [`USER`].
    other_users: String,
    /// The conditions that must stay `False`, each with a part of its message.
    expected: Vec<(&'static str, &'static str)>,
}

impl<P: Isolated> Cluster<P> {
    /// Creates the healthy cluster, and writes one key.
    pub fn healthy(mut platform: P) -> Self {
        let store = platform.prepare();
        let password = platform.store_password(PASSWORD);
        let mut cluster =
            Self { platform, store, password, other_users: String::new(), expected: Vec::new() };

        cluster.edit(&[]);
        cluster.wait("the cluster is healthy", |status| {
            ["Ready", "AuthReady", "Recording", "BackedUp"]
                .iter()
                .all(|kind| status.is(kind))
        });

        cluster.writes();
        cluster
    }

    /// Returns `spec.backup` with these `fields`, which need not name the store.
    pub fn backup(&self, fields: &str) -> String {
        let store = if fields.contains("store: ") {
            String::new()
        } else {
            format!(", store: {}", self.store)
        };
        format!("backup: {{continuous: true, {fields}{store}}}")
    }

    /// Applies the healthy spec with another [`Self::backup`].
    pub fn edit_backup(&mut self, fields: &str) -> &mut Self {
        self.edit(&[&self.backup(fields)])
    }

    /// Applies the healthy spec with more fields.
    pub fn edit(&mut self, fields: &[&str]) -> &mut Self {
        let backup = self.backup("schedule: '0 0 29 2 *'");
        let mut spec = [&["tls: {}", "auth: {mode: Enabled}"], fields].concat();
        if !fields.iter().any(|field| field.starts_with("backup: ")) {
            spec.push(&backup);
        }

        let users = users::app(USER, &format!("password: {}", self.password)) + &self.other_users;
        self.platform.edit(&spec, &users);
        self
    }

    /// Gives the user a password that etcd would refuse, and adds another user, so that Quorate has to change etcd's users.
    pub fn reports_long_password(&mut self) -> &mut Self {
        self.platform.store_password(&long_password());
        self.other_users = users::user("other", "{prefix: /other/, may: Read}");

        self.edit(&[]).reports("AuthReady", "at most 72 bytes")
    }

    /// Sets a schedule that is never due, and then also a `store` that is down. The schedule hides the store in `BackedUp`.
    pub fn reports_broken_backups(&mut self, store: &str) -> &mut Self {
        let schedule = "schedule: '0 25 * * *'";
        self.edit_backup(schedule).reports("BackedUp", "spec.backup.schedule");
        self.wait("the change log continues", |status| status.is("Recording"));

        self.edit_backup(&format!("{schedule}, store: {store}"))
            .reports("Recording", "")
    }

    /// Waits until a condition is `False` with `words` in its message, and its metric is 0.
    pub fn reports(&mut self, condition: &'static str, words: &'static str) -> &mut Self {
        self.expected.push((condition, words));
        self.wait(&format!("{condition} reports {words:?}"), |status| self.has_expected_conditions(status));

        if condition != "MetricsReady" {
            eventually(&format!("the metric of {condition} is 0"), || {
                let metrics = self.platform.metrics().unwrap_or_default();
                if metrics.lines().any(|line| is_zero_sample(line, condition)) {
                    Ok(())
                } else {
                    Err(metrics)
                }
            });
        }

        self
    }

    /// Waits until a condition no longer gives the cause that it has [reported](Self::reports).
    pub fn stops_reporting(&mut self, condition: &str) -> &mut Self {
        let index = self.expected.iter().position(|(kind, _)| *kind == condition);
        let (_, words) = self.expected.remove(index.expect("the condition has reported a fault"));

        self.wait(&format!("{condition} no longer reports {words:?}"), |status| {
            !reports(status, condition, words)
        });
        self
    }

    /// Expects all members to serve after restarts, and a member that loses its data to be replaced.
    pub fn survives(&mut self) -> &mut Self {
        let lost = self.survives_restarts().serves().members.remove(0);
        self.platform.wipe(&lost);

        self.wait("the member is replaced", |status| {
            status.ready_members == 3 && status.members.iter().all(|member| member.name != lost.name)
        });
        self.serves();
        self
    }

    /// Expects all members to serve after they were restarted one at a time, and then all at once.
    pub fn survives_restarts(&mut self) -> &mut Self {
        let members = self.serves().members;
        let all: Vec<_> = members.iter().collect();

        for group in all.chunks(1).chain([&all[..]]) {
            let before: Vec<_> = group.iter().map(|member| self.platform.run_id(member)).collect();
            self.platform.reboot(group);

            self.serves();
            for (member, before) in group.iter().zip(before) {
                assert_ne!(self.platform.run_id(member), before, "{} was not restarted", member.name);
            }
        }

        self
    }

    /// Writes the key.
    pub fn writes(&self) {
        let status = self.wait("a member", |status| status.size > 0);
        let endpoint = self.platform.endpoint(&status.members[0]);
        eventually("a put", || self.user()?.put(&endpoint, PREFIX, "kept"));
    }

    /// Expects the cluster to become healthy once the spec is as it was.
    pub fn recovers(&mut self) {
        let reported = std::mem::take(&mut self.expected);
        self.edit(&[]).wait("the conditions are cleared", |status| {
            status.is("Ready")
                && reported
                    .iter()
                    .all(|(kind, _)| status.condition(kind).is_none_or(|condition| condition.is_true()))
        });
    }

    /// Waits until `quorate status` satisfies `done`.
    pub fn wait(&self, description: &str, done: impl Fn(&ClusterStatus) -> bool) -> ClusterStatus {
        wait(&self.platform, description, done)
    }

    /// Waits until three members are in service, and each serves the key to the user.
    pub fn serves(&self) -> ClusterStatus {
        eventually("all members serve", || {
            let status = self.wait("three members are in service, and the fault is reported", |status| {
                status.members.len() == 3
                    && self.platform.in_service(status) == 3
                    && self.has_expected_conditions(status)
            });

            for member in &status.members {
                let keys = self.user()?.get(&self.platform.endpoint(member), PREFIX)?;
                assert_eq!(keys, Keys::from([(PREFIX.into(), "kept".into())]), "on {}", member.name);
            }
            Ok(status)
        })
    }

    fn has_expected_conditions(&self, status: &ClusterStatus) -> bool {
        self.expected.iter().all(|(kind, words)| reports(status, kind, words))
    }

    fn user(&self) -> Result<Login, String> {
        let files = self.platform.user_files();
        let login = Login::certificate_and_password(&files)?;
        assert_eq!(files["password"], PASSWORD, "the user's credentials have another password");
        Ok(login)
    }
}

/// Returns whether a condition is `False` with `words` in its message.
fn reports(status: &ClusterStatus, kind: &str, words: &str) -> bool {
    status
        .condition(kind)
        .is_some_and(|condition| condition.is_false() && condition.message.contains(words))
}

fn long_password() -> String {
    "long".repeat(32)
}

fn is_zero_sample(line: &str, condition: &str) -> bool {
    line.starts_with("quorate_cluster_condition{") && line.ends_with(&format!("\"{condition}\"}} 0"))
}

/// Waits until `quorate status` satisfies `done`.
pub fn wait(
    platform: &dyn Platform,
    description: &str,
    done: impl Fn(&ClusterStatus) -> bool,
) -> ClusterStatus {
    eventually(description, || {
        let output = command(platform, &["status", "-o", "json"]);
        match serde_json::from_slice(&output.stdout) {
            Ok(status) if done(&status) => Ok(status),
            _ => Err(printed(&output)),
        }
    })
}

/// Creates a cluster with one user whose password etcd would refuse, and another user.
pub fn enables_authentication_despite_a_long_password(mut platform: impl Isolated) {
    platform.prepare();
    let password = platform.store_password(&long_password());
    let users =
        users::app("a-first-user", &format!("password: {password}")) + &users::app(USER, "secret: {}");
    platform
        .edit(&["tls: {peer: {mode: Disabled}, client: {mode: Disabled}}", "auth: {mode: Enabled}"], &users);

    let status = wait(&platform, "the cluster is ready", |status| {
        status.is("Ready")
            && status
                .condition("AuthReady")
                .is_some_and(|condition| condition.reason == "NoPassword")
    });
    assert!(status.condition("AuthReady").unwrap().message.contains("a-first-user"));

    let endpoint = platform.endpoint(&status.members[0]);
    assert!(Login::None.get(&endpoint, PREFIX).unwrap_err().contains("user name is empty"));
    eventually("the other user writes", || {
        Login::password(&platform.user_files())?.put(&endpoint, PREFIX, "")
    });
}

/// The settings of an object store that is down. With access keys, the client asks no metadata service for any.
const STORE_DOWN: [(&str, &str); 5] = [
    ("AWS_ENDPOINT", "http://127.0.0.1:1"),
    ("AWS_ALLOW_HTTP", "true"),
    ("AWS_REGION", "us-east-1"),
    ("AWS_ACCESS_KEY_ID", "test"),
    ("AWS_SECRET_ACCESS_KEY", "test"),
];

/// Returns the metrics that are served at an address.
fn scrape(address: &str) -> Option<String> {
    let url = format!("http://{address}/metrics");
    let output = Command::new("curl")
        .args(["-sf", "--noproxy", "*", "-m", "5", &url])
        .output()
        .unwrap();
    if !output.status.success() {
        return None;
    }

    Some(String::from_utf8_lossy(&output.stdout).into_owned())
}
