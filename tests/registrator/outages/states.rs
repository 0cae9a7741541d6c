//! Compares the keys and the reported reasons with a model, while real containers go through random states.

use std::{collections::BTreeMap, fs, process::Command};

use fastrand::Rng;
use quorate_test::{registrator::process::RegistratorProcess, seed, tag};

use super::{
    docker::{Docker, Engine, IMAGE, on_private_host_with, output, registrator_binary, until_ok},
    stage::{ETCD, Stage, equal},
};
use crate::reasons::unregistered;

/// The directory with one file for each container, which holds the [`Check`] of that container.
const CHECKS: &str = "/run/checks";

/// What the health check of a container does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Check {
    Pass,
    Fail,
    Hang,
}

#[derive(Debug, Clone, Copy)]
enum Action {
    Start,
    Restart,
    Stop,
    Kill,
    Pause,
    Unpause,
    /// Sends the stop signal, which the container ignores.
    Terminate,
    Reload,
    Set(Check),
}

/// The first actions of one container. Docker sends no event for the failure after the last of them.
const SCRIPT: [Action; 5] =
    [Action::Pause, Action::Unpause, Action::Pause, Action::Set(Check::Fail), Action::Unpause];

/// A container, as its history says it must be.
#[derive(Debug)]
struct Model {
    name: &'static str,
    /// `None` if the container has no health check.
    check: Option<Check>,
    is_exempt: bool,
    /// `running`, `paused` or `exited`.
    status: &'static str,
    /// Whether the last check of this run has passed.
    has_passed: Option<bool>,
    has_stop_signal: bool,
}

impl Model {
    fn run(name: &'static str, check: Option<Check>, is_exempt: bool) -> Self {
        let mut command = Command::new("docker");
        command.args(["run", "-d", "-p", "80", "--name", name]);
        if is_exempt {
            command.arg("--label=registrator.health=false");
        }

        if let Some(check) = check {
            write_check(name, check);
            command.args(["-v", "/bin/busybox:/bin/sh:ro", "-v", &format!("{CHECKS}:/checks:ro")]);
            command.args(["--health-interval=1s", "--health-retries=2", "--health-timeout=1h"]);
            command.arg(format!(
                "--health-cmd=while read mode </checks/{name}; [ $mode = Hang ]; do /bin/busybox sleep 1; done; \
                 [ $mode = Pass ]"
            ));
        }
        output(command.args([IMAGE, "/bin/busybox", "httpd", "-f"])).unwrap();

        let mut model =
            Self { name, check, is_exempt, status: "running", has_passed: None, has_stop_signal: false };
        model.run_checks();
        model
    }

    fn choose(&self, rng: &mut Rng) -> Action {
        use Action::*;
        let mut actions = match self.status {
            "exited" => vec![Start; 4],
            "paused" => vec![Unpause, Unpause, Unpause, Restart, Stop, Kill, Terminate, Reload],
            _ => vec![Pause, Pause, Restart, Stop, Kill, Terminate, Reload],
        };
        if self.check.is_some() {
            actions.extend([Check::Pass, Check::Fail, Check::Hang].map(Set));
        }
        rng.choice(actions).unwrap()
    }

    fn apply(&mut self, action: Action, docker: &Docker) {
        let (command, status) = match action {
            Action::Start => ("start", "running"),
            Action::Restart => ("restart -t 0", "running"),
            Action::Stop => ("stop -t 0", "exited"),
            Action::Kill => ("kill", "exited"),
            Action::Pause => ("pause", "paused"),
            Action::Unpause => ("unpause", "running"),
            // Docker resumes a paused container to deliver a signal.
            Action::Terminate => ("kill -s TERM", "running"),
            Action::Reload => ("kill -s HUP", "running"),
            Action::Set(check) => {
                write_check(self.name, check);
                self.check = Some(check);
                return self.run_checks();
            }
        };
        let run = || docker.run(&format!("{command} {}", self.name));
        match (action, self.check) {
            (Action::Pause, Some(check)) => {
                self.hold_check(docker);
                run();
                write_check(self.name, check);
            }
            _ => drop(run()),
        }
        self.status = status;

        if matches!(action, Action::Start | Action::Restart) {
            self.has_passed = None;
            self.has_stop_signal = false;
        }
        self.has_stop_signal |= matches!(action, Action::Terminate);
        self.run_checks();
    }

    /// Waits until a health check hangs. If a pause freezes a check that is still starting, `docker unpause` never returns.
    fn hold_check(&self, docker: &Docker) {
        write_check(self.name, Check::Hang);
        until_ok(|| {
            let processes = docker.run(&format!("top {}", self.name));
            equal(
                processes.contains("while read mode")
                    && processes.lines().any(|line| line.ends_with("sleep 1")),
                true,
            )
        });
    }

    fn is_being_checked(&self) -> bool {
        self.status == "running" && matches!(self.check, Some(Check::Pass | Check::Fail))
    }

    fn run_checks(&mut self) {
        if self.is_being_checked() {
            self.has_passed = Some(self.check == Some(Check::Pass));
        }
    }

