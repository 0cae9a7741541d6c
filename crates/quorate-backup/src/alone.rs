//! etcd's programs on a folder of one's own: `etcdutl`, and an etcd that nobody but its caller reaches.

use std::{
    collections::BTreeSet,
    fs, io,
    net::{Ipv4Addr, TcpListener},
    path::{Path, PathBuf},
    process::Stdio,
    sync::Arc,
    time::Duration,
};

use futures::future::OptionFuture;
use jiff::Timestamp;
use quorate_etcd::{Credentials, CredentialsError, Endpoint, Failure, MemberClient, http::Http, tls_config};
use quorate_pki::{Authority, PkiError, Request};
use quorate_plan::{
    MemberName, Report,
    evidence::{shorten, telling_line},
};
use quorate_util::{
    files::{self, FileError},
    programs,
};
use rustix::process::{Pid, Signal, kill_process};
use rustls::ClientConfig;
use tokio::process::Child;

use super::{flush, retry::retry_on_timeout};

/// The user who may do everything while etcd's authentication is on. etcd takes the common name of a certificate for the user.
const ROOT: &str = "root";
/// A user that no cluster has.
const NOBODY: &str = "quorate-nobody";
/// How long the certificates are good: longer than any database takes.
const DAY: Duration = Duration::from_secs(24 * 3600);
/// How long etcd may take to serve: it reads its whole database first.
const START_TIMEOUT: Duration = Duration::from_secs(600);
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Why one of the programs did not do its work.
#[derive(Debug, thiserror::Error)]
pub enum ToolError {
    /// There is no `etcdutl`.
    #[error("there is no etcdutl beside {0}: it comes with etcd, put it there")]
    NoEtcdutl(PathBuf),
    /// It can't be run.
    #[error("{0} can't be run: {1}")]
    NotRun(PathBuf, #[source] io::Error),
    /// It ended with an error.
    #[error("{program} refused it: {words}", program = .0.display(), words = .1)]
    Refused(PathBuf, String),
    /// etcd does not serve.
    #[error("etcd does not serve with this data: {0}")]
    Silent(String),
    /// It did not answer.
    #[error(transparent)]
    Etcd(#[from] Failure),
    /// A file can't be written.
    #[error(transparent)]
    File(#[from] FileError),
    /// A certificate can't be made.
    #[error(transparent)]
    Pki(#[from] PkiError),
    /// It can't be used.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
}

/// The programs of one version of etcd.
#[derive(Debug, Clone)]
pub struct Programs {
    /// `etcd`.
    pub etcd: PathBuf,
    /// `etcdutl`, which lies beside it.
    pub etcdutl: PathBuf,
}

impl Programs {
    /// Finds `etcdutl` beside `etcd`.
    ///
    /// # Errors
    /// When it is not there.
    pub fn beside(etcd: &Path) -> Result<Self, ToolError> {
        let etcdutl = etcd.with_file_name("etcdutl");
        if !etcdutl.is_file() {
            return Err(ToolError::NoEtcdutl(etcd.to_owned()));
        }
        Ok(Self { etcd: etcd.to_owned(), etcdutl })
    }

    /// Runs `etcdutl` and gives what it printed. `writes` is the large file that it makes, if any.
    pub(super) async fn etcdutl(
        &self,
        arguments: &[String],
        writes: Option<&Path>,
    ) -> Result<String, ToolError> {
        let mut command = programs::command(&self.etcdutl, arguments);
        let not_run = |error| ToolError::NotRun(self.etcdutl.clone(), error);
        let child = command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(not_run)?;
        let flushing = OptionFuture::from(writes.map(|file| flush::behind(pid(&child), file)));
        let output = tokio::select! {
            biased;
            Some(never) = flushing => match never {},
            output = child.wait_with_output() => output.map_err(not_run)?,
        };
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        let said = String::from_utf8_lossy(&output.stderr);
        Err(ToolError::Refused(self.etcdutl.clone(), words(&said)))
    }
}

fn pid(child: &Child) -> Option<Pid> {
    Pid::from_raw(i32::try_from(child.id()?).ok()?)
}

/// What went wrong, in one line.
fn words(said: &str) -> String {
    shorten(telling_line(said).unwrap_or("it said nothing")).trim_start_matches("Error: ").to_owned()
}

/// An etcd on the folder `data` below the given one, which is also where it works. It ends with this value.
pub struct Alone {
    child: Child,
    client: MemberClient,
    stranger: MemberClient,
    own: PathBuf,
}

impl Alone {
    /// Starts it with these flags more, and waits until it serves. Only who has the certificate that is made for it is let in, and
    /// that as root: the data may have authentication on, and users whose passwords nobody here knows.
    ///
    /// # Errors
    /// When it does not serve with this data.
    pub async fn start(
        programs: &Programs,
        name: &MemberName,
        folder: &Path,
        more: &[&str],
    ) -> Result<Self, ToolError> {
        let own = folder.join("alone");
        let authority = Authority::generate("quorate", Timestamp::now(), DAY)?;
        let issue = |name: &str, names: &[&str]| {
            let names = names.iter().map(|&name| name.to_owned()).collect();
            authority.issue(&Request { common_name: name.to_owned(), names }, Timestamp::now(), DAY)
        };
        let server = issue("etcd", &["127.0.0.1"])?;
        fs::create_dir_all(&own).map_err(|error| FileError::io("creating", &own, error))?;
        files::write(&own.join("ca.crt"), authority.certificate())?;
        files::write(&own.join("server.crt"), &server.certificate)?;
        files::write_private(&own.join("server.key"), server.key.reveal())?;
        let config = |user: &str| -> Result<ClientConfig, ToolError> {
            let user = issue(user, &[])?;
            Ok(tls_config(authority.certificate(), Some((&user.certificate, &user.key)))?)
        };
        let [client_port, peer_port] =
            free_ports().map_err(|error| ToolError::NotRun(programs.etcd.clone(), error))?;
        let client_url = format!("https://127.0.0.1:{client_port}");
        let peer_url = format!("http://127.0.0.1:{peer_port}");
        let file = |name: &str| own.join(name).display().to_string();
        let flags = [
            ("name", name.0.clone()),
            ("data-dir", folder.join("data").display().to_string()),
            ("listen-client-urls", client_url.clone()),
            ("advertise-client-urls", client_url.clone()),
            ("listen-peer-urls", peer_url.clone()),
            ("cert-file", file("server.crt")),
            ("key-file", file("server.key")),
            ("trusted-ca-file", file("ca.crt")),
            ("client-cert-auth", "true".to_owned()),
            // The data is what it is, however large.
            ("quota-backend-bytes", "-1".to_owned()),
            ("logger", "zap".to_owned()),
            ("log-level", "warn".to_owned()),
            ("log-outputs", file("etcd.log")),
        ];
        let flags = flags.into_iter().map(|(name, value)| format!("--{name}={value}"));
        let flags: Vec<_> = flags.chain(more.iter().map(|&flag| flag.to_owned())).collect();
        let errors = fs::File::create(own.join("stderr.log"));
        let errors = errors.map_err(|error| FileError::io("creating", &own, error))?;
        let mut command = programs::command(&programs.etcd, &flags);
        command.current_dir(folder).stdout(Stdio::null()).stderr(errors).kill_on_drop(true);
        let child = command.spawn().map_err(|error| ToolError::NotRun(programs.etcd.clone(), error))?;
        let endpoint = Endpoint { client_url, peer_url, metrics_url: None };
        let client = |config: ClientConfig| {
            let credentials = Credentials { client: Some(Arc::new(config)), ..Credentials::default() };
            MemberClient::new(endpoint.clone(), Http::with(credentials), None)
        };
        let (client, stranger) = (client(config(ROOT)?), client(config(NOBODY)?));
        let mut alone = Self { child, client, stranger, own };
        alone.wait().await?;
        Ok(alone)
    }

    async fn wait(&mut self) -> Result<(), ToolError> {
        let serves = async {
            while !self.client.report().await.is_ok_and(|report| report.ready) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = serves => return Ok(()),
            _ = self.child.wait() => {}
            () = tokio::time::sleep(START_TIMEOUT) => {}
        }
        let read = |name| fs::read_to_string(self.own.join(name)).unwrap_or_default();
        Err(ToolError::Silent(words(&format!("{}\n{}", read("etcd.log"), read("stderr.log")))))
    }

    /// The way to it, as root.
    pub fn client(&self) -> &MemberClient {
        &self.client
    }

    /// What it says of itself.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn report(&self) -> Result<Report, Failure> {
        retry_on_timeout(|| self.client.report()).await
    }

    /// Whether authentication is on: then etcd tells its hash to root only.
    pub async fn has_authentication(&self) -> bool {
        // Of a revision that it does not have, so that it hashes nothing.
        self.stranger.hash_kv(i64::MAX).await.is_err_and(|failure| failure.is_forbidden())
    }

    /// Disarms all alarms, and names them. They are of members that are gone, and yet they refuse writes.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn disarm(&self) -> Result<BTreeSet<String>, Failure> {
        let mut disarmed = BTreeSet::new();
        for (member, alarm) in self.client.alarms().await? {
            self.client.disarm(member, &alarm).await?;
            disarmed.insert(alarm);
        }
        Ok(disarmed)
    }

    /// Ends it in order, so that its data is whole.
    ///
    /// # Errors
    /// When what was written for it can't be deleted.
    pub async fn end(mut self) -> Result<(), ToolError> {
        // The process was not waited for yet, so its pid can't be another's.
        if let Some(pid) = pid(&self.child) {
            let _ = kill_process(pid, Signal::TERM);
        }
        if tokio::time::timeout(STOP_TIMEOUT, self.child.wait()).await.is_err() {
            let _ = self.child.kill().await;
        }
        Ok(files::remove_folder(&self.own)?)
    }
}

/// Two ports of the loopback address where nobody listens now.
fn free_ports() -> io::Result<[u16; 2]> {
    let listen = || TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
    let (one, other) = (listen()?, listen()?);
    Ok([one.local_addr()?.port(), other.local_addr()?.port()])
}
