//! Runs `etcdutl`, and a temporary etcd that only its caller can access, on a private directory.

use std::{
    collections::BTreeSet,
    fs, io,
    net::Ipv4Addr,
    os::unix::process::ExitStatusExt,
    path::{Path, PathBuf},
    process::{self, Stdio},
    sync::Arc,
    time::Duration,
};

use futures::{FutureExt, future::OptionFuture};
use jiff::Timestamp;
use quorate_etcd::{Credentials, CredentialsError, Endpoint, Failure, MemberClient, http::Http, tls_config};
use quorate_pki::{Ca, PkiError, Request};
use quorate_plan::{
    MemberName, Report,
    evidence::{exit_cause, shorten},
};
use quorate_util::{
    cgroup::{Cgroup, GO_MEMORY_PERCENT},
    files::{self, FileError},
    subprocess::{self, Watchdog},
};
use rustix::process::{Pid, Signal, kill_process};
use tokio::{net::TcpSocket, process::Child};

use super::{database::DATABASE, retry::retry_on_timeout};
use crate::large_files;

/// The user with all permissions when authentication is enabled. etcd uses the common name of a client
/// certificate as the user name.
const ROOT: &str = "root";
/// The temporary certificates are valid from 1970 on, so that a clock that jumps does not invalidate them. Nothing
/// but the one etcd process trusts them.
const CERTIFICATES_ISSUED: Timestamp = Timestamp::UNIX_EPOCH;
const CERTIFICATE_VALIDITY: Duration = Duration::from_secs(250 * 365 * 24 * 3600);
/// How long etcd may take to become ready. It reads its whole database first.
const START_TIMEOUT: Duration = Duration::from_secs(600);
/// How long etcd may take to write its database and exit.
const STOP_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The subdirectory with the certificates and logs of a temporary etcd.
const PRIVATE_DIR: &str = "alone";

