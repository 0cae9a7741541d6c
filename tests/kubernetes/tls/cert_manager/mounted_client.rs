//! A TLS client under load that gets the client Secret as a Pod does: in a directory whose files change all at once.

use std::{cell::RefCell, collections::BTreeMap, fs, os::unix::fs::symlink};

use quorate_test::{
    kubernetes::{
        clients::{self, Direction},
        namespace::{TestNamespace, secret},
    },
    load::Load,
};
use tempfile::TempDir;

/// The client Secret of the cluster `demo`, in a directory.
pub struct Mount<'n> {
    namespace: &'n TestNamespace,
    dir: TempDir,
    current: RefCell<BTreeMap<String, String>>,
}

impl<'n> Mount<'n> {
    pub fn new(namespace: &'n TestNamespace) -> Self {
        let mount = Self { namespace, dir: tempfile::tempdir().unwrap(), current: RefCell::default() };
        for file in ["name", "ca.crt", "client.crt", "client.key"] {
            symlink(format!("..data/{file}"), mount.dir.path().join(file)).unwrap();
        }
        mount.refresh();
        mount
    }

    /// Updates the files if the Secret has changed.
    pub fn refresh(&self) {
        let data = secret(self.namespace, "demo-client").unwrap();
        let previous = self.current.replace(data.clone());
        if previous != data {
            let files = tempfile::tempdir_in(&self.dir).unwrap().keep();
            let link = self.dir.path().join("..new");
            clients::fetch(self.namespace, &files);
            symlink(files, &link).unwrap();
            fs::rename(link, self.dir.path().join("..data")).unwrap();
        }
    }

    pub fn load(&self) -> Load {
        clients::load(self.namespace, 5, Direction::Tls, &self.dir)
    }
}
