//! The registrator as a child process.

use std::{
    fs::File,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};

use crate::HANG_TIMEOUT;

/// A running registrator, which is killed on drop.
pub struct RegistratorProcess {
    child: Child,
    log: PathBuf,
}

impl RegistratorProcess {
    /// Starts a registrator with host name `host1` and address 10.9.17.201, unless `arguments` overrides
    /// them.
    pub fn start(
        binary: &str,
        dir: &Path,
        docker: &str,
        arguments: &[&str],
        environment: &[(&str, &str)],
    ) -> Self {
        let number = std::fs::read_dir(dir).unwrap().count();
        let log = dir.join(format!("registrator-{number}.log"));
        let output = File::create(&log).unwrap();

        let child = Command::new(binary)
            .args(["-ip=10.9.17.201", "-host-name=host1"])
            .args(arguments)
            .env_clear()
            .env("DOCKER_HOST", docker)
            .envs(environment.iter().copied())
            .stdin(Stdio::null())
            .stdout(output.try_clone().unwrap())
            .stderr(output)
            .spawn()
            .unwrap();

        Self { child, log }
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Waits until the log contains `text` at least `count` times.
    pub async fn wait_for_log(&self, text: &str, count: usize) {
        super::eventually(text, async || self.log().matches(text).count() >= count).await;
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    /// Sends SIGTERM and waits for the process to exit.
    pub fn terminate(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.wait()
    }

    /// Waits for the process to exit.
    pub fn wait(&mut self) -> ExitStatus {
        let start = Instant::now();
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                return status;
            }

            assert!(start.elapsed() < HANG_TIMEOUT, "the registrator did not exit; log:\n{}", self.log());
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Returns a field of `/proc/PID/status`, in KiB.
    pub fn memory(&self, field: &str) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id())).unwrap();
        let value = status.lines().find_map(|line| line.strip_prefix(field)).unwrap();
        value.trim_start_matches(':').trim().trim_end_matches(" kB").parse().unwrap()
    }
}

impl Drop for RegistratorProcess {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            eprintln!("--- {} ---\n{}", self.log.display(), self.log());
        }
    }
}
