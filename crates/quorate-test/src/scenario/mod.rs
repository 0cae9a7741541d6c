//! One scenario for all platforms: every operation on one cluster, through the `quorate` binary.
//!
//! Features that work alone can fail together, so each platform runs the scenario with several of [`Setup`]'s combinations.

pub mod access;
pub mod client;
pub mod exit_codes;
pub mod hosts;
pub mod inactive_peers;
pub mod isolation;
pub mod kubernetes;
pub mod local;
pub mod noise;
pub mod observer;
mod process;
pub mod rejected_edit;
pub mod unread;
mod watch;

use std::{
    collections::{BTreeMap, BTreeSet},
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    path::PathBuf,
    process::{Command, Output},
    thread::sleep,
    time::Instant,
};

use quorate_plan::status::{ClusterStatus, MemberStatus};

use self::{
    client::{Contents, Endpoint, Files, Keys, Login},
    noise::{Machine, Noise},
    observer::{Network, Observer, STATUS_LAG},
    watch::Watch,
};
use crate::{MILLIS, SECONDS, up::quorate_path, users::user};

/// The user that the scenario adds, and the only prefix that it may access.
pub const USER: &str = "app";
const PREFIX: &str = "/app/";
/// The timeout of a command or a wait, in seconds. It detects hangs and is not a speed limit.
const TIMEOUT: u64 = 400;

/// The security settings of the cluster.
#[derive(Debug, Clone, Copy)]
pub struct Setup {
    pub tls: bool,
    pub auth: bool,
}

/// What differs between the platforms for the cluster `demo`.
pub trait Platform {
    /// Creates a cluster of three members. Each of `fields` is a field of the spec on one line.
    fn create(&mut self, fields: &[&str]);

    /// Replaces the `fields` of a cluster without users. If the platform's command waits for the change, it must fail with
    /// `error`, or succeed if that is `None`.
    fn change_spec(&mut self, fields: &[&str], error: Option<&str>);

    /// Applies the manifest of an EtcdUser to the cluster that was created with `fields`.
    fn add_user(&mut self, fields: &[&str], manifest: &str);

    /// Returns the `quorate` binary.
    fn program(&self) -> PathBuf {
        quorate_path()
    }

    /// Returns the flags that a command needs to find the cluster, the backup store and etcd.
    fn flags(&self, command: &str) -> Vec<String>;

    /// Returns the status with the fields that `quorate status` omits, if it can be read.
    fn published_status(&self) -> Option<ClusterStatus>;

    /// Returns the administrator's credentials under the file names of a user's credentials.
    fn admin_files(&self) -> Files;

    /// Returns the credentials of [`USER`], as far as they exist.
    fn user_files(&self) -> Files;

    /// Returns where this machine reaches a member.
    fn endpoint(&self, member: &MemberStatus) -> Endpoint {
        Endpoint { url: member.client_url.clone(), server_name: None }
    }

    /// Returns how the [`Observer`] reaches the cluster, or `None` if this machine has no route to it.
    fn network(&self) -> Option<Box<dyn Network>>;

    /// Returns a value that changes when a member is restarted.
    fn process(&self, member: &MemberStatus) -> String;

    /// Returns whether a member has its directory or volume.
    fn has_storage(&self, member: &MemberStatus) -> bool;

    /// Destroys the data of these members at once, and returns when `quorate recover` may run.
    fn lose(&mut self, members: &[&MemberStatus]);

    /// Does and checks what the platform's user does after `quorate recover` has printed `output`.
    fn after_recovery(&mut self, survivor: &MemberStatus, output: &str);

    /// Reboots the machine of a member as the manual describes, if the test has one to itself.
    fn reboot_machine(&self, _: &MemberStatus) {}

    /// Returns all of Quorate's log lines about the cluster, and a line for each of its Events that starts with the type.
    fn logs(&self) -> String {
        String::new()
    }

    /// Returns logs that help to explain a failure.
    fn diagnostics(&self) -> String;
}

