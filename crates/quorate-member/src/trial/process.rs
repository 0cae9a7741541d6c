//! The etcd process of one trial.

use std::{
    ffi::OsString,
    fs, io,
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::{Path, PathBuf},
    process::{self, Stdio},
    time::Duration,
};

use quorate_backup::reserve_port;
use quorate_etcd::Endpoint;
use quorate_plan::{
    Side, Sides, TrialError,
    evidence::{exit_cause, shorten},
    options::REFUSED_FLAGS,
};
use quorate_util::subprocess::{self, Watchdog};
use tokio::{io::AsyncReadExt, process::Child, time::sleep};

use super::{
    client::{POLL_INTERVAL, until_serving},
    tls::{ServerKey, TrialCa, flag_prefix},
};
use crate::space::space;

/// How long an empty etcd may take to serve. It detects a hang, and is no speed limit.
const TIMEOUT: Duration = Duration::from_secs(180);
/// The space for the two WAL files that etcd preallocates, and as much again for the running member.
const DISK_BYTES: u64 = 256_000_000;
/// The maximum size of the log in bytes. A start at the level `debug` writes less than a tenth of this.
const LOG_LIMIT: u64 = 1 << 20;

/// The parts of a command that the trial keeps.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Subject {
    binary: PathBuf,
    /// When the binary or its permissions last changed.
    changed: Option<(i64, i64)>,
    flags: Vec<String>,
    environment: Vec<(OsString, OsString)>,
    /// The key of each side that has TLS.
    keys: Sides<Option<ServerKey>>,
}

impl Subject {
    pub(super) fn from_command(start: &process::Command) -> Self {
        let mut flags: Vec<_> = start.get_args().map(|flag| flag.to_string_lossy().into_owned()).collect();
        let keys = Sides::each(|side| {
            let prefix = flag_prefix(side);
            let certificate = flag_value(&flags, &format!("{prefix}cert-file"))?;
            let key = flag_value(&flags, &format!("{prefix}key-file"))?;
            Some(ServerKey::for_member(certificate, key))
        });
        flags.retain(|flag| !REFUSED_FLAGS.iter().any(|managed| managed.flags.contains(&flag_name(flag))));

        let variables = start
            .get_envs()
            .filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned())));
        Self {
            binary: start.get_program().into(),
            changed: fs::metadata(start.get_program())
                .ok()
                .map(|file| (file.ctime(), file.ctime_nsec())),
            flags,
            environment: variables.collect(),
            keys,
        }
    }

    /// Has etcd only parse its flags and its environment.
    pub(super) async fn parse(&self, working_dir: &Path) -> Result<(), TrialError> {
        let mut etcd = self.spawn(working_dir, &["--version".to_owned()])?;
        tokio::select! {
            exit = etcd.wait() => match exit? {
                exit if exit.status.success() => Ok(()),
                exit => Err(exit.into()),
            },
            error = until_timeout() => Err(error),
        }
    }

    /// Runs etcd until it has served its clients.
    pub(super) async fn serve(&self, working_dir: &Path, scratch: &Scratch) -> Result<(), TrialError> {
        let (peer_port, _peer_reservation) = reserve_port().map_err(not_tried)?;
        let (client_port, _client_reservation) = reserve_port().map_err(not_tried)?;
        let (metrics_port, _metrics_reservation) = reserve_port().map_err(not_tried)?;
        let metrics_url = format!("http://127.0.0.1:{metrics_port}");
        let endpoint = Endpoint {
            client_url: self.url(Side::Client, client_port),
            peer_url: self.url(Side::Peer, peer_port),
            metrics_url: None,
        };

        let ca = TrialCa::generate().map_err(not_tried)?;
        let clients = ca.clients().map_err(not_tried)?;
        let mut flags = isolation_flags(&scratch.0, &endpoint, &metrics_url);
        for side in Side::ALL {
            if let Some(key) = self.keys.get(side) {
                flags.extend(ca.set_up_server(side, key, &scratch.0).map_err(not_tried)?);
            }
        }

        let mut etcd = self.spawn(working_dir, &flags)?;
        let result = tokio::select! {
            biased;
            exit = etcd.wait() => exit.and_then(|exit| Err(exit.into())),
            result = until_serving(&endpoint, &metrics_url, &clients) => result,
            error = scratch.until_gone() => Err(error),
            error = until_timeout() => Err(error),
        };

        // The process must be gone before its directory is deleted. It may have exited already.
        let _ = etcd.child.kill().await;
        scratch.check()?;
        result
    }

    fn url(&self, side: Side, port: u16) -> String {
        let scheme = if self.keys.get(side).is_some() { "https" } else { "http" };
        format!("{scheme}://127.0.0.1:{port}")
    }

    fn spawn(&self, working_dir: &Path, more_flags: &[String]) -> Result<Etcd, TrialError> {
        let mut command = subprocess::command(&self.binary, &self.flags);
        command.args(more_flags).env_clear().envs(self.environment.iter().cloned());
        command.stdout(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true);
        // A flag may name a file by a relative path.
        if working_dir.join(".").is_dir() {
            command.current_dir(working_dir);
        }

        let watchdog = Watchdog::over(&mut command);
        let child = command.spawn().map_err(|error| {
            let cause = format!("cannot run {}: {error}", self.binary.display());
            match error.kind() {
                io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied => TrialError::Rejected(cause),
                _ => TrialError::Unknown(cause),
            }
        })?;
        Ok(Etcd { child, _watchdog: watchdog })
    }
}

