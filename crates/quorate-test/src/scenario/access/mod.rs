//! The administrator test's check of access, for all platforms.
//!
//! The test plays an administrator's [actions](Action), and keeps every certificate and password with which a client could
//! ever connect. After each action, it waits until `Ready`, `SpecApplied` and `AuthReady` are True. It then checks on every
//! member of production, and of a drill if one is running, that:
//!
//! * Each credential, and a client without any, can read, write, watch and use the JSON gateway exactly as the [`Model`] allows.
//! * No watch from before the action delivers a new write that its client could no longer watch.
//!
//! A sequence continues after a difference, and fails at its end with all of them.

pub mod actions;
mod checks;
mod credentials;
mod manifest;
mod model;
mod probe;
pub mod sequences;

use std::{
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    process::{Command, Output},
    time::Instant,
};

use quorate_plan::status::ClusterStatus;
use serde_json::Value;

use self::{
    actions::{Action, Spec},
    checks::Deployment,
    credentials::Ledger,
};
pub use self::{manifest::Manifest, model::Model};
use super::{Platform, TIMEOUT, client::Files, printed};
use crate::{age::Key, up::quorate_path};

/// A backup, which is the only one in its store.
pub struct Backup {
    pub store: String,
    /// The file with the private key, which the backup needs if it is encrypted.
    pub key_file: String,
}

/// Where the data of a new cluster comes from.
#[derive(Clone, Copy)]
pub enum Origin<'b> {
    Empty,
    Successor(&'b Backup),
    Drill(&'b Backup),
}

impl Origin<'_> {
    /// Returns the arguments of `quorate` that restore such a cluster outside Kubernetes, unless it starts empty.
    pub fn restore_arguments(&self) -> Option<Vec<&str>> {
        let (backup, intent) = match self {
            Self::Empty => return None,
            Self::Successor(backup) => (backup, "--supersede"),
            Self::Drill(backup) => (backup, "--drill"),
        };
        Some(vec!["restore", "--yes", intent, "--store", &backup.store, "--identity", &backup.key_file])
    }
}

/// A cluster directory, a set of hosts or a namespace, with what the manual tells its administrator to do.
pub trait Site {
    /// Whether [`Self::delete`] leaves the CAs behind.
    const DELETION_KEEPS_CAS: bool;

    fn platform(&self) -> &dyn Platform;

    /// Returns another site without a cluster, which can read the backups of this one.
    fn another(&self) -> Self;

    /// Returns a value for `spec.backup.store`. The test restores none of the backups that Quorate takes by itself.
    fn scheduled_store(&self) -> Value;

    /// Stores a user's own password, and returns the `spec.password` that refers to it.
    fn store_password(&self, text: &str) -> Value;

    /// Returns the credentials of a user, as far as they exist.
    fn user_files(&self, user: &str) -> Files;

    fn create(&mut self, manifest: &Manifest, origin: Origin<'_>);

    fn apply(&self, manifest: &Manifest);

    /// Changes the admin password. Where the administrator chooses it, this calls `set_in_etcd` and stores `password`.
    fn change_admin_password(&self, password: &str, set_in_etcd: impl FnOnce());

    /// Backs up to a new store with this name, and returns the store's URL.
    fn back_up(&self, name: &str) -> String;

    fn restore_in_place(&self, backup: &Backup);

    /// Deletes the cluster and its data, and leaves whatever else Quorate keeps.
    fn delete(&mut self);
}

/// Creates a cluster at `site`, and plays the actions.
pub fn play<S: Site>(site: S, spec: Spec, actions: &[Action]) {
    println!("playing {actions:?} from {spec:?}");
    let keys = tempfile::tempdir().unwrap();
    let mut administrator = Administrator {
        model: Model::new(spec, S::DELETION_KEEPS_CAS),
        drill: None,
        production: Deployment::new(site, "production"),
        ledger: Ledger::default(),
        key: Key::generate(&keys.path().join("key.txt"), &[]),
        backup: None,
        edition: 0,
        findings: Vec::new(),
    };

    if let Err(panic) = catch_unwind(AssertUnwindSafe(|| administrator.play(actions))) {
        eprintln!("{}", administrator.production.site.platform().diagnostics());
        if let Some(drill) = &administrator.drill {
            eprintln!("the drill:\n{}", drill.site.platform().diagnostics());
        }
        eprintln!("differences so far:\n{}", administrator.findings.join("\n"));
        resume_unwind(panic);
    }

    let findings = administrator.findings;
    assert!(findings.is_empty(), "access differs from the model:\n{}", findings.join("\n"));
}

struct Administrator<S> {
    model: Model,
    drill: Option<Deployment<S>>,
    production: Deployment<S>,
    ledger: Ledger,
    key: Key,
    backup: Option<Backup>,
    /// How often production's manifest has been edited.
    edition: usize,
    findings: Vec<String>,
}

impl<S: Site> Administrator<S> {
    fn play(&mut self, actions: &[Action]) {
        let start = Instant::now();
        let step = "step 0 (creation)";
        let manifest = self.manifest();
        self.production.site.create(&manifest, Origin::Empty);
        self.production.wait_until_green(step, is_new_cluster);
        self.check(step);

        for (number, &action) in (1..).zip(actions) {
            let step = format!("step {number} ({action:?})");
            println!("{:4} s  {step}", start.elapsed().as_secs());

            self.model.play(action);
            self.act(action, &step, &format!("step-{number}"));
            self.check(&step);
        }
    }

