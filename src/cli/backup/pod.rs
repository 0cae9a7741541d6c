//! The entry points of the Pods that work with backups.
//!
//! `quorate backup pod` runs in the Pod of an EtcdBackup, which also has the etcd binaries.
//! `quorate backup record` runs in the Pod of a cluster's change log recorder.

use std::{
    fs::File,
    io::Write,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use clap::Args;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{
    backup::{
        self, Job, Outcome, Programs,
        layout::Owner,
        pod::{self, CERTIFICATES, RECORDER_TIMEOUT, WORK},
        record::Recorder,
        store::Store,
    },
    cli::{
        exit::CommandError,
        progress::{Progress, stoppable},
    },
    etcd::{Credentials, Endpoint, MemberClient, http::Http, tls_config},
    files::{self, FileError},
    pki::{Password, SecretKey},
    plan::backups::Recording,
    shutdown::StopSignals,
    telemetry::logs::{self, Above, LogFormat},
};

/// The file from which Kubernetes reads a container's termination message.
const TERMINATION_LOG: &str = "/dev/termination-log";

/// The cluster to back up and the backup store to write to.
#[derive(Debug, Args)]
pub struct MemberArgs {
    /// The cluster that the backup belongs to.
    #[arg(long, value_name = "NAMESPACE/NAME")]
    of: String,
    /// The client URL of a member. Can be repeated.
    #[arg(long = "member", required = true, value_name = "URL")]
    members: Vec<String>,
    /// The URL of the backup store.
    #[arg(long, value_name = "URL")]
    to: String,
    /// The etcd binary. etcdutl must be in the same directory.
    #[arg(long, value_name = "PATH")]
    etcd: PathBuf,
}

/// The arguments of `quorate backup pod`.
#[derive(Debug, Args)]
pub struct PodArgs {
    #[command(flatten)]
    of: MemberArgs,
    /// Do not verify the backup with a test restore.
    #[arg(long)]
    skip_verification: bool,
    /// The retention period for older backups.
    #[arg(long, value_name = "TIME")]
    keep: Option<String>,
}

/// Takes a backup and writes the outcome to the container's termination message.
pub async fn run(args: &PodArgs) -> Result<(), CommandError> {
    let outcome = stoppable(args.of.back_up(!args.skip_verification, args.keep.as_deref())).await;
    write_termination_message(&match &outcome {
        Ok(outcome) => serde_json::to_string(outcome)?,
        Err(error) => error.to_string(),
    })?;
    outcome?.proven().map(drop).map_err(CommandError::failed)
}

fn write_termination_message(message: &str) -> Result<(), FileError> {
    // Kubernetes provides the file in every container. It must not be created anywhere else.
    let open =
        || File::options().write(true).truncate(true).open(TERMINATION_LOG)?.write_all(message.as_bytes());
    open().map_err(|error| FileError::io("writing", TERMINATION_LOG.as_ref(), error))
}

/// Records a cluster's changes until a stop signal arrives or recording has failed for [`RECORDER_TIMEOUT`].
pub async fn record(args: &MemberArgs, format: LogFormat) -> Result<(), CommandError> {
    logs::init(format, Above(None));
    let (store, state, mut signals) = (args.store()?, Mutex::default(), StopSignals::listen()?);
    let recorder = Recorder::new(&store, Owner::named(&args.of));
    let back_up = async || args.back_up(true, None).await?.proven().map_err(CommandError::failed);
    let why = tokio::select! {
        never = super::record::record(recorder, async || args.member().await, back_up, &state) => match never {},
        () = signals.received() => return Ok(()),
        why = persistent_failure(&state) => why,
    };
    write_termination_message(&why)?;
    Err(CommandError::failed(why))
}

async fn persistent_failure(state: &Mutex<Option<Recording>>) -> String {
    let mut last_healthy = Instant::now();
    loop {
        match &*state.lock() {
            Some(Recording::Fails(why)) if last_healthy.elapsed() > RECORDER_TIMEOUT => return why.clone(),
            Some(Recording::Fails(_)) => {}
            _ => last_healthy = Instant::now(),
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

impl MemberArgs {
    fn store(&self) -> Result<Store, CommandError> {
        Ok(Store::open(&self.to, &pod::settings()?)?)
    }

    async fn back_up(&self, verify: bool, keep: Option<&str>) -> Result<Outcome, CommandError> {
        let programs = verify.then(|| Programs::beside(&self.etcd)).transpose()?;
        let job = Job {
            store: &self.store()?,
            owner: Owner::named(&self.of),
            programs,
            scratch: WORK.as_ref(),
            keep,
        };
        let progress = Progress::new();
        Ok(job.run(&self.member().await?, &|what, done, total| progress.show(what, done, total)).await?)
    }

    /// Returns the member to take a backup from. Certificates are reloaded on every call, since they get
    /// renewed.
    async fn member(&self) -> Result<MemberClient, CommandError> {
        let login = |name| files::read(&Path::new(pod::LOGIN).join(name));
        let password = Password::of_login(login("username")?.as_ref(), login("password")?.as_ref());
        let http = Http::with(credentials(CERTIFICATES.as_ref())?.with_password(password));
        let member = |url: &String| MemberClient::new(Endpoint::at(url), http.clone(), None);
        let members: Vec<_> = self.members.iter().map(member).collect();
        let reports = join_all(members.iter().map(MemberClient::report)).await;
        let answered =
            members.iter().zip(&reports).filter_map(|(member, report)| Some((member, report.as_ref().ok()?)));
        backup::source(answered).cloned().ok_or_else(|| {
            let why = reports.iter().find_map(|report| report.as_ref().err());
            let why = why.map(|why| format!(": {why}")).unwrap_or_default();
            CommandError::failed(format!("no member of cluster {} is serving{why}", self.of))
        })
    }
}

/// Loads TLS credentials from a mounted `kubernetes.io/tls` Secret. Returns empty credentials if a file is
/// missing.
fn credentials(dir: &Path) -> Result<Credentials, CommandError> {
    let read = |name: &str| files::read(&dir.join(name));
    let (Some(authorities), Some(certificate), Some(key)) =
        (read("ca.crt")?, read("tls.crt")?, read("tls.key")?)
    else {
        return Ok(Credentials::default());
    };
    let config = tls_config(&authorities, Some((&certificate, &SecretKey::new(key))))?;
    Ok(Credentials { client: Some(Arc::new(config)), ..Credentials::default() })
}