    /// Checks that Docker has reached the state of the model.
    fn compare_with(&self, docker: &Docker) -> Result<(), String> {
        let field = |path: &str| docker.run(&format!("inspect -f {{{{.State.{path}}}}} {}", self.name));
        equal(field("Status").as_str(), self.status)?;

        match self.has_passed {
            Some(true) if self.is_being_checked() => equal(field("Health.Status").as_str(), "healthy"),
            Some(false) if self.is_being_checked() => {
                equal(field("Health.FailingStreak").parse::<u32>().unwrap().min(2), 2)
            }
            _ => Ok(()),
        }
    }

    /// Returns why the container has no key although it has not exited.
    fn reason(&self, flags: Flags) -> Option<&'static str> {
        if self.has_stop_signal && flags == Flags::Default {
            return Some("stopping");
        }
        if self.status == "paused" && flags == Flags::Opposite {
            return Some("paused");
        }
        if self.check.is_none() || self.is_exempt {
            return None;
        }

        match self.has_passed {
            None => Some("starting"),
            Some(false) => Some("unhealthy"),
            Some(true) => None,
        }
    }
}

fn write_check(name: &str, check: Check) {
    let temporary = format!("{CHECKS}/new");
    fs::write(&temporary, format!("{check:?}\n")).unwrap();
    fs::rename(temporary, format!("{CHECKS}/{name}")).unwrap();
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Flags {
    Default,
    /// A pause removes the keys, and a stop signal does not.
    Opposite,
}

struct Registrator {
    flags: Flags,
    listen: &'static str,
    /// The value and the revision of each key after the previous round.
    keys: BTreeMap<String, (String, i64)>,
    _process: RegistratorProcess,
}

impl Registrator {
    fn start(stage: &Stage, flags: Flags, listen: &'static str) -> Self {
        let uri = format!("etcd://{ETCD}/{flags:?}");
        let mut arguments = vec!["-listen", listen, "-resync=3600", "-lease-ttl=3600"];
        if flags == Flags::Opposite {
            arguments.extend(["-pause=remove", "-deregister-on-stop=false"]);
        }
        arguments.push(&uri);

        let dir = stage.docker.dir.path();
        let _process =
            RegistratorProcess::start(&registrator_binary(), dir, "unix:///run/docker.sock", &arguments, &[]);
        Self { flags, listen, keys: BTreeMap::new(), _process }
    }

    /// Waits for the keys and the reasons of the model, and checks that no key was gone in between.
    fn converge(&mut self, stage: &Stage, models: &[Model], addresses: &BTreeMap<String, String>) {
        let prefix = format!("/{:?}/web/host1:", self.flags);
        let mut keys = BTreeMap::new();
        let mut reasons = BTreeMap::new();
        for model in models.iter().filter(|model| model.status != "exited") {
            match model.reason(self.flags) {
                Some(reason) => reasons.insert(model.name.to_owned(), reason.to_owned()),
                None => keys.insert(format!("{prefix}{}:80", model.name), addresses[model.name].clone()),
            };
        }

        until_ok(|| equal(stage.runtime.block_on(unregistered(self.listen)).as_ref(), Some(&reasons)));
        stage.expect(&prefix, &keys);

        // Docker gives each run a new host port.
        let previous = std::mem::take(&mut self.keys);
        for (key, value) in keys {
            let revision = stage.revision_of(&key).unwrap();
            if let Some((previous_value, previous_revision)) = previous.get(&key) {
                assert!(*previous_value != value || *previous_revision == revision, "{key} was rewritten");
            }
            self.keys.insert(key, (value, revision));
        }
    }
}

fn follow_random_states(docker: Docker, rounds: usize) {
    let stage = Stage::new(docker, &[]);
    let mut registrators = [
        Registrator::start(&stage, Flags::Default, "127.0.0.1:8479"),
        Registrator::start(&stage, Flags::Opposite, "127.0.0.1:8480"),
    ];

    fs::create_dir(CHECKS).unwrap();
    let mut models = [
        Model::run("scripted", Some(Check::Pass), false),
        Model::run("slow", Some(Check::Hang), false),
        Model::run("exempt", Some(Check::Fail), true),
        Model::run("unchecked", None, false),
    ];

    let mut converge = |models: &[Model]| {
        for model in models {
            until_ok(|| model.compare_with(&stage.docker).map_err(|error| format!("{model:?}: {error}")));
        }
        let addresses = stage
            .docker
            .web_containers()
            .into_iter()
            .map(|web| (web.name, web.address))
            .collect();
        for registrator in &mut registrators {
            registrator.converge(&stage, models, &addresses);
        }
    };
    converge(&models);

    let mut rng = Rng::with_seed(seed());
    for round in 0..rounds {
        for model in &mut models {
            let action = match SCRIPT.get(round) {
                Some(action) if model.name == "scripted" => *action,
                _ => model.choose(&mut rng),
            };
            eprintln!("round {round}: {action:?} {}", model.name);
            model.apply(action, &stage.docker);
        }
        converge(&models);
    }
}

#[tag(gate, root, container_engine, seeded)]
#[test]
fn keys_and_reasons_follow_random_container_states() {
    on_private_host_with(Engine::Installed, |docker| follow_random_states(docker, 7));
}

#[tag(soak, root, container_engine, newer_docker, seeded, slow)]
#[test]
fn keys_and_reasons_follow_many_random_container_states_on_docker_26() {
    on_private_host_with(Engine::Docker26, |docker| follow_random_states(docker, 60));
}
