//! What Pods run that work with backups: `quorate backup pod` that of an EtcdBackup, beside the programs of etcd, and `quorate backup
//! record` that of a cluster whose changes are recorded.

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

/// Where Kubernetes reads how a container ended.
const LAST_MESSAGE: &str = "/dev/termination-log";

/// Which cluster, and which store.
#[derive(Debug, Args)]
pub struct MemberArgs {
    /// Whose backup it is.
    #[arg(long, value_name = "NAMESPACE/NAME")]
    of: String,
    /// Where a member is reached; repeatable.
    #[arg(long = "member", required = true, value_name = "URL")]
    members: Vec<String>,
    /// Where the backup is put.
    #[arg(long, value_name = "URL")]
    to: String,
    /// The etcd binary, with etcdutl beside it.
    #[arg(long, value_name = "PATH")]
    etcd: PathBuf,
}

/// `quorate backup pod`.
#[derive(Debug, Args)]
pub struct PodArgs {
    #[command(flatten)]
    of: MemberArgs,
    /// Do not prove the backup by a restore.
    #[arg(long)]
    skip_verification: bool,
    /// How long other backups are kept.
    #[arg(long, value_name = "TIME")]
    keep: Option<String>,
}

/// Makes a backup, and leaves what became of it as the last message of the container.
pub async fn run(args: &PodArgs) -> Result<(), CommandError> {
    let outcome = stoppable(args.of.back_up(!args.skip_verification, args.keep.as_deref())).await;
    leave(&match &outcome {
        Ok(outcome) => serde_json::to_string(outcome)?,
        Err(error) => error.to_string(),
    })?;
    outcome?.proven().map(drop).map_err(CommandError::failed)
}

fn leave(message: &str) -> Result<(), FileError> {
    // It is there in every container, and nowhere else.
    let open =
        || File::options().write(true).truncate(true).open(LAST_MESSAGE)?.write_all(message.as_bytes());
    open().map_err(|error| FileError::io("writing", LAST_MESSAGE.as_ref(), error))
}

/// Records a cluster until it is stopped, or has failed for too long.
pub async fn record(args: &MemberArgs, format: LogFormat) -> Result<(), CommandError> {
    logs::init(format, Above(None));
    let (store, state, mut signals) = (args.store()?, Mutex::default(), StopSignals::listen()?);
    let recorder = Recorder::new(&store, Owner::named(&args.of));
    let back_up = async || args.back_up(true, None).await?.proven().map_err(CommandError::failed);
    let why = tokio::select! {
        never = super::record::record(recorder, async || args.member().await, back_up, &state) => match never {},
        () = signals.received() => return Ok(()),
        why = lasting_failure(&state) => why,
    };
    leave(&why)?;
    Err(CommandError::failed(why))
}

async fn lasting_failure(state: &Mutex<Option<Recording>>) -> String {
    let mut well = Instant::now();
    loop {
        match &*state.lock() {
            Some(Recording::Fails(why)) if well.elapsed() > RECORDER_TIMEOUT => return why.clone(),
            Some(Recording::Fails(_)) => {}
            _ => well = Instant::now(),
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

    /// The member that a backup is taken from. Certificates are read each time, since they are renewed.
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
            CommandError::failed(format!("no member serves{why}"))
        })
    }
}

/// Those in a folder as Kubernetes mounts a Secret of the type `kubernetes.io/tls`; none where there is no such folder.
fn credentials(folder: &Path) -> Result<Credentials, CommandError> {
    let read = |name: &str| files::read(&folder.join(name));
    let (Some(authorities), Some(certificate), Some(key)) =
        (read("ca.crt")?, read("tls.crt")?, read("tls.key")?)
    else {
        return Ok(Credentials::default());
    };
    let config = tls_config(&authorities, Some((&certificate, &SecretKey::new(key))))?;
    Ok(Credentials { client: Some(Arc::new(config)), ..Credentials::default() })
}
