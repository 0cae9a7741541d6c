//! The administrator test's fixed sequences of access, on hosts.

use quorate_test::{
    hosts::{Hosts, etcds},
    scenario::{
        Platform,
        access::{
            Backup, Manifest, Origin, Site,
            actions::{Action, Spec, Tls},
            play,
            sequences::{DRILL, ENABLE_AUTHENTICATION, REVOKE_AND_RESTORE, START_EMPTY},
            succeed,
        },
        client::{Files, read_files},
    },
    tag,
};
use quorate_util::files;
use serde_json::{Value, json};

#[tag(gate, go_tools, slow)]
#[test]
fn authentication_ends_watches_and_an_empty_cluster_or_a_drill_inherits_nothing() {
    let actions = [ENABLE_AUTHENTICATION, START_EMPTY, DRILL].concat();
    play(ThreeHosts::prepare(), Spec::new(Tls::Mutual, false), &actions);
}

#[tag(soak, go_tools)]
#[test]
fn revoked_access_ends_and_no_restore_brings_it_back() {
    let spec = Spec { backs_up_credentials: true, ..Spec::new(Tls::Mutual, true) };
    let actions = [REVOKE_AND_RESTORE, &[Action::BackUp, Action::RecreateFromBackup]].concat();
    play(ThreeHosts::prepare(), spec, &actions);
}

struct ThreeHosts(Hosts);

impl ThreeHosts {
    fn prepare() -> Self {
        Self(Hosts::prepare(3))
    }

    /// Runs a command that takes the manifest and the etcd binaries.
    fn run_with_manifest(&self, arguments: &[&str], manifest: &Manifest) {
        let spec = format!("size: 3, {}", manifest.fields.join(", "));
        let file = self.0.edited_manifest(&spec, 3, |text| text + &manifest.user_documents());
        succeed(&self.0, &[arguments, &["-f", &file, "--etcd", &etcds()]].concat());
    }
}

impl Site for ThreeHosts {
    const DELETION_KEEPS_CAS: bool = false;

    fn platform(&self) -> &dyn Platform {
        &self.0
    }

    fn another(&self) -> Self {
        Self::prepare()
    }

    fn scheduled_store(&self) -> Value {
        json!({"url": "/var/share/store"})
    }

    fn store_password(&self, text: &str) -> Value {
        let file = self.0.temp_dir.path().join(text);
        files::write_private(&file, text).unwrap();
        json!({"file": file})
    }

    fn user_files(&self, user: &str) -> Files {
        read_files(&self.0.dir().join("users"), &[user])
    }

    fn create(&mut self, manifest: &Manifest, origin: Origin<'_>) {
        match origin.restore_arguments() {
            Some(arguments) => self.run_with_manifest(&arguments, manifest),
            None => self.apply(manifest),
        }
    }

    fn apply(&self, manifest: &Manifest) {
        self.run_with_manifest(&["up", "--yes"], manifest);
    }

    fn change_admin_password(&self, _: &str, _: impl FnOnce()) {
        succeed(&self.0, &["host", "rotate-password"]);
    }

    fn back_up(&self, name: &str) -> String {
        let store = self.0.temp_dir.path().join(name).display().to_string();
        succeed(&self.0, &["backup", "--skip-verification", "--store", &store]);
        store
    }

    fn restore_in_place(&self, backup: &Backup) {
        succeed(&self.0, &["restore", "--yes", "--store", &backup.store, "--identity", &backup.key_file]);
    }

    fn delete(&mut self) {
        succeed(&self.0, &["down", "--wipe", "--yes"]);
    }
}
