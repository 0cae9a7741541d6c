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
use jiff::Timestamp;

use super::{
    backup::{delete_older, keep},
    exit::CommandError,
    progress::{Progress, stoppable},
};
use crate::{
    backup::{
        self, Programs,
        layout::Owner,
        pod::{CERTIFICATES, Outcome, SETTINGS, WORK},
        store::{Store, environment, settings_in},
    },
    etcd::{Credentials, Endpoint, MemberClient, http::Http, tls_config},
    files::{self, FileError},
    pki::SecretKey,
};

/// Where Kubernetes reads how a container ended.
const LAST_MESSAGE: &str = "/dev/termination-log";

/// After so long without success the kubelet starts the recording anew, which everybody sees.
const PATIENCE: Duration = Duration::from_secs(60);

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
}

/// `quorate backup pod`.
#[derive(Debug, Args)]
pub struct PodArgs {
    #[command(flatten)]
    of: MemberArgs,
    /// The etcd binary, with etcdutl beside it.
    #[arg(long, value_name = "PATH")]
    etcd: PathBuf,
    /// Do not prove the backup by a restore.
    #[arg(long)]
    skip_verification: bool,
    /// How long other backups are kept.
    #[arg(long, value_name = "TIME", value_parser = keep)]
    keep: Option<String>,
}

/// Makes a backup, and leaves what became of it as the last message of the container.
pub(super) async fn run(args: &PodArgs) -> Result<(), CommandError> {
    let outcome = stoppable(make(args)).await;
    leave(&match &outcome {
        Ok(outcome) => serde_json::to_string(outcome)?,
        Err(error) => error.to_string(),
    })?;
    match outcome?.unproven {
        None => Ok(()),
        Some(why) => Err(CommandError::failed(why)),
    }
}

fn leave(message: &str) -> Result<(), FileError> {
    // It is there in every container, and nowhere else.
    let open =
        || File::options().write(true).truncate(true).open(LAST_MESSAGE)?.write_all(message.as_bytes());
    open().map_err(|error| FileError::io("writing", LAST_MESSAGE.as_ref(), error))
}

/// Records a cluster until it is stopped.
pub(super) async fn record(args: &MemberArgs) -> Result<(), CommandError> {
    super::record::record(
        &args.store()?,
        Owner::named(&args.of),
        async || args.member().await,
        Some(PATIENCE),
    )
    .await
}

impl MemberArgs {
    fn store(&self) -> Result<Store, CommandError> {
        let settings = [environment(), settings_in(SETTINGS.as_ref())?].concat();
        Ok(Store::open(&self.to, &settings)?)
    }

    /// The member that a backup is taken from. Certificates are read each time, since they are renewed.
    async fn member(&self) -> Result<MemberClient, CommandError> {
        let http = Http::with(credentials(CERTIFICATES.as_ref())?);
        let member = |url: &String| {
            let endpoint = Endpoint { client_url: url.clone(), peer_url: url.clone(), metrics_url: None };
            MemberClient::new(endpoint, http.clone(), None)
        };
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

async fn make(args: &PodArgs) -> Result<Outcome, CommandError> {
    let (store, member) = (args.of.store()?, args.of.member().await?);
    let progress = Progress::new();
    let watch = |what, done, total| progress.show(what, done, total);
    let (place, manifest) =
        backup::take(&member, &store, Owner::named(&args.of.of), Timestamp::now(), &watch).await?;
    let mut outcome = Outcome { place: store.address(&place), manifest, unproven: None, older: None };
    if !args.skip_verification {
        let programs = Programs::beside(&args.etcd)?;
        let tried =
            backup::verify(&store, &place, outcome.manifest.clone(), &programs, WORK.as_ref(), &watch).await;
        match tried {
            Ok(verified) => {
                outcome.manifest = verified;
                outcome.older = delete_older(&store, &place, args.keep.as_deref()).await;
            }
            Err(error) => outcome.unproven = Some(error.to_string()),
        }
    }
    Ok(outcome)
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