const STEPS: [(&str, Step); 10] = [
    ("create", |scenario| scenario.create()),
    ("add-user", |scenario| scenario.add_user()),
    ("scale-out", |scenario| scenario.scale(5)),
    ("scale-in", |scenario| scenario.scale(3)),
    ("replace", |scenario| scenario.replace()),
    ("restart", |scenario| scenario.restart()),
    ("back-up", |scenario| scenario.back_up()),
    ("restore", |scenario| scenario.restore()),
    ("reboot", |scenario| scenario.reboot()),
    ("recover", |scenario| scenario.recover()),
];

/// Runs the scenario. The cluster must be quiet until the last step destroys data.
pub fn run(platform: &mut dyn Platform, setup: Setup) {
    run_steps(platform, &STEPS, setup, &[], Machine::Shared).assert_quiet();
}

/// Runs the scenario with TLS and authentication, and excuses no timeout or election. The test needs the tag `alone`.
pub fn run_alone(platform: &mut dyn Platform) {
    run_steps(platform, &STEPS, Setup { tls: true, auth: true }, &[], Machine::Exclusive).assert_quiet();
}

/// Runs the scenario with TLS, authentication and more `fields` in the spec. While the cluster keeps its data, no condition may
/// report a fault, and no member may restart without a request.
pub fn run_strictly(platform: &mut dyn Platform, fields: &'static [&'static str]) {
    // A host would come back without the delays that the caller has injected.
    let steps = Vec::from_iter(STEPS.into_iter().filter(|(name, _)| *name != "reboot"));
    run_steps(platform, &steps, Setup { tls: true, auth: true }, fields, Machine::Slow).assert_quiet();
}

fn run_steps(
    platform: &mut dyn Platform,
    steps: &[(&str, Step)],
    setup: Setup,
    fields: &'static [&'static str],
    machine: Machine,
) -> Noise {
    let is_strict = machine == Machine::Slow;
    let mut noise = Noise::new(machine);
    let status_command = build_command(platform, &["status", "-o", "json"]);
    let observer = platform
        .network()
        .map(|network| Observer::start(network, setup.tls, status_command, STATUS_LAG));
    let mut scenario = Scenario {
        platform,
        observer,
        setup,
        fields,
        status: ClusterStatus::default(),
        keys: Keys::new(),
        backed_up: Keys::new(),
        admin: Login::None,
        user: None,
        has_rejected_edit: false,
    };

    for &(name, step) in steps {
        let start = Instant::now();
        println!("--- step {name}");

        let outcome =
            catch_unwind(AssertUnwindSafe(|| run_step(&mut scenario, name, step, is_strict, &mut noise)));
        if let Err(panic) = outcome {
            let status = printed(&scenario.command(&["status", "-o", "wide"]));
            eprintln!("{}\n{status}\nstep {name} failed with {setup:?}", scenario.platform.diagnostics());
            eprintln!("reported so far:\n{}", noise.unexcused());
            eprintln!("seen from outside: {:?}", scenario.observer.as_ref().map(Observer::findings));
            resume_unwind(panic);
        }

        println!("--- step {name} took {:.1?}", start.elapsed());
    }

    if let Some(observer) = &scenario.observer {
        observer.assert_reaches_cluster();
        observer.assert_no_fault();
    }

    noise
}

/// Runs one step, and checks the cluster afterwards.
fn run_step(scenario: &mut Scenario<'_>, name: &str, step: Step, is_strict: bool, noise: &mut Noise) {
    let keeps_data = !["create", "restore", "recover"].contains(&name);
    let is_planned = name != "recover" && STEPS.iter().any(|(known, _)| *known == name);

    let mut processes_before = None;
    let mut requested = None;
    if is_strict && keeps_data {
        processes_before = Some(scenario.processes());
        if name == "restart" {
            requested = Some(scenario.leader().name);
        }
    }

    let watches_status = is_planned && name != "create";
    let status_command = watches_status.then(|| build_command(scenario.platform, &["status", "-o", "json"]));
    let watch = Watch::start(status_command);

    step(scenario);
    scenario.write(name);
    scenario.check();
    if scenario.has_rejected_edit {
        rejected_edit::check(scenario);
    }
    if let Some(observer) = &scenario.observer {
        observer.assert_no_fault();
    }

    let seen = watch.finish();
    if is_planned {
        noise.add(name, &seen, &scenario.platform.logs());
    }

    if let Some(before) = processes_before {
        seen.assert_no_fault(requested.as_deref());
        let mut restarted = scenario.processes();
        restarted.retain(|member, process| before.get(member).is_some_and(|known| known != process));
        assert_eq!(restarted.len(), usize::from(name == "restart"), "restarted: {restarted:?}");
    }
}