    /// Carries out an action that the model has played already, and waits until the status is green again. `unique` is a
    /// name that no other action gets.
    fn act(&mut self, action: Action, step: &str, unique: &str) {
        match action {
            Action::Set(_) => self.apply(step),
            Action::ChangeAdminPassword => {
                let production = &self.production;
                production
                    .site
                    .change_admin_password(unique, || production.set_admin_password_in_etcd(unique));
                self.apply(step);
            }
            Action::RotateCas => {
                succeed(self.production.site.platform(), &["rotate-certificates", "--wait"]);
                self.production.wait_until_green(step, |_, _| true);
            }
            Action::BackUp => {
                let store = self.production.site.back_up(unique);
                self.backup = Some(Backup { store, key_file: self.key.file.clone() });
            }
            Action::Restore => {
                self.production.site.restore_in_place(self.backup.as_ref().unwrap());
                self.production.wait_until_green(step, is_new_cluster);
            }
            Action::Drill => self.drill(step),
            Action::RecreateEmpty | Action::RecreateFromBackup => {
                let origin = match action {
                    Action::RecreateEmpty => Origin::Empty,
                    _ => Origin::Successor(self.backup.as_ref().unwrap()),
                };

                self.production.delete();
                let manifest = self.manifest();
                self.production.site.create(&manifest, origin);
                self.production.wait_until_green(step, is_new_cluster);
            }
        }
    }

    fn manifest(&self) -> Manifest {
        Manifest::new(&self.production.site, &self.model.production.spec, &self.key.recipient, self.edition)
    }

    fn apply(&mut self, step: &str) {
        self.edition += 1;
        self.production.site.apply(&self.manifest());
        self.production
            .wait_until_green(step, |before, now| now.observed_generation > before.observed_generation);
    }

    fn drill(&mut self, step: &str) {
        let drill = self.drill.insert(Deployment::new(self.production.site.another(), "the drill"));
        let spec = &self.model.drill.as_ref().unwrap().spec;

        let manifest = Manifest::new(&drill.site, spec, &self.key.recipient, 0);
        drill.site.create(&manifest, Origin::Drill(self.backup.as_ref().unwrap()));
        drill.wait_until_green(step, is_new_cluster);
    }

    fn check(&mut self, step: &str) {
        let mut clusters = vec![(&mut self.production, &self.model.production)];
        clusters.extend(self.drill.as_mut().zip(self.model.drill.as_ref()));

        for (deployment, model) in &mut clusters {
            self.ledger.record(deployment.read_credentials(step, model));
        }
        for (deployment, model) in clusters {
            self.findings.extend(deployment.check(step, model, &self.ledger));
        }
    }
}

fn is_new_cluster(before: &ClusterStatus, now: &ClusterStatus) -> bool {
    now.cluster_id != before.cluster_id
}

/// Runs `quorate` on the cluster of a platform, and asserts that it succeeds.
pub fn succeed(platform: &dyn Platform, arguments: &[&str]) {
    let output = quorate(platform, arguments);
    println!("$ quorate {}\n{}", arguments.join(" "), printed(&output));
    assert!(output.status.success(), "{arguments:?}: {} (124 is a timeout)", output.status);
}

/// Unlike the scenario's commands, these run as the test's own user, who can read the files of both sites.
fn quorate(platform: &dyn Platform, arguments: &[&str]) -> Output {
    let mut command = Command::new("timeout");
    command.arg(TIMEOUT.to_string()).arg(quorate_path()).args(arguments);
    // These flags only locate the cluster, and name no store.
    command.args(platform.flags("status"));
    command.env_remove("QUORATE_DIR").env_remove("QUORATE_ETCD").output().unwrap()
}
