//! Runs real clients against a cluster in local mode.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Child, Command},
    time::Duration,
};

use crate::up::Up;

/// Detects a hang in the startup of a large client, or in an operation that restarts the members several times.
pub const CHANGE_TIMEOUT: Duration = Duration::from_secs(400);

pub const AUTHENTICATION: &str = "auth: {mode: Enabled}";
pub const SERVER_ONLY: &str = "auth: {mode: Enabled}, tls: {client: {serverOnly: true}}";

/// Starts a cluster with these spec fields and users, and waits until authentication is enabled.
pub fn start(up: &mut Up, fields: &str, users: &str) {
    up.apply(fields, users);
    up.run();
    up.wait("authentication", CHANGE_TIMEOUT, |status| {
        status.is("Ready") && status.condition("AuthReady").is_some_and(|auth| auth.reason == "Enabled")
    });
}

/// Returns the directory with a user's credentials.
pub fn credentials(up: &Up, user: &str) -> PathBuf {
    up.dir().join("users").join(user)
}

pub fn read(dir: &Path, name: &str) -> String {
    fs::read_to_string(dir.join(name)).unwrap_or_else(|error| panic!("{}/{name}: {error}", dir.display()))
}

/// A CA rotation, as one user sees it.
pub struct Rotation {
    pub dir: PathBuf,
    old_ca: String,
}

impl Rotation {
    pub fn request(up: &Up, user: &str) -> Self {
        let dir = credentials(up, user);
        let old_ca = read(&dir, "ca.crt");
        up.succeed(&["rotate-certificates"]);
        Self { dir, old_ca }
    }

    pub fn wait_for_new_ca(&self, up: &Up) {
        up.wait("the new CA in ca.crt", CHANGE_TIMEOUT, |_| read(&self.dir, "ca.crt") != self.old_ca);
    }

    /// Waits until neither the user nor any member trusts the old CA.
    pub fn wait(&self, up: &Up) {
        up.wait("the end of the CA rotation", CHANGE_TIMEOUT, |status| {
            let trusts_old_ca = read(&self.dir, "ca.crt").contains(&self.old_ca);
            let is_rotated = status
                .condition("CertificatesReady")
                .is_some_and(|condition| condition.reason != "Rotating");
            !trusts_old_ca && is_rotated && status.updated_members == status.size && status.is("Ready")
        });
    }
}

/// A client's process. It is killed on drop, and its log is printed if the test failed.
pub struct Process {
    pub child: Child,
    log: PathBuf,
}

impl Process {
    pub fn start(command: &mut Command, log: PathBuf) -> Self {
        let file = fs::File::options().create(true).append(true).open(&log).unwrap();
        let child = command.stdout(file.try_clone().unwrap()).stderr(file).spawn();
        Self { child: child.unwrap_or_else(|error| panic!("{command:?}: {error}")), log }
    }

    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("{}:\n{}", self.log.display(), self.log());
        }
    }
}
