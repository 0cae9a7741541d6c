//! `quorate backup list`: the backups in a store, and the timelines with their restorable ranges and gaps.

use std::collections::BTreeMap;

use clap::Args;
use quorate_api::{BackupPolicy, BackupStore};
use quorate_backup::{
    SelectError, catalog,
    format::layout::{Owner, RecoveryTarget},
    pod, retained,
    store::Store,
    timeline::{Backup, Point, Refusal, Selection, Timeline, is_superseded, route},
};
use quorate_plan::status::amount;
use quorate_standalone::{access::ClusterAccess, backups::reachable_url};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{restore::select_error, store::StoreArgs};
use crate::cli::{
    ClusterArgs,
    ui::{
        exit::{self, CommandError, ExitCode},
        layout::{Layout, Table},
        output::{Format, print_json},
        table,
    },
};

const BACKUP_HEADER: [&str; 12] = [
    "CLUSTER",
    "TIME",
    "REVISION",
    "SIZE",
    "ETCD",
    "VERIFIED",
    "TIMELINE",
    "ENCODING",
    "KEYS",
    "CONFIRMED",
    "RETENTION",
    "LOCATION",
];
const RANGE_HEADER: [&str; 7] = ["CLUSTER", "TIMELINE", "ORIGIN", "STATE", "REVISIONS", "FROM", "UNTIL"];

/// The arguments of `quorate backup list`.
#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    pub which: ClusterArgs,
    /// The backup store. Defaults to the store in spec.backup.
    #[arg(long = "store", visible_alias = "from", value_name = "URL")]
    url: Option<String>,
    /// List only the backups of this cluster. Use NAME alone for a cluster in local mode or on hosts. Defaults to
    /// the selected cluster, or with --store to all clusters.
    #[arg(long, value_name = "NAMESPACE/NAME")]
    pub of: Option<String>,
    /// The output format.
    #[arg(short, long, value_enum, default_value = "table")]
    pub(crate) output: Format,
    #[command(flatten)]
    store: StoreArgs,
}

impl ListArgs {
    /// Returns the URL of a store that is read without a cluster, with the settings in the environment.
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
}

/// Lists the backups in the store of a cluster in local mode or on hosts.
pub(crate) async fn for_cluster(cluster: &impl ClusterAccess, args: &ListArgs) -> Result<(), CommandError> {
    let record = cluster.read_record().await?;
    let url = reachable_url(cluster, &args.store(record.spec.backup.as_ref())?).await?;
    let owner = args.of.as_ref().unwrap_or(&record.name);
    for_store(&url, Some(owner), args.output).await
}

/// Lists the backups in a store.
pub(crate) async fn for_store(url: &str, owner: Option<&str>, output: Format) -> Result<(), CommandError> {
    let store = Store::open(url, &pod::settings()?)?;
    let mut clusters = clusters_in(&store, url, owner).await?;
    for timeline in clusters.values_mut().flatten() {
        timeline.exclude_damaged();
        for range in timeline.ranges() {
            store.load_end(timeline, range).await?;
        }
        // Those reads may have found more damage.
        timeline.exclude_damaged();
    }

    let mut backups = Vec::new();
    let mut ranges = Vec::new();
    let mut earlier_timelines = Vec::new();
    for (owner, timelines) in &clusters {
        for timeline in timelines {
            note_damaged_backups(timeline);
            for backup in &timeline.backups {
                backups.push(ListedBackup::new(&store, timelines, timeline, backup));
            }
            ranges.extend(ListedRange::for_timeline(owner, timeline));
            if !timeline.is_empty() && is_superseded(timelines, timeline) {
                earlier_timelines.push(EarlierTimeline::measure(&store, owner, timeline).await?);
            }
        }
    }

    let listing = Listing { backups, ranges, earlier_timelines };
    match output {
        Format::Json => print_json(&json!(listing))?,
        Format::Table | Format::Wide => exit::print(&listing.tables(output.layout()))?,
    }

    for timeline in &listing.earlier_timelines {
        exit::note(&timeline.advice());
    }
    Ok(())
}

fn note_damaged_backups(timeline: &Timeline) {
    for backup in &timeline.backups {
        if !backup.archived
            && let Err(reason) = backup.checked()
        {
            exit::note(reason);
        }
    }
}

/// The contents of a store. On Kubernetes, a Pod prints them as JSON.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Listing {
    backups: Vec<ListedBackup>,
    ranges: Vec<ListedRange>,
    /// The Pod of an earlier release does not report them.
    #[serde(default)]
    earlier_timelines: Vec<EarlierTimeline>,
}

/// A timeline that `spec.backup.keep` does not cover.
#[derive(Serialize, Deserialize)]
struct EarlierTimeline {
    cluster: String,
    timeline: String,
    bytes: u64,
    location: String,
}