/// A process that is killed when this value is dropped.
struct Etcd {
    child: Child,
    _watchdog: Option<Watchdog>,
}

impl Etcd {
    async fn wait(&mut self) -> Result<Exit, TrialError> {
        let mut log = Vec::new();
        if let Some(stderr) = self.child.stderr.take() {
            stderr.take(LOG_LIMIT).read_to_end(&mut log).await.map_err(not_tried)?;
        }

        let status = self.child.wait().await.map_err(not_tried)?;
        Ok(Exit { status, log: String::from_utf8_lossy(&log).into_owned() })
    }
}

struct Exit {
    status: process::ExitStatus,
    log: String,
}

impl From<Exit> for TrialError {
    fn from(Exit { status, log }: Exit) -> Self {
        if status.code().is_none() {
            return Self::Unknown(format!("etcd was killed in a trial ({status})"));
        }

        // Go's flag parser prints its error first, and then the usage.
        let flag_error = log.lines().next().filter(|line| line.starts_with("invalid "));
        Self::Rejected(match flag_error.or_else(|| exit_cause(&log)) {
            Some(line) => format!("etcd exits in a trial; last log line: {}", shorten(line)),
            None => format!("etcd exits in a trial ({status})"),
        })
    }
}

/// The directory of a trial. Its name is fixed, so that what a crash has left can be deleted.
pub(crate) struct Scratch(PathBuf);

impl Scratch {
    const NAME: &str = "trial";

    /// Returns `None` if `parent` has no room for a trial.
    pub(super) fn create(parent: &Path) -> Option<Self> {
        Self::delete_leftover(parent);
        if space(parent).is_some_and(|space| space.available < DISK_BYTES) {
            return None;
        }

        let dir = parent.join(Self::NAME);
        fs::DirBuilder::new().mode(0o700).create(&dir).ok()?;
        Some(Self(dir))
    }

    /// Deletes the directory of a trial that was interrupted.
    pub(crate) fn delete_leftover(parent: &Path) {
        drop(Self(parent.join(Self::NAME)));
    }

    /// A member can be removed during its trial, which then proves nothing.
    fn check(&self) -> Result<(), TrialError> {
        fs::metadata(&self.0)
            .map(drop)
            .map_err(|error| not_tried(format!("{}: {error}", self.0.display())))
    }

    async fn until_gone(&self) -> TrialError {
        loop {
            sleep(POLL_INTERVAL).await;
            if let Err(error) = self.check() {
                return error;
            }
        }
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Returns the flags that take the place of the managed flags, except those for TLS.
fn isolation_flags(dir: &Path, endpoint: &Endpoint, metrics_url: &str) -> Vec<String> {
    let Endpoint { client_url, peer_url, .. } = endpoint;
    vec![
        "--name=trial".to_owned(),
        format!("--data-dir={}", dir.join("etcd").display()),
        format!("--initial-cluster=trial={peer_url}"),
        format!("--listen-peer-urls={peer_url}"),
        format!("--initial-advertise-peer-urls={peer_url}"),
        format!("--listen-client-urls={client_url}"),
        format!("--advertise-client-urls={client_url}"),
        format!("--listen-metrics-urls={metrics_url}"),
        // A sync would delay the running member's writes on the same disk.
        "--unsafe-no-fsync=true".to_owned(),
        // The spec's timing is validated, and may make the first election take a minute.
        "--heartbeat-interval=10".to_owned(),
        "--election-timeout=50".to_owned(),
    ]
}

fn flag_name(flag: &str) -> &str {
    flag.trim_start_matches('-').split('=').next().unwrap_or_default()
}

fn flag_value<'f>(flags: &'f [String], name: &str) -> Option<&'f str> {
    let (_, value) = flags.iter().find(|flag| flag_name(flag) == name)?.split_once('=')?;
    Some(value)
}

async fn until_timeout() -> TrialError {
    sleep(TIMEOUT).await;
    TrialError::Unknown(format!("etcd does not serve within {} s in a trial", TIMEOUT.as_secs()))
}

fn not_tried(error: impl std::fmt::Display) -> TrialError {
    TrialError::Unknown(format!("cannot run a trial: {error}"))
}
