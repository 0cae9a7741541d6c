//! How the administrator manages access in local mode.

use std::path::PathBuf;

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::binary,
    scenario::{
        Platform,
        access::{Backup, Manifest, Origin, Site, succeed},
        client::{Files, read_files},
    },
    up::Up,
};
use quorate_util::files;
use serde_json::{Value, json};

pub struct Directory(Up);

impl Directory {
    pub fn prepare() -> Self {
        Self(Up::prepare(&binary(Minor::V3_6), 3))
    }

    /// Returns a path outside the cluster directory.
    fn beside(&self, name: &str) -> PathBuf {
        self.0.dir().with_file_name(name)
    }

    fn restore(&self, arguments: &[&str]) {
        let etcd = format!("--etcd={}", self.0.binary.path.display());
        let port = format!("--port={}", self.0.port);
        succeed(&self.0, &[arguments, &[&etcd, &port]].concat());
    }
}

impl Site for Directory {
    const DELETION_KEEPS_CAS: bool = false;

    fn platform(&self) -> &dyn Platform {
        &self.0
    }

    fn another(&self) -> Self {
        Self::prepare()
    }

    fn scheduled_store(&self) -> Value {
        json!({"url": self.beside("store")})
    }

    fn store_password(&self, text: &str) -> Value {
        let file = self.beside(text);
        files::write_private(&file, text).unwrap();
        json!({"file": file})
    }

    fn user_files(&self, user: &str) -> Files {
        read_files(&self.0.dir().join("users"), &[user])
    }

    fn create(&mut self, manifest: &Manifest, origin: Origin<'_>) {
        self.apply(manifest);
        if let Some(arguments) = origin.restore_arguments() {
            self.restore(&arguments);
        }
        self.0.run();
    }

    fn apply(&self, manifest: &Manifest) {
        self.0.apply(&manifest.fields.join(", "), &manifest.user_documents());
    }

    fn change_admin_password(&self, password: &str, set_in_etcd: impl FnOnce()) {
        set_in_etcd();
        files::write_private(&self.0.dir().join("login/password"), password).unwrap();
    }

    fn back_up(&self, name: &str) -> String {
        let store = self.beside(name).display().to_string();
        succeed(&self.0, &["backup", "--skip-verification", "--store", &store]);
        store
    }

    fn restore_in_place(&self, backup: &Backup) {
        self.restore(&["restore", "--yes", "--store", &backup.store, "--identity", &backup.key_file]);
    }

    fn delete(&mut self) {
        succeed(&self.0, &["down", "--wipe", "--yes"]);
        assert_eq!(self.0.join(), Some(0), "{}", self.0.log());
    }
}