impl EarlierTimeline {
    async fn measure(store: &Store, owner: &Owner, timeline: &Timeline) -> Result<Self, CommandError> {
        let (location, bytes) = store.footprint(timeline).await?;
        Ok(Self { cluster: owner.to_string(), timeline: timeline.id.to_string(), bytes, location })
    }

    fn advice(&self) -> String {
        format!(
            "spec.backup.keep does not cover the earlier timeline {} of cluster {} ({}); when you no longer need to \
             restore from it, delete {}",
            self.timeline,
            self.cluster,
            amount(self.bytes.cast_signed()),
            self.location
        )
    }
}

impl Listing {
    /// Formats the backups and the ranges. A terminal gets one section for each timeline.
    pub(crate) fn tables(&self, layout: Layout) -> String {
        let Layout::Fitted(width) = layout else {
            let backups = Vec::from_iter(self.backups.iter().map(ListedBackup::row));
            let ranges = Vec::from_iter(self.ranges.iter().map(ListedRange::row));
            return [table::columns(&BACKUP_HEADER, &backups), table::columns(&RANGE_HEADER, &ranges)]
                .join("\n");
        };

        let timelines = self
            .ranges
            .chunk_by(|left, right| left.cluster == right.cluster && left.timeline == right.timeline);
        let sections = Vec::from_iter(timelines.filter_map(|ranges| self.section(ranges, width)));
        sections.join("\n")
    }

    /// Formats the timeline that has these `ranges`.
    fn section(&self, ranges: &[ListedRange], width: usize) -> Option<String> {
        let ListedRange { cluster, timeline, origin, .. } = ranges.first()?;
        let heading = format!("cluster {cluster}, timeline {timeline} ({origin})");
        let mut parts = vec![Layout::Fitted(width).paragraph("", &heading)];

        let backups = self
            .backups
            .iter()
            .filter(|backup| backup.cluster == *cluster && backup.timeline == *timeline);
        let rows = Vec::from_iter(backups.map(ListedBackup::row));
        if !rows.is_empty() {
            let table =
                Table::new(&BACKUP_HEADER, &rows).without(&["CLUSTER", "TIMELINE", "CONFIRMED", "LOCATION"]);
            parts.push(table.fit(width, &["KEYS", "ETCD", "ENCODING"]));
        }

        let rows = Vec::from_iter(ranges.iter().map(ListedRange::row));
        let table = Table::new(&RANGE_HEADER, &rows).without(&["CLUSTER", "TIMELINE", "ORIGIN"]);
        parts.push(table.fit(width, &["REVISIONS"]));

        Some(parts.join("\n"))
    }
}

/// Loads the timelines of one cluster or of all clusters. Fails if there are none.
pub(super) async fn clusters_in(
    store: &Store,
    url: &str,
    owner: Option<&str>,
) -> Result<BTreeMap<Owner, Vec<Timeline>>, CommandError> {
    let clusters = catalog(store, owner.map(Owner::named).as_ref())
        .await?
        .map_err(|refusal| refused(url, refusal))?;
    if clusters.is_empty() {
        let scope = owner.map(|owner| format!(" of cluster {owner}")).unwrap_or_default();
        let reason = if store.is_missing() {
            ", because the path does not exist"
        } else {
            ""
        };
        let message = format!("no backups{scope} found in {url}{reason}");
        return Err(CommandError::new(ExitCode::NotFound, message));
    }

    Ok(clusters)
}

/// Returns the part of a cluster's timelines that a restore of the latest data uses, or refuses as that restore would.
pub(super) fn latest(
    url: &str,
    timelines: &[Timeline],
    selection: &Selection,
) -> Result<Timeline, CommandError> {
    let (timeline, end) = route(timelines, None, selection).map_err(|refusal| refused(url, refusal))?;

    let mut timeline = timeline.clone();
    if let Some(RecoveryTarget::Revision(end)) = end {
        timeline.end_at(end);
    }
    Ok(timeline)
}

/// Returns the error with which a restore from `url` reports a refusal.
pub(super) fn refused(url: &str, refusal: Refusal) -> CommandError {
    select_error(SelectError::Refused(url.to_owned(), refusal))
}

/// A backup in the output. A damaged backup has no revision, size or version.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ListedBackup {
    cluster: String,
    time: String,
    revision: Option<i64>,
    bytes: Option<u64>,
    etcd_version: Option<String>,
    state: BackupState,
    timeline: String,
    encoding: Vec<String>,
    keys: Option<i64>,
    confirmed: bool,
    kept: bool,
    retention: String,
    location: String,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum BackupState {
    Verified,
    Unverified,
    Failed,
    Damaged,
    Archived,
}

