//! Tries the command that would start a member, while that member keeps running.
//!
//! The trial runs the same binary, flags and environment until etcd serves. It replaces only the flags that Quorate manages, so
//! that this etcd has an empty directory, loopback ports, self-signed certificates and a cluster of its own.

use std::{
    ffi::OsString,
    fmt, fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::{self, Stdio},
    time::Duration,
};

use quorate_backup::reserve_port;
use quorate_etcd::http::Http;
use quorate_plan::{
    TrialError,
    evidence::{exit_cause, shorten},
    options::REFUSED_FLAGS,
};
use quorate_util::{
    cgroup::Cgroup,
    subprocess::{self, Watchdog},
};
use tokio::{
    io::AsyncReadExt,
    process::Command,
    sync::Mutex,
    time::{Instant, sleep},
};

use crate::{readyz::EtcdReadiness, space::space};

/// How long etcd may take to serve.
pub const TRIAL_TIMEOUT: Duration = Duration::from_secs(7);
/// How long a pass is reused: for the whole rolling update of a small cluster.
const PASS_VALIDITY: Duration = Duration::from_secs(30);
/// How long a failure is reused: for all members in one reconcile pass.
const FAILURE_VALIDITY: Duration = Duration::from_secs(3);
/// The space for the two WAL files that etcd preallocates, and as much again for the running member.
const DISK_BYTES: u64 = 256_000_000;
/// The memory for an empty etcd, with a margin. Beyond the limit, the kernel might kill the running member.
const MEMORY_BYTES: u64 = 64 << 20;
/// The interval between readiness checks.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// etcd sets up its client servers after it has become ready, and can still exit then.
const CLIENT_SETUP: Duration = Duration::from_millis(100);
/// The maximum size of the log in bytes. A start at the level `debug` writes less than a tenth of this.
const LOG_LIMIT: u64 = 1 << 20;

/// Runs one trial at a time, and remembers the last result.
#[derive(Default)]
pub struct TrialRunner(Mutex<Option<Finished>>);

struct Finished {
    subject: Subject,
    result: Result<(), TrialError>,
    expires: Instant,
}

/// The parts of a command that the trial keeps.
#[derive(PartialEq, Eq)]
struct Subject {
    binary: PathBuf,
    /// When the binary or its permissions last changed.
    changed: Option<(i64, i64)>,
    flags: Vec<String>,
    environment: Vec<(OsString, OsString)>,
    peer_tls: bool,
    client_tls: bool,
}

/// The environment may contain secrets.
impl fmt::Debug for TrialRunner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TrialRunner").finish_non_exhaustive()
    }
}

impl TrialRunner {
    /// Tries `start`, a command from [`subprocess`], with its data in a temporary subdirectory of `parent`.
    ///
    /// The running member comes first. Without room in `parent`, etcd only parses its flags and its environment, and close
    /// to the memory limit, nothing is tried.
    ///
    /// # Errors
    /// Returns why etcd does not serve.
    pub async fn run(&self, start: &Command, parent: Option<&Path>) -> Result<(), TrialError> {
        let start = start.as_std();
        let not_run = |error: io::Error| {
            let cause = format!("cannot run {}: {error}", start.get_program().display());
            match error.kind() {
                io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied => TrialError::Rejected(cause),
                _ => TrialError::Unknown(cause),
            }
        };
        let subject = Subject::of(start);
        let mut last = self.0.lock().await;
        if let Some(last) =
            last.as_ref().filter(|last| last.subject == subject && Instant::now() < last.expires)
        {
            return last.result.clone();
        }
        if lacks_memory() {
            return Ok(());
        }
        let scratch = parent.and_then(Scratch::create);
        let result = subject.run(start.get_current_dir(), scratch.as_ref()).await.map_err(not_run)?;
        let validity = if result.is_ok() { PASS_VALIDITY } else { FAILURE_VALIDITY };
        // Another member may have room for a complete trial.
        *last =
            scratch.map(|_| Finished { subject, result: result.clone(), expires: Instant::now() + validity });
        result
    }
}

