//! `quorate backup list`: the backups in a store, and the timelines with their restorable ranges and gaps.

use std::collections::BTreeMap;

use clap::Args;
use quorate_api::{BackupPolicy, BackupStore};
use quorate_backup::{
    inventory,
    layout::Owner,
    pod,
    store::Store,
    timeline::{Backup, Point, Timeline},
};
use quorate_hosts::hosts::{access::ClusterAccess, backups::store_url};
use quorate_plan::status::amount;

use super::store::StoreArgs;
use crate::cli::{
    ClusterArgs,
    exit::{self, CommandError, ExitCode},
    table,
};

/// The arguments of `quorate backup list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    #[command(flatten)]
    pub which: ClusterArgs,
    /// The backup store. Defaults to the store in spec.backup.
    #[arg(long = "from", value_name = "URL")]
    url: Option<String>,
    /// List only the backups of this cluster. Use NAME alone for a cluster in local mode or on hosts. Defaults to
    /// the selected cluster, or with --from to all clusters.
    #[arg(long, value_name = "NAMESPACE/NAME")]
    pub of: Option<String>,
    #[command(flatten)]
    store: StoreArgs,
}

impl ListArgs {
    /// Returns the URL of a store that is read without a cluster, with the settings in the environment.
    pub fn direct(&self) -> Option<&str> {
        self.url.as_deref().filter(|_| !self.store.has_secret() && self.which.cluster.is_none())
    }

    /// Returns the store that the flags select, or else the store of `policy`.
    pub fn store(&self, policy: Option<&BackupPolicy>) -> Result<BackupStore, CommandError> {
        self.store.store(self.url.as_deref(), policy)
    }
}

/// Lists the backups in the store of a cluster in local mode or on hosts.
pub async fn of_cluster(cluster: &impl ClusterAccess, args: &ListArgs) -> Result<(), CommandError> {
    let record = cluster.read_record().await?;
    let url = store_url(&args.store(record.spec.backup.as_ref())?)?;
    of_store(&url, Some(args.of.as_ref().unwrap_or(&record.name))).await
}

/// Lists the backups in a store.
pub async fn of_store(url: &str, of: Option<&str>) -> Result<(), CommandError> {
    let store = Store::open(url, &pod::settings()?)?;
    let clusters = clusters_in(&store, url, of).await?;
    let (mut backups, mut ranges) = (Vec::<Vec<String>>::new(), Vec::new());
    for (owner, timeline) in clusters.iter().flat_map(|(owner, all)| all.iter().map(move |one| (owner, one)))
    {
        timeline
            .backups
            .iter()
            .filter_map(|backup| backup.manifest.as_ref().err())
            .for_each(|why| exit::note(why));
        backups.extend(timeline.backups.iter().map(|backup| backup_row(&store, timeline, backup)));
        let columns = [owner.to_string(), timeline.id.to_string(), timeline.origin()];
        ranges.extend(range_rows(timeline).into_iter().map(|row| [&columns[..], &row].concat()));
    }
    let header =
        ["CLUSTER", "TIME", "REVISION", "SIZE", "ETCD", "VERIFIED", "TIMELINE", "ENCODING", "LOCATION"];
    let backups = table::columns(&header, &backups);
    let header = ["CLUSTER", "TIMELINE", "ORIGIN", "STATE", "REVISIONS", "FROM", "UNTIL"];
    exit::print(&format!("{backups}\n{}", table::columns(&header, &ranges)))
}

/// Loads the timelines of one cluster or of all clusters. Fails if there are none.
pub(super) async fn clusters_in(
    store: &Store,
    url: &str,
    of: Option<&str>,
) -> Result<BTreeMap<Owner, Vec<Timeline>>, CommandError> {
    let clusters = inventory(store, of.map(Owner::named).as_ref()).await?;
    if clusters.is_empty() {
        let of = of.map(|of| format!(" of cluster {of}")).unwrap_or_default();
        let why = if store.is_missing() { ", because the path does not exist" } else { "" };
        return Err(CommandError::new(ExitCode::NotFound, format!("no backups{of} found in {url}{why}")));
    }
    Ok(clusters)
}

fn backup_row(
    store: &Store,
    timeline: &Timeline,
    Backup { place, manifest, encoding, .. }: &Backup,
) -> Vec<String> {
    let [revision, size, version, verified] = match manifest {
        Ok(manifest) => [
            manifest.revision.to_string(),
            amount(manifest.size.cast_signed()),
            manifest.etcd_version.clone(),
            if manifest.bad { "FAILED" } else { manifest.verified.map_or("NO", |_| "yes") }.to_owned(),
        ],
        Err(_) => ["-", "-", "-", "DAMAGED"].map(str::to_owned),
    };
    let (owner, time) = (place.owner.to_string(), format!("{:.3}", place.time));
    let encoding = if encoding.is_empty() { "plain".to_owned() } else { encoding.join("+") };
    vec![
        owner,
        time,
        revision,
        size,
        version,
        verified,
        timeline.id.to_string(),
        encoding,
        store.address(place),
    ]
}

/// Returns the state, the revisions and the times of each restorable range and of each gap.
fn range_rows(timeline: &Timeline) -> Vec<[String; 4]> {
    let row = |state: &str, (first, last): (i64, i64), from: Point, until: Point| {
        let revisions = match last - first {
            0 => first.to_string(),
            1.. => format!("{first}-{last}"),
            _ => "-".to_owned(),
        };
        [state.to_owned(), revisions, format!("{:.3}", from.time), format!("{:.3}", until.time)]
    };
    let (mut rows, mut end) = (Vec::new(), None::<Point>);
    for range in timeline.ranges() {
        let (from, until) = (range.from, range.until);
        rows.extend(end.map(|end| row("gap", (end.revision + 1, from.revision - 1), end, from)));
        rows.push(row("restorable", (from.revision, until.revision), from, until));
        end = Some(until);
    }
    let last = timeline.log.segments.iter().max_by_key(|name| name.last);
    match (end, last.map(|name| Point { revision: name.last, time: name.time })) {
        (None, _) => rows.push(["unusable", "-", "-", "-"].map(str::to_owned)),
        (Some(end), Some(last)) if last.revision > end.revision => {
            rows.push(row("gap", (end.revision + 1, last.revision), end, last));
        }
        _ => {}
    }
    rows
}