impl ListedBackup {
    fn new(store: &Store, all: &[Timeline], timeline: &Timeline, backup: &Backup) -> Self {
        let Backup { location, encoding, .. } = backup;
        let manifest = backup.checked().ok();
        let even_if_damaged = backup.manifest.as_ref().ok();

        Self {
            cluster: location.owner.to_string(),
            time: format!("{:.3}", location.time),
            revision: manifest.map(|manifest| manifest.revision),
            bytes: manifest.map(|manifest| manifest.size),
            etcd_version: manifest.map(|manifest| manifest.etcd_version.clone()),
            state: match manifest {
                None if backup.archived => BackupState::Archived,
                None => BackupState::Damaged,
                Some(manifest) if manifest.is_damaged => BackupState::Failed,
                Some(manifest) if manifest.verified.is_some() => BackupState::Verified,
                Some(_) => BackupState::Unverified,
            },
            timeline: timeline.id.to_string(),
            encoding: encoding.clone(),
            keys: even_if_damaged.and_then(|manifest| manifest.keys),
            confirmed: even_if_damaged.is_some_and(|manifest| manifest.confirmed),
            kept: backup.hold.is_some(),
            retention: retained(all, timeline, backup).to_string(),
            location: store.address(location),
        }
    }

    fn row(&self) -> Vec<String> {
        let verified = match self.state {
            BackupState::Verified => "yes",
            BackupState::Unverified => "NO",
            BackupState::Failed => "FAILED",
            BackupState::Damaged => "DAMAGED",
            BackupState::Archived => "ARCHIVED",
        };

        vec![
            self.cluster.clone(),
            self.time.clone(),
            table::or_dash(self.revision),
            table::or_dash(self.bytes.map(|bytes| amount(bytes.cast_signed()))),
            table::or_dash(self.etcd_version.as_ref()),
            verified.to_owned(),
            self.timeline.clone(),
            if self.encoding.is_empty() {
                "plain".to_owned()
            } else {
                self.encoding.join("+")
            },
            table::or_dash(self.keys),
            if self.confirmed { "yes" } else { "no" }.to_owned(),
            self.retention.clone(),
            self.location.clone(),
        ]
    }
}

/// A restorable range or a gap of a timeline, or a whole timeline that is unusable.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ListedRange {
    cluster: String,
    timeline: String,
    origin: String,
    state: String,
    from_revision: Option<i64>,
    until_revision: Option<i64>,
    from: Option<String>,
    until: Option<String>,
}

impl ListedRange {
    fn for_timeline(owner: &Owner, timeline: &Timeline) -> Vec<Self> {
        let unusable = Self {
            cluster: owner.to_string(),
            timeline: timeline.id.to_string(),
            origin: timeline.declared_origin(),
            state: if timeline.is_empty() { "empty" } else { "unusable" }.to_owned(),
            from_revision: None,
            until_revision: None,
            from: None,
            until: None,
        };

        // A gap between two consecutive revisions has times, but no revisions.
        let range = |state: &str, (first, last): (i64, i64), from: Point, until: Point| Self {
            state: state.to_owned(),
            from_revision: (first <= last).then_some(first),
            until_revision: (first <= last).then_some(last),
            from: Some(format!("{:.3}", from.time)),
            until: Some(format!("{:.3}", until.time)),
            ..unusable.clone()
        };

        let mut ranges = Vec::new();
        let mut end: Option<Point> = None;
        for restorable in timeline.complete_ranges() {
            let from = restorable.from;
            let until = restorable.until;
            if let Some(end) = end {
                ranges.push(range("gap", (end.revision + 1, from.revision - 1), end, from));
            }
            ranges.push(range("restorable", (from.revision, until.revision), from, until));
            end = Some(until);
        }

        let Some(end) = end else {
            return vec![unusable];
        };
        if let Some(last) = last_logged_point(timeline)
            && last.revision > end.revision
        {
            ranges.push(range("gap", (end.revision + 1, last.revision), end, last));
        }
        ranges
    }

    fn row(&self) -> Vec<String> {
        vec![
            self.cluster.clone(),
            self.timeline.clone(),
            self.origin.clone(),
            self.state.clone(),
            table::or_dash(self.from_revision.zip(self.until_revision).map(revision_span)),
            table::or_dash(self.from.as_ref()),
            table::or_dash(self.until.as_ref()),
        ]
    }
}

fn last_logged_point(timeline: &Timeline) -> Option<Point> {
    let log = &timeline.log;
    let segments = log.segments.iter().map(|name| Point { revision: name.last, time: name.time });
    let marks = log.marks.iter().map(|mark| Point { revision: mark.revision, time: mark.time });
    marks.chain(segments).max_by_key(|point| point.revision)
}

/// Formats the first and the last revision of a range.
pub(super) fn revision_span((first, last): (i64, i64)) -> String {
    if first == last {
        first.to_string()
    } else {
        format!("{first}-{last}")
    }
}
