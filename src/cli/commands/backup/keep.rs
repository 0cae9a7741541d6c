//! `quorate backup keep` and `quorate backup release`: exempts one backup from retention, or ends that exemption.

use clap::Args;
use jiff::Timestamp;
use quorate_api::{BackupPolicy, BackupStore};
use quorate_backup::{
    format::layout::BackupLocation,
    pod,
    store::Store,
    timeline::{Hold, Selection},
};
use quorate_plan::ClusterId;
use quorate_standalone::{access::ClusterAccess, backups::reachable_url};

use super::{
    list::{clusters_in, latest},
    store::StoreArgs,
};
use crate::cli::{
    ClusterArgs,
    ui::exit::{self, CommandError, ExitCode},
};

pub(super) const KEEP_EXAMPLES: &str = "\
Examples:
  # Keep the newest backup of the cluster demo
  quorate backup keep demo -n prod --backup latest --reason before-the-upgrade";

pub(super) const RELEASE_EXAMPLES: &str = "\
Examples:
  # Let a backup expire again
  quorate backup release demo -n prod --backup 2026-12-19T03:00:01.250Z";

/// The arguments of `quorate backup keep`.
#[derive(Debug, Args)]
pub(crate) struct KeepArgs {
    /// Why the backup is kept. `quorate backup list` shows the reason, which is not encrypted.
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
    #[command(flatten)]
    pub backup: OneBackupArgs,
}

/// The arguments that select one backup.
#[derive(Debug, Args)]
pub(crate) struct OneBackupArgs {
    #[command(flatten)]
    pub which: ClusterArgs,
    /// The time or the location of the backup, as `quorate backup list` shows them, or `latest`.
    #[arg(long, value_name = "TIME|LOCATION", value_parser = backup_time)]
    backup: BackupTime,
    /// The backup store. Defaults to the store in spec.backup.
    #[arg(long = "store", value_name = "URL")]
    url: Option<String>,
    /// The cluster that the backup was taken from. Use NAME alone for a cluster in local mode or on hosts.
    #[arg(long, value_name = "NAMESPACE/NAME")]
    pub of: Option<String>,
    #[command(flatten)]
    store: StoreArgs,
}

/// The time of a backup, or `None` for `latest`.
#[derive(Debug, Clone, Copy)]
struct BackupTime(Option<Timestamp>);

fn backup_time(text: &str) -> Result<BackupTime, &'static str> {
    if text == "latest" {
        return Ok(BackupTime(None));
    }
    if let Ok(time) = text.parse() {
        return Ok(BackupTime(Some(time)));
    }

    match BackupLocation::from_dir(text.trim_end_matches('/')) {
        Some(location) => Ok(BackupTime(Some(location.time))),
        None => Err("expected `latest`, or a TIME or LOCATION from `quorate backup list`"),
    }
}

impl OneBackupArgs {
    /// Returns the URL of a store that is used without a cluster, with the settings in the environment.
    pub(crate) fn direct(&self) -> Option<&str> {
        if self.store.has_secret() || self.which.cluster.is_some() {
            return None;
        }
        self.url.as_deref()
    }

    /// Returns the store that the flags select, or else the store of `policy`.
    pub(crate) fn store(&self, policy: Option<&BackupPolicy>) -> Result<BackupStore, CommandError> {
        self.store.store(self.url.as_deref(), policy)
    }

    /// Returns the command line with which a Pod of the cluster `cluster_name` sets or removes the hold.
    pub(crate) fn in_pod(&self, hold: Option<&Hold>, store: &BackupStore, cluster_name: &str) -> Vec<String> {
        let mut arguments = vec![
            "backup".to_owned(),
            if hold.is_some() { "keep" } else { "release" }.to_owned(),
            format!("--store={}", store.address(pod::VOLUME)),
            format!("--of={}", self.of.as_deref().unwrap_or(cluster_name)),
            format!("--backup={}", self.backup.0.map_or("latest".to_owned(), |time| time.to_string())),
        ];
        if let Some(Hold { reason: Some(reason) }) = hold {
            arguments.push(format!("--reason={reason}"));
        }
        arguments
    }
}

/// Sets or removes a hold in the store of a cluster in local mode or on hosts.
pub(crate) async fn for_cluster(
    cluster: &impl ClusterAccess,
    args: &OneBackupArgs,
    hold: Option<&Hold>,
) -> Result<(), CommandError> {
    let record = cluster.read_record().await?;
    let url = reachable_url(cluster, &args.store(record.spec.backup.as_ref())?).await?;
    let owner = args.of.as_ref().unwrap_or(&record.name);
    for_store(&url, Some(owner), record.record.cluster_id, args, hold).await
}

/// Sets or removes a hold in a store.
pub(crate) async fn for_store(
    url: &str,
    owner: Option<&str>,
    cluster_id: Option<ClusterId>,
    args: &OneBackupArgs,
    hold: Option<&Hold>,
) -> Result<(), CommandError> {
    let store = Store::open(url, &pod::settings()?)?;

    let mut found = Vec::new();
    for timelines in clusters_in(&store, url, owner).await?.into_values() {
        let time = match args.backup.0 {
            None => {
                let selection = Selection { replaces: cluster_id, ..Selection::default() };
                let timeline = latest(url, &timelines, &selection)?;
                timeline.usable().next_back().map(|(backup, _)| backup.location.time)
            }
            time => time,
        };
        for timeline in &timelines {
            let named = timeline.backups.iter().filter(|backup| Some(backup.location.time) == time);
            found.extend(named.map(|backup| (backup.location.clone(), backup.hold.clone())));
        }
    }

    let [(location, current_hold)] = found.as_slice() else {
        let message = match found.len() {
            0 => format!("backup not found in {url}; run `quorate backup list` to see the backups"),
            _ => format!("found backups of several clusters in {url}; select one with --of"),
        };
        return Err(CommandError::new(ExitCode::NotFound, message));
    };

    let would_erase_reason = matches!(hold, Some(Hold { reason: None })) && current_hold.is_some();
    if hold != current_hold.as_ref() && !would_erase_reason {
        match hold {
            Some(hold) => store.hold(location, hold).await?,
            None => store.release(location).await?,
        }
    }

    let state = if hold.is_some() {
        "is kept until you release it"
    } else {
        "is subject to retention"
    };
    exit::print(&format!("backup {} {state}\n", store.address(location)))
}