type Step = fn(&mut Scenario<'_>);

/// A cluster, and what it must contain.
struct Scenario<'p> {
    platform: &'p mut dyn Platform,
    observer: Option<Observer>,
    setup: Setup,
    /// The fields of the spec besides those of `setup`. They may include `tls`.
    fields: &'static [&'static str],
    /// The status after the last step.
    status: ClusterStatus,
    keys: Keys,
    backed_up: Keys,
    /// Credentials are read only once, because no operation may invalidate them.
    admin: Login,
    user: Option<Login>,
    /// Whether the spec has the edit of [`rejected_edit`].
    has_rejected_edit: bool,
}

impl Scenario<'_> {
    fn create(&mut self) {
        self.platform.create(&self.fields());
        self.status = self.wait_ready(3, |_| true);
        self.admin = eventually("the admin credentials", || self.login(&self.platform.admin_files()));

        if let Some(observer) = &self.observer {
            observer.log_in(&self.admin);
        }
    }

    fn add_user(&mut self) {
        let manifest = user(USER, &format!("{{prefix: {PREFIX}, may: ReadWrite}}"));
        self.platform.add_user(&self.fields(), &manifest);

        self.user = Some(eventually("the user's credentials", || {
            let files = self.platform.user_files();
            files.get("username").ok_or("the user has no files")?;
            self.login(&files)
        }));

        self.expect_members(3, 3);
    }

    fn scale(&mut self, size: usize) {
        let output = self.request(&["scale", &size.to_string()], size);
        let confirmation = format!("cluster demo: size {} → {size}\n", self.status.size);
        assert!(output.starts_with(&confirmation), "expected {confirmation:?}");
        self.expect_members(size, 3);
    }

    fn replace(&mut self) {
        let leader = self.leader().name;
        let output = self.request(&["replace", &leader], 3);
        assert!(output.starts_with(&format!("member {leader} will be replaced by a new member\n")));

        self.expect_members(3, 2);
        assert!(self.status.members.iter().all(|member| member.name != leader), "{leader} is still a member");
    }

    fn restart(&mut self) {
        let leader = self.leader();
        let before = self.platform.process(&leader);
        self.request(&["restart", &leader.name], 3);
        assert_ne!(self.platform.process(&leader), before, "{} was not restarted", leader.name);
        self.expect_members(3, 3);
    }

    fn reboot(&mut self) {
        self.platform.reboot_machine(&self.leader());
        self.expect_members(3, 3);
    }

    fn back_up(&mut self) {
        assert!(self.succeed(&["backup"]).contains("verified  yes"));
        self.backed_up = self.keys.clone();
        self.expect_members(3, 3);
    }

    /// The restore must undo the write that follows the backup.
    fn restore(&mut self) {
        assert_ne!(self.keys, self.backed_up);
        assert!(
            self.succeed(&["restore", "--dry-run"])
                .contains("lost      every write after revision")
        );
        self.check();

        self.succeed(&["restore", "--yes"]);
        self.keys = self.backed_up.clone();
        self.expect_new_cluster();
    }

    /// The survivor is a follower. It has every key, because [`Self::check`] has read them from it.
    fn recover(&mut self) {
        let leader = self.leader();
        let members = self.status.members.clone();
        let survivor = members.iter().find(|member| member.name != leader.name).unwrap();
        let lost: Vec<_> = members.iter().filter(|member| member.name != survivor.name).collect();
        self.platform.lose(&lost);

        let output = self.succeed(&["recover", "--yes"]);
        self.platform.after_recovery(survivor, &output);
        self.expect_new_cluster();
    }

    /// Expects the same cluster with `size` members, of which `retained` have their earlier name and ID. Members
    /// that left must not keep their storage.
    fn expect_members(&mut self, size: usize, retained: usize) {
        let now = self.wait_ready(size, |_| true);
        assert_eq!(now.cluster_id, self.status.cluster_id, "the cluster ID changed");

        let before = identities(&self.status);
        let after = identities(&now);
        let same = after.iter().filter(|(name, id)| before.get(*name) == Some(id)).count();
        assert_eq!(same, retained, "the number of members that stayed: {before:?} → {after:?}");

        for gone in self.status.members.iter().filter(|member| !after.contains_key(&member.name)) {
            eventually(&format!("the storage of {} is deleted", gone.name), || {
                if self.platform.has_storage(gone) {
                    Err("it still exists".into())
                } else {
                    Ok(())
                }
            });
        }

        self.status = now;
    }

    /// Expects a new cluster ID and three new members.
    fn expect_new_cluster(&mut self) {
        let now = self.wait_ready(3, |status| status.cluster_id != self.status.cluster_id);
        let before = identities(&self.status);
        let after = identities(&now);
        assert!(after.keys().all(|name| !before.contains_key(name)), "{before:?} → {after:?}");
        self.status = now;
    }

    /// Writes one more key, as the user once it exists.
    fn write(&mut self, step: &str) {
        let key = format!("{PREFIX}{step}");
        let value = format!("written after {step}");
        let login = self.user.as_ref().unwrap_or(&self.admin);
        let endpoint = self.platform.endpoint(&self.leader());

        eventually(&format!("a put to {}", endpoint.url), || login.put(&endpoint, &key, &value));
        self.keys.insert(key, value);
    }

    /// Checks the data, the membership and the access rules as each member serves them.
    fn check(&self) {
        let Setup { tls, auth } = self.setup;
        let expected = Contents {
            cluster_id: self.status.cluster_id.clone().unwrap(),
            members: BTreeSet::from_iter(identities(&self.status).into_keys()),
            keys: self.keys.clone(),
        };

        for member in &self.status.members {
            let name = &member.name;
            let endpoint = self.platform.endpoint(member);
            assert_eq!(endpoint.url.starts_with("https://"), tls, "{name} serves {}", endpoint.url);

            let found =
                eventually(&format!("the admin reads {name}"), || self.admin.contents(&endpoint, PREFIX));
            assert_eq!(found, expected, "the contents of {name} (left) are not as expected (right)");

            // The member has just answered, so a closed TLS connection is a refusal and not an outage.
            let refusal = if tls {
                Some("")
            } else {
                auth.then_some("user name is empty")
            };
            let anonymous = self.admin.anonymous();
            expect_read(&format!("a client without credentials on {name}"), refusal, || {
                anonymous.get(&endpoint, PREFIX)
            });
        }

        // One member is enough for the user, because each password check costs 100 ms of CPU time.
        let Some(user) = &self.user else {
            return;
        };
        let endpoint = self.platform.endpoint(self.status.members.last().unwrap());
        assert_eq!(eventually("the user reads its prefix", || user.get(&endpoint, PREFIX)), self.keys);

        let refusal = auth.then_some("permission denied");
        expect_read("the user outside its prefix", refusal, || user.get(&endpoint, "/other/"));
    }

    fn fields(&self) -> Vec<&'static str> {
        let tls = if self.setup.tls {
            "tls: {}"
        } else {
            "tls: {peer: {mode: Disabled}, client: {mode: Disabled}}"
        };

        let mut fields = Vec::new();
        if !self.fields.iter().any(|field| field.starts_with("tls:")) {
            fields.push(tls);
        }
        fields.push(if self.setup.auth {
            "auth: {mode: Enabled}"
        } else {
            "auth: {mode: Disabled}"
        });
        fields.extend(self.fields);
        fields
    }

    fn processes(&self) -> BTreeMap<String, String> {
        self.status
            .members
            .iter()
            .map(|member| (member.name.clone(), self.platform.process(member)))
            .collect()
    }

    fn login(&self, files: &Files) -> Result<Login, String> {
        if self.setup.tls {
            Login::certificate(files)
        } else if self.setup.auth {
            Login::password(files)
        } else {
            // etcd rejects a login while authentication is disabled.
            Ok(Login::None)
        }
    }

    fn leader(&self) -> MemberStatus {
        self.status
            .members
            .iter()
            .find(|member| Some(&member.name) == self.status.leader.as_ref())
            .expect("the leader is a member")
            .clone()
    }

    /// Waits until `quorate status` shows `size` ready members and satisfies `also`.
    fn wait_ready(&self, size: usize, also: impl Fn(&ClusterStatus) -> bool) -> ClusterStatus {
        eventually(&format!("the expected cluster is ready with {size} members"), || {
            let output = self.command(&["status", "-o", "json"]);
            let status: ClusterStatus =
                serde_json::from_slice(&output.stdout).map_err(|_| printed(&output))?;

            let is_complete =
                status.members.len() == size && status.members.iter().all(|member| member.ready);
            let is_ready = if self.has_rejected_edit {
                rejected_edit::is_otherwise_ready(&status)
            } else {
                status.is("Ready")
            };

            if is_complete && is_ready && status.leader.is_some() && also(&status) {
                Ok(status)
            } else {
                Err(printed(&output))
            }
        })
    }

    /// Runs a command with `--wait`, which must end with `size` ready members.
    fn request(&self, arguments: &[&str], size: usize) -> String {
        let output = self.succeed(&[arguments, &["--wait"]].concat());
        let done = format!("done: {size} of {size} members are ready\n");
        assert!(output.ends_with(&done), "expected {done:?}");
        output
    }

    /// Runs a command that must succeed, shows all of its output, and returns its stdout.
    fn succeed(&self, arguments: &[&str]) -> String {
        let output = self.command(arguments);
        println!("$ quorate {}\n{}", arguments.join(" "), printed(&output));
        assert!(output.status.success(), "{arguments:?}: {} (124 is a timeout)", output.status);
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    fn command(&self, arguments: &[&str]) -> Output {
        command(self.platform, arguments)
    }
}

