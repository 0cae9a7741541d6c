//! `quorate restore`: replaces a cluster's data with a backup, a snapshot file or a data directory.

use std::{
    io::{IsTerminal, stdin},
    path::PathBuf,
};

use clap::Args;

use super::store::StoreArgs;
use crate::{
    api::{BackupPolicy, BackupSource, validate},
    backup::{FindError, Origin, Programs, RestoreError, Source, layout::Until, store::environment},
    cli::{
        ClusterArgs,
        client::restorer::Restorer,
        exit::{self, CommandError, ExitCode},
    },
    process::{binaries::Binaries, state::RecordFile},
};

/// The last line of a prompt, on platforms that keep the previous data.
pub(in crate::cli) const MOVED_ASIDE: &str = "the current data will be moved aside, not deleted";

/// The arguments of `quorate restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    pub which: ClusterArgs,
    /// A backup store, a file from `etcdctl snapshot save`, or the data directory of a stopped etcd. Defaults
    /// to the store in spec.backup.
    #[arg(long = "from", value_name = "URL|FILE")]
    url: Option<String>,
    /// Restore a backup of another cluster. Use NAME alone for a cluster in local mode or on hosts.
    #[arg(long, value_name = "NAMESPACE/NAME")]
    of: Option<String>,
    /// The point to restore to: a time such as 2026-12-19T10:04:59Z, or a revision. Without
    /// spec.backup.continuous, the newest backup at or before that point is restored.
    #[arg(long, default_value = "latest", value_name = "TIME|REVISION", value_parser = moment)]
    at: Moment,
    /// The manifest of a new cluster to create from the backup (not on Kubernetes). Defaults to cluster.yaml
    /// in the cluster directory.
    #[arg(short = 'f', long = "filename", value_name = "FILE")]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub place: PlaceArgs,
    /// Skip the confirmation prompt.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    store: StoreArgs,
}

impl RestoreArgs {
    /// Returns the backup source for the cluster `own`. Another cluster's backup is used only if `--of` is
    /// given.
    pub fn source(&self, own: &str, policy: Option<&BackupPolicy>) -> Result<BackupSource, CommandError> {
        let of = self.of.as_deref().unwrap_or(own);
        Ok(BackupSource {
            store: self.store.store(self.url.as_deref(), policy)?,
            cluster: Some(if of.contains('/') { of.to_owned() } else { format!("_/{of}") }),
            at: self.at.0.map(|until| until.to_string()),
            ..BackupSource::default()
        })
    }
}

/// The etcd binary and port for the first member of a restored cluster.
#[derive(Debug, Args)]
pub struct PlaceArgs {
    /// An etcd binary, with etcdutl in the same directory. Repeat for each version. Defaults to `etcd` in
    /// PATH.
    #[arg(long, env = "QUORATE_ETCD", value_delimiter = ':', value_name = "PATH")]
    pub etcd: Vec<PathBuf>,
    /// The first port to try for the restored member (local mode).
    #[arg(long, default_value_t = 2379, value_name = "PORT")]
    pub port: u16,
}

impl PlaceArgs {
    /// Returns the etcd and etcdutl binaries of the cluster's desired version, and all etcd binaries found.
    pub async fn programs(&self, record: &RecordFile) -> Result<(Programs, Binaries), CommandError> {
        let desired = validate::check(&record.name, &record.spec)
            .map_err(|problems| CommandError::refused(&problems))?;
        let binaries = Binaries::find(&self.etcd).await?;
        let etcd = binaries.get(desired.version);
        let etcd = etcd.ok_or_else(|| CommandError::failed(binaries.missing(desired.version)))?;
        Ok((Programs::beside(etcd)?, binaries))
    }
}

/// The value of `--at`: a time or revision, or `None` for `latest`.
#[derive(Debug, Clone, Copy)]
struct Moment(Option<Until>);

fn moment(text: &str) -> Result<Moment, String> {
    match text {
        "latest" => Ok(Moment(None)),
        time => time.parse().map(|time| Moment(Some(time))).map_err(|error| {
            format!(
                "{error}; use `latest`, a revision, or a time with a time zone, such as 2026-12-19T10:04:59Z"
            )
        }),
    }
}

pub(in crate::cli) async fn run(mut cluster: impl Restorer, args: &RestoreArgs) -> Result<(), CommandError> {
    let subject = cluster.describe().await?;
    let (data, source) = cluster.find(args.source(&subject.owner, subject.policy.as_ref())?).await?;
    if subject.migrating {
        exit::note(
            "warning: a migration is in progress and the source members keep their data, so a restore leaves two \
             clusters; run `quorate join finish` first to avoid that",
        );
    }
    subject.warning.iter().for_each(|warning| exit::note(warning));
    if let Some(current_data) = subject.current_data {
        let label = subject.label;
        confirm(
            &format!("all data of {label} will be REPLACED\n  restore from: {source}\n{current_data}"),
            args.yes,
        )?;
    }
    cluster.replace(data).await
}

/// Finds the data to restore for the cluster `own`, using the store settings in this process's environment.
pub async fn find(from: &BackupSource, own: &str) -> Result<Origin, CommandError> {
    let at = from.at.as_deref().map(str::parse).transpose().map_err(CommandError::failed)?;
    let source = Source {
        own: own.to_owned(),
        url: quorate_hosts::hosts::backups::store_url(&from.store)?,
        cluster: from.cluster.clone(),
        at,
        seen: None,
    };
    Origin::find(&source, &environment()).await.map_err(|error| match error {
        RestoreError::Find(FindError::Choice(..)) | RestoreError::Several(_) => {
            CommandError::new(ExitCode::NotFound, error.to_string())
        }
        error => error.into(),
    })
}

/// Prints `what`, which may have several lines, and asks for confirmation unless `yes` is set.
///
/// Fails without asking if standard input is not a terminal.
pub fn confirm(what: &str, yes: bool) -> Result<(), CommandError> {
    if yes {
        return Ok(());
    }
    if !stdin().is_terminal() {
        let message = format!("{what}\nconfirmation required: run the command again with --yes to continue");
        return Err(CommandError::new(ExitCode::Refused, message));
    }
    what.lines().for_each(exit::note);
    exit::note("continue? [y/N]");
    let mut answer = String::new();
    stdin().read_line(&mut answer)?;
    match answer.trim() {
        "y" | "Y" | "yes" => Ok(()),
        _ => Err(CommandError::new(ExitCode::Refused, "canceled, no data was changed")),
    }
}

/// Prints the summary of a restore, one labeled line for each note.
pub fn print_notes(notes: &[(String, String)]) -> Result<(), CommandError> {
    notes.iter().try_for_each(|(label, text)| exit::print(&format!("{label:<10}{text}\n")))
}
