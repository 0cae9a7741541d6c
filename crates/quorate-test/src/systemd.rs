//! Test hosts that boot Debian with systemd, which `scripts/testbed/manage-systemd-hosts` creates.

use std::{
    fs::File,
    path::{Path, PathBuf},
    process::Command,
};

use crate::hosts::{Hosts, succeeded};

/// Returns the package to test instead of the binary that cargo built.
pub fn package() -> Option<PathBuf> {
    std::env::var_os("QUORATE_TEST_PACKAGE")
        .filter(|path| !path.is_empty())
        .map(PathBuf::from)
}

impl Hosts {
    /// Creates hosts with systemd and without Quorate. The variable `DEBIAN` selects their release.
    pub fn with_systemd(count: usize) -> Self {
        Self::with_debian(&std::env::var("DEBIAN").unwrap_or_default(), count)
    }

    /// Like `with_systemd`, for the release `12` or `13`.
    pub fn with_debian(release: &str, count: usize) -> Self {
        let mut hosts =
            Self::create("scripts/testbed/manage-systemd-hosts", &[("DEBIAN", release)], 140..200, count);
        if let Some(package) = package() {
            let files = hosts.temp_dir.path().join("package");
            let output = Command::new("dpkg-deb").arg("--extract").args([&package, &files]).output();
            succeeded(output.unwrap());
            hosts.quorate = files.join("usr/bin/quorate");
        }
        hosts
    }

    /// Copies a file of this machine to a host, and makes it executable.
    pub fn install(&self, host: usize, file: &Path, to: &str) {
        let mut command =
            self.prepared(&["exec", &host.to_string(), "sh", "-ec", r#"cat >"$0"; chmod +x "$0""#, to]);
        succeeded(command.stdin(File::open(file).unwrap()).output().unwrap());
    }

    /// Runs `systemctl reboot` on the hosts at once, and waits until they have booted.
    pub fn reboot(&self, hosts: &[usize]) {
        let hosts: Vec<_> = hosts.iter().map(usize::to_string).collect();
        let mut arguments = vec!["reboot"];
        arguments.extend(hosts.iter().map(String::as_str));
        self.script(&arguments);
    }
}