impl Subject {
    fn of(start: &process::Command) -> Self {
        let mut flags: Vec<_> = start.get_args().map(|flag| flag.to_string_lossy().into_owned()).collect();
        let [peer_tls, client_tls] =
            ["peer-cert-file", "cert-file"].map(|name| flags.iter().any(|flag| name_of(flag) == name));
        flags.retain(|flag| !REFUSED_FLAGS.iter().any(|managed| managed.flags.contains(&name_of(flag))));
        let variables =
            start.get_envs().filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned())));
        Self {
            binary: start.get_program().into(),
            changed: fs::metadata(start.get_program()).ok().map(|file| (file.ctime(), file.ctime_nsec())),
            flags,
            environment: variables.collect(),
            peer_tls,
            client_tls,
        }
    }

    async fn run(
        &self,
        working_dir: Option<&Path>,
        scratch: Option<&Scratch>,
    ) -> io::Result<Result<(), TrialError>> {
        let reserved = [reserve_port()?, reserve_port()?, reserve_port()?];
        let ports @ [.., metrics] = reserved.each_ref().map(|(port, _)| *port);
        let flags = match scratch {
            Some(Scratch(dir)) => [self.flags.clone(), self.isolation(dir, ports)].concat(),
            None => [self.flags.clone(), vec!["--version".to_owned()]].concat(),
        };
        let mut command = subprocess::command(&self.binary, &flags);
        command.env_clear().envs(self.environment.iter().cloned());
        // A flag may name a file by a relative path.
        command.current_dir(working_dir.filter(|dir| dir.join(".").is_dir()).unwrap_or(Path::new(".")));
        let _watchdog = Watchdog::over(&mut command);
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true).spawn()?;
        let (mut log, stderr) = (Vec::new(), child.stderr.take());
        let exit = async {
            if let Some(stderr) = stderr {
                stderr.take(LOG_LIMIT).read_to_end(&mut log).await?;
            }
            child.wait().await
        };
        let result = tokio::select! {
            biased;
            status = exit => match status? {
                status if status.success() && scratch.is_none() => Ok(()),
                status if status.code().is_none() => {
                    Err(TrialError::Unknown(format!("etcd was killed in a trial ({status})")))
                }
                status => Err(TrialError::Rejected(match cause(&String::from_utf8_lossy(&log)) {
                    Some(line) => format!("etcd exits in a trial; last log line: {}", shorten(line)),
                    None => format!("etcd exits in a trial ({status})"),
                })),
            },
            () = until_serving(metrics) => Ok(()),
            () = sleep(TRIAL_TIMEOUT) => {
                Err(TrialError::Unknown(format!("etcd does not serve within {TRIAL_TIMEOUT:?} in a trial")))
            }
        };
        // The process must be gone before its directory is deleted. It may have exited already.
        let _ = child.kill().await;
        Ok(result)
    }

    /// Returns the flags that take the place of the managed flags.
    fn isolation(&self, dir: &Path, [peer, client, metrics]: [u16; 3]) -> Vec<String> {
        let url = |tls: bool, port: u16| format!("http{}://127.0.0.1:{port}", if tls { "s" } else { "" });
        let (peer, client) = (url(self.peer_tls, peer), url(self.client_tls, client));
        vec![
            "--name=trial".to_owned(),
            format!("--data-dir={}", dir.display()),
            format!("--initial-cluster=trial={peer}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--listen-client-urls={client}"),
            format!("--advertise-client-urls={client}"),
            format!("--listen-metrics-urls={}", url(false, metrics)),
            format!("--peer-auto-tls={}", self.peer_tls),
            format!("--auto-tls={}", self.client_tls),
            // A sync would delay the running member's writes on the same disk.
            "--unsafe-no-fsync=true".to_owned(),
            // The spec's timing is validated, and may make the first election take a minute.
            "--heartbeat-interval=10".to_owned(),
            "--election-timeout=50".to_owned(),
        ]
    }
}

/// The data directory of a trial. Its name is fixed, so that the next trial deletes what a crash has left.
struct Scratch(PathBuf);

impl Scratch {
    fn create(parent: &Path) -> Option<Self> {
        let dir = parent.join("trial");
        drop(Self(dir.clone()));
        let has_room = space(parent).is_none_or(|space| space.available >= DISK_BYTES);
        (has_room && fs::create_dir(&dir).is_ok()).then(|| Self(dir))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

fn name_of(flag: &str) -> &str {
    flag.trim_start_matches('-').split('=').next().unwrap_or_default()
}

fn lacks_memory() -> bool {
    let free = |cgroup: Cgroup| Some(cgroup.memory_limit()?.saturating_sub(cgroup.unreclaimable_memory()?));
    Cgroup::of(process::id()).and_then(free).is_some_and(|free| free < MEMORY_BYTES)
}

async fn until_serving(metrics_port: u16) {
    let (http, url) = (Http::new(), format!("http://127.0.0.1:{metrics_port}"));
    while EtcdReadiness::probe(&http, &format!("{url}/readyz"), TRIAL_TIMEOUT).await != EtcdReadiness::Serves
    {
        sleep(POLL_INTERVAL).await;
    }
    sleep(CLIENT_SETUP).await;
}

/// Go's flag parser prints its error first, and then the usage.
fn cause(log: &str) -> Option<&str> {
    log.lines().next().filter(|line| line.starts_with("invalid ")).or_else(|| exit_cause(log))
}