/// An error running `etcdutl` or the temporary etcd.
#[derive(Debug, thiserror::Error)]
pub enum ToolError {
    /// `etcdutl` is not in the directory of this `etcd` binary.
    #[error("cannot find etcdutl next to {0}; copy it there from the etcd release")]
    NoEtcdutl(PathBuf),
    /// The binary cannot be started.
    #[error("cannot run {0}: {1}")]
    NotRun(PathBuf, #[source] io::Error),
    /// The binary exited with an error, or its output is invalid.
    #[error("{program} failed: {message}", program = .0.display(), message = .1)]
    Refused(PathBuf, String),
    /// etcd exited or timed out before it became ready.
    #[error("cannot start a temporary etcd on the data: {0}")]
    NotReady(String),
    /// etcd crashed or had to be killed, so its database may be incomplete.
    #[error("the temporary etcd did not shut down cleanly; try again")]
    NotStopped,
    /// The data is too large for the cluster's quota.
    #[error("the restored data is not used, because {0}")]
    OverQuota(String),
    /// A request to the temporary etcd failed.
    #[error(transparent)]
    Etcd(#[from] Failure),
    /// A file operation failed.
    #[error(transparent)]
    File(#[from] FileError),
    /// A certificate cannot be issued.
    #[error(transparent)]
    Pki(#[from] PkiError),
    /// A certificate cannot be loaded.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
}

/// The binaries of one etcd version.
#[derive(Debug, Clone)]
pub struct EtcdBinaries {
    /// The path of `etcd`.
    pub etcd: PathBuf,
    /// The path of `etcdutl`, in the same directory.
    pub etcdutl: PathBuf,
}

impl EtcdBinaries {
    /// Finds `etcdutl` in the directory of `etcd`.
    ///
    /// # Errors
    /// Returns an error if `etcdutl` does not exist there.
    pub fn locate(etcd: &Path) -> Result<Self, ToolError> {
        let etcdutl = etcd.with_file_name("etcdutl");
        if !etcdutl.is_file() {
            return Err(ToolError::NoEtcdutl(etcd.to_owned()));
        }
        Ok(Self { etcd: etcd.to_owned(), etcdutl })
    }

    /// Runs `etcdutl` and returns its stdout. `writes` names a large output file to flush while it is
    /// written.
    pub(crate) async fn etcdutl(
        &self,
        arguments: &[String],
        writes: Option<&Path>,
    ) -> Result<String, ToolError> {
        let mut command = subprocess::command(&self.etcdutl, arguments);
        let _watchdog = Watchdog::over(&mut command);
        let not_run = |error| ToolError::NotRun(self.etcdutl.clone(), error);
        let child = command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(not_run)?;

        let flushing = OptionFuture::from(writes.map(|file| large_files::while_writing(pid(&child), file)));
        let output = tokio::select! {
            biased;
            Some(never) = flushing => match never {},
            output = child.wait_with_output() => output.map_err(not_run)?,
        };
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }

        let cause = match String::from_utf8_lossy(&output.stderr).trim() {
            "" => output.status.to_string(),
            errors => error_line(errors),
        };
        Err(ToolError::Refused(self.etcdutl.clone(), cause))
    }
}

fn pid(child: &Child) -> Option<Pid> {
    Pid::from_raw(i32::try_from(child.id()?).ok()?)
}

/// Extracts the most relevant line from a process's error output.
fn error_line(output: &str) -> String {
    shorten(exit_cause(output).unwrap_or("no output"))
        .trim_start_matches("Error: ")
        .to_owned()
}

/// Returns the log and the standard error of a temporary etcd that failed to start in `dir`.
pub(crate) fn failure_log(dir: &Path) -> Result<String, FileError> {
    let read = |name| files::read(&dir.join(PRIVATE_DIR).join(name)).map(Option::unwrap_or_default);
    Ok(format!("{}\n{}", read("etcd.log")?, read("stderr.log")?))
}

/// A temporary single-member etcd that listens on loopback. Dropping this value kills the process, and so does
/// the death of this process.
pub struct TemporaryEtcd {
    child: Child,
    _watchdog: Option<Watchdog>,
    client: MemberClient,
    private_dir: PathBuf,
}

impl TemporaryEtcd {
    /// Starts etcd on `dir/data` with additional flags, and waits until it is ready.
    ///
    /// Only clients with a certificate from a newly generated CA can connect. The caller connects as root,
    /// because the data may have authentication enabled and the passwords are unknown.
    ///
    /// # Errors
    /// Returns an error if etcd does not become ready with this data.
    pub async fn start(
        binaries: &EtcdBinaries,
        name: &MemberName,
        dir: &Path,
        extra_flags: &[&str],
    ) -> Result<Self, ToolError> {
        // The type is erased, because the futures of the callers would exceed the compiler's depth limit.
        Self::start_with(binaries, name, dir, extra_flags, None).boxed().await
    }

    /// Like [`Self::start`]. With `bulk`, which holds environment variables, the client URL serves only gRPC. That halves
    /// etcd's CPU time for a request, because a TLS port that also serves HTTP passes gRPC through Go's HTTP server.
    pub(crate) async fn start_with(
        binaries: &EtcdBinaries,
        name: &MemberName,
        dir: &Path,
        extra_flags: &[&str],
        bulk: Option<&[(&str, &str)]>,
    ) -> Result<Self, ToolError> {
        let private_dir = dir.join(PRIVATE_DIR);
        let credentials = issue_certificates(&private_dir)?;

        let reserve = || reserve_port().map_err(|error| ToolError::NotRun(binaries.etcd.clone(), error));
        let reserved = [reserve()?, reserve()?, reserve()?];
        let [client_port, peer_port, http_port] = reserved.each_ref().map(|(port, _)| *port);
        // macOS lets no second socket bind a reserved port.
        #[cfg(not(target_os = "linux"))]
        drop(reserved);

        let endpoint = Endpoint {
            client_url: format!("https://127.0.0.1:{client_port}"),
            peer_url: format!("https://127.0.0.1:{peer_port}"),
            metrics_url: bulk.is_some().then(|| format!("https://127.0.0.1:{http_port}")),
        };
        let mut flags = etcd_flags(name, dir, &endpoint);
        flags.extend(extra_flags.iter().map(|&flag| flag.to_owned()));

        let stderr = fs::File::create(private_dir.join("stderr.log"))
            .map_err(|error| FileError::io("creating", &private_dir, error))?;
        let mut command = subprocess::command(&binaries.etcd, &flags);
        command.current_dir(dir).stdout(Stdio::null()).stderr(stderr).kill_on_drop(true);
        command.envs(bulk.unwrap_or_default().iter().copied());
        command.envs(go_memory_limit().map(|bytes| ("GOMEMLIMIT", bytes.to_string())));
        let watchdog = Watchdog::over(&mut command);
        let child = command
            .spawn()
            .map_err(|error| ToolError::NotRun(binaries.etcd.clone(), error))?;

        let client = MemberClient::new(endpoint, Http::with(credentials), None);
        let mut etcd = Self { child, _watchdog: watchdog, client, private_dir };
        etcd.wait_until_ready().await?;
        Ok(etcd)
    }

    async fn wait_until_ready(&mut self) -> Result<(), ToolError> {
        let ready = async {
            while !self.client.report().await.is_ok_and(|report| report.ready) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = ready => return Ok(()),
            exit = self.child.wait() => {
                // The log of a killed process says nothing about the cause.
                if exit.is_ok_and(|status| status.signal() == Some(Signal::KILL.as_raw())) {
                    return Err(ToolError::NotReady("it was killed, probably for lack of memory".into()));
                }
            }
            () = tokio::time::sleep(START_TIMEOUT) => {}
        }

        let read = |name| fs::read_to_string(self.private_dir.join(name)).unwrap_or_default();
        let log = format!("{}\n{}", read("etcd.log"), read("stderr.log"));
        Err(ToolError::NotReady(error_line(&log)))
    }

    /// Returns a client that is authenticated as root.
    pub fn client(&self) -> &MemberClient {
        &self.client
    }

    /// Returns the member's status.
    ///
    /// # Errors
    /// Returns an error if etcd does not respond.
    pub async fn report(&self) -> Result<Report, Failure> {
        retry_on_timeout(|| self.client.report()).await
    }

    /// Returns whether authentication is enabled.
    pub(crate) async fn has_authentication(&self) -> Result<bool, Failure> {
        Ok(retry_on_timeout(|| self.client.auth_status()).await?.0)
    }

    /// Disarms all alarms and returns their names. Alarms of former members would otherwise block writes.
    ///
    /// # Errors
    /// Returns an error if etcd does not respond.
    pub async fn disarm(&self) -> Result<BTreeSet<String>, Failure> {
        let mut disarmed = BTreeSet::new();
        for (member, alarm) in retry_on_timeout(|| self.client.alarms()).await? {
            retry_on_timeout(|| self.client.disarm(member, &alarm)).await?;
            disarmed.insert(alarm);
        }
        Ok(disarmed)
    }

    /// Stops etcd gracefully, so that its data is complete, and deletes its certificates and logs.
    ///
    /// # Errors
    /// Returns an error if the files cannot be deleted.
    pub async fn stop(self) -> Result<(), ToolError> {
        self.shut_down().await.map(drop)
    }

    /// Stops etcd, and moves its database to `file`. That database has every change, so the WAL is not needed.
    pub(crate) async fn into_database(self, file: &Path) -> Result<(), ToolError> {
        let database = self.private_dir.with_file_name(DATABASE);
        if !self.shut_down().await? {
            return Err(ToolError::NotStopped);
        }

        Ok(files::rename(&database, file)?)
    }

    /// Returns whether etcd has shut down by itself, which commits all changes to its database.
    async fn shut_down(mut self) -> Result<bool, ToolError> {
        // The child has not been reaped, so its PID cannot have been reused.
        if let Some(pid) = pid(&self.child) {
            let _ = kill_process(pid, Signal::TERM);
        }
        let exit = tokio::time::timeout(STOP_TIMEOUT, self.child.wait()).await;
        if exit.is_err() {
            let _ = self.child.kill().await;
        }
        files::remove_dir(&self.private_dir)?;

        // After its shutdown, etcd raises the signal again.
        Ok(
            matches!(exit, Ok(Ok(status)) if status.success() || status.signal() == Some(Signal::TERM.as_raw())),
        )
    }
}

/// Returns Go's share of this container's memory limit. Go would otherwise let its heap grow to twice the live data, and
/// be killed under a limit at which a member serves the same data.
fn go_memory_limit() -> Option<u64> {
    Some(Cgroup::for_process(process::id())?.memory_limit()? / 100 * GO_MEMORY_PERCENT)
}

/// Writes a new CA's certificate and a server certificate to `private_dir`, and returns the credentials of root.
fn issue_certificates(private_dir: &Path) -> Result<Credentials, ToolError> {
    let ca = Ca::generate("quorate", CERTIFICATES_ISSUED, CERTIFICATE_VALIDITY)?;
    let issue = |name: &str, names: &[&str]| {
        let names = names.iter().map(|&name| name.to_owned()).collect();
        let request = Request { common_name: name.to_owned(), names };
        ca.issue(&request, CERTIFICATES_ISSUED, CERTIFICATE_VALIDITY)
    };

    let server = issue("etcd", &["127.0.0.1"])?;
    fs::create_dir_all(private_dir).map_err(|error| FileError::io("creating", private_dir, error))?;
    files::write(&private_dir.join("ca.crt"), ca.certificate())?;
    files::write(&private_dir.join("server.crt"), &server.certificate)?;
    files::write_private(&private_dir.join("server.key"), server.key.reveal())?;

    let root = issue(ROOT, &[])?;
    let config = tls_config(ca.certificate(), Some((&root.certificate, &root.key)))?;
    Ok(Credentials { client: Some(Arc::new(config)), ..Credentials::default() })
}

fn etcd_flags(name: &MemberName, dir: &Path, endpoint: &Endpoint) -> Vec<String> {
    let file = |name: &str| dir.join(PRIVATE_DIR).join(name).display().to_string();
    let mut flags = vec![
        ("name", name.0.clone()),
        ("data-dir", dir.join("data").display().to_string()),
        ("listen-client-urls", endpoint.client_url.clone()),
        ("advertise-client-urls", endpoint.client_url.clone()),
        ("listen-peer-urls", endpoint.peer_url.clone()),
        ("cert-file", file("server.crt")),
        ("key-file", file("server.key")),
        ("trusted-ca-file", file("ca.crt")),
        ("client-cert-auth", "true".to_owned()),
        // Another user of the machine could otherwise send Raft messages.
        ("peer-cert-file", file("server.crt")),
        ("peer-key-file", file("server.key")),
        ("peer-trusted-ca-file", file("ca.crt")),
        ("peer-client-cert-auth", "true".to_owned()),
        // Each start begins with an election.
        ("heartbeat-interval", "10".to_owned()),
        ("election-timeout", "50".to_owned()),
        // Disable the quota, so that a database of any size can be opened.
        ("quota-backend-bytes", "-1".to_owned()),
        ("logger", "zap".to_owned()),
        ("log-level", "warn".to_owned()),
        // etcd reads this flag as a list of URLs, so the path is relative to its working directory.
        ("log-outputs", format!("{PRIVATE_DIR}/etcd.log")),
    ];
    if let Some(url) = &endpoint.metrics_url {
        flags.push(("listen-client-http-urls", url.clone()));
    }

    flags.into_iter().map(|(name, value)| format!("--{name}={value}")).collect()
}

/// Returns a free port, and a socket that keeps the kernel from assigning the port to another program. etcd can still
/// listen there, because both sockets allow reuse and this one does not listen.
///
/// # Errors
/// Fails if no socket can be bound.
pub fn reserve_port() -> io::Result<(u16, TcpSocket)> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
    Ok((socket.local_addr()?.port(), socket))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_failure_without_output_has_the_exit_status() {
        let binaries = EtcdBinaries { etcd: PathBuf::new(), etcdutl: "/bin/sh".into() };
        let error = binaries
            .etcdutl(&["-c".into(), "kill -s KILL $$".into()], None)
            .await
            .unwrap_err();
        assert!(error.to_string().contains("SIGKILL"), "{error}");
    }

    #[tokio::test]
    async fn a_killed_etcd_is_not_explained_by_its_log() {
        let dir = tempfile::tempdir().unwrap();
        let etcd = dir.path().join("etcd");
        let script = format!(
            "printf '#!/bin/sh\necho harmless >&2; kill -s KILL $$' >'{0}'; chmod +x '{0}'",
            etcd.display()
        );
        // A file that this process has written could still be open in a child of another test.
        assert!(process::Command::new("sh").args(["-c", &script]).status().unwrap().success());

        let binaries = EtcdBinaries { etcd, etcdutl: PathBuf::new() };
        let error = TemporaryEtcd::start(&binaries, &MemberName("a".into()), dir.path(), &[])
            .await
            .err()
            .unwrap();
        assert!(error.to_string().ends_with("for lack of memory"), "{error}");
    }

    #[test]
    fn a_reserved_port_is_taken_but_etcd_can_listen_on_it() {
        let (port, _reservation) = reserve_port().unwrap();
        assert!(TcpSocket::new_v4().unwrap().bind((Ipv4Addr::LOCALHOST, port).into()).is_err());
        std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
    }
}