/// Runs `quorate` on the cluster.
fn command(platform: &dyn Platform, arguments: &[&str]) -> Output {
    build_command(platform, arguments).output().unwrap()
}

fn build_command(platform: &dyn Platform, arguments: &[&str]) -> Command {
    let mut command = Command::new("timeout");
    command
        .arg(TIMEOUT.to_string())
        .arg(platform.program())
        .args(arguments)
        .args(platform.flags(arguments[0]));
    command.env_remove("QUORATE_DIR").env_remove("QUORATE_ETCD");
    command
}

/// Returns the ID of each member by name.
fn identities(status: &ClusterStatus) -> BTreeMap<String, Option<String>> {
    status
        .members
        .iter()
        .map(|member| (member.name.clone(), member.id.clone()))
        .collect()
}

fn printed(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

/// Expects a read to fail with an error that contains `refusal`, or to succeed if that is `None`.
fn expect_read(who: &str, refusal: Option<&str>, read: impl Fn() -> Result<Keys, String>) {
    eventually(who, || match (read(), refusal) {
        (Ok(keys), Some(_)) => panic!("{who} was not refused, and read {keys:?}"),
        (Err(error), Some(words)) if error.contains(words) && error != client::NO_RESPONSE => Ok(()),
        (result, _) => result.map(drop),
    });
}

/// Repeats `attempt` until it succeeds. On a timeout, panics with its last error.
fn eventually<T>(description: &str, attempt: impl Fn() -> Result<T, String>) -> T {
    let start = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(error) => assert!(start.elapsed() < SECONDS(TIMEOUT), "timed out: {description}\n{error}"),
        }
        sleep(MILLIS(400));
    }
}
