//! `quorate backup verify`: restores what a store has into a temporary etcd, and reports what would fail.

use std::{cmp::Reverse, path::PathBuf, time::Duration};

use clap::Args;
use parking_lot::Mutex;
use quorate_api::{BackupPolicy, BackupStore};
use quorate_backup::{
    EtcdBinaries,
    format::layout::BackupLocation,
    pod, progress_text,
    store::Store,
    timeline::{Backup, Selection, Timeline, TimelineId, check_version},
    verify::audit::{Audit, Finding, LatestData, Verdict},
};
use quorate_plan::ClusterId;
use quorate_standalone::{
    access::ClusterAccess, backups::reachable_url, restorer::desired_version, supervisor::binaries::Binaries,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{
    identity::IdentityArgs,
    list::{clusters_in, latest, refused, revision_span},
    store::StoreArgs,
};
use crate::cli::{
    ClusterArgs,
    commands::scratch,
    ui::{
        exit::{self, CommandError, ExitCode},
        layout::{Layout, Table},
        output::{Format, print_json},
        progress::{Progress, stoppable_until},
        table,
        timeout::{AlwaysWaits, Deadline, duration},
    },
};

pub(super) const EXAMPLES: &str = "\
Examples:
  # Check every backup and the change log of the cluster demo
  quorate backup verify demo -n prod --identity-secret backup-key

  # Check that a key can restore the latest data, without a cluster
  quorate backup verify --store s3://my-bucket/etcd --identity key.txt --latest";

/// The arguments of `quorate backup verify`.
#[derive(Debug, Args)]
pub(crate) struct VerifyArgs {
    #[command(flatten)]
    pub which: ClusterArgs,
    /// The backup store. Defaults to the store in spec.backup.
    #[arg(long = "store", visible_alias = "from", value_name = "URL")]
    url: Option<String>,
    /// Check only the backups of this cluster. Use NAME alone for a cluster in local mode or on hosts. Defaults to
    /// the selected cluster, or with --store to all clusters.
    #[arg(long, value_name = "NAMESPACE/NAME")]
    pub of: Option<String>,
    /// Check only this timeline, as `quorate backup list` shows it.
    #[arg(long, value_name = "ID")]
    timeline: Option<TimelineId>,
    /// Check only the backup and the change log that a restore of the latest data would use.
    #[arg(long)]
    latest: bool,
    /// An etcd binary that is at least as new as the backups, with etcdutl in the same directory. Defaults to the
    /// cluster's binary, or to `etcd` in PATH.
    #[arg(long, env = "QUORATE_ETCD", value_delimiter = ':', value_name = "PATH")]
    etcd: Vec<PathBuf>,
    /// Cancel the check after this time, such as 90s or 5m. By default there is no limit.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) timeout: Option<Duration>,
    #[command(flatten)]
    always_waits: AlwaysWaits,
    /// The output format.
    #[arg(short, long, value_enum, default_value = "table")]
    pub(crate) output: Format,
    #[command(flatten)]
    pub identity: IdentityArgs,
    #[command(flatten)]
    store: StoreArgs,
}

impl VerifyArgs {
    /// Returns the URL of a store that is read without a cluster, with the settings in the environment.
    pub(crate) fn direct(&self) -> Option<&str> {
        let needs_pod =
            self.store.has_secret() || self.identity.spec().is_some_and(|keys| keys.secret_name.is_some());
        if needs_pod || self.which.cluster.is_some() {
            return None;
        }
        self.url.as_deref()
    }

    /// Returns the store that the flags select, or else the store of `policy`.
    pub(crate) fn store(&self, policy: Option<&BackupPolicy>) -> Result<BackupStore, CommandError> {
        self.store.store(self.url.as_deref(), policy)
    }

    /// Returns the command line with which a Pod of the cluster `cluster_name` makes this check. It uses the older flag
    /// `--from`, because the Pod has the operator's binary.
    pub(crate) fn in_pod(&self, store: &BackupStore, cluster_name: &str) -> Vec<String> {
        let mut arguments = vec![
            "backup".to_owned(),
            "verify".to_owned(),
            format!("--from={}", store.address(pod::VOLUME)),
            format!("--of={}", self.of.as_deref().unwrap_or(cluster_name)),
        ];
        arguments.extend(self.timeline.map(|timeline| format!("--timeline={timeline}")));
        if self.latest {
            arguments.push("--latest".to_owned());
        }
        arguments
    }
}

/// Checks the store of a cluster in local mode or on hosts.
pub(crate) async fn for_cluster(cluster: &impl ClusterAccess, args: &VerifyArgs) -> Result<(), CommandError> {
    let record = cluster.read_record().await?;
    let url = reachable_url(cluster, &args.store(record.spec.backup.as_ref())?).await?;

    let mut members = cluster.observed().await.map(|observed| observed.members).unwrap_or_default();
    members.sort_by_key(|member| Reverse(member.version));
    let etcd = members.iter().find_map(|member| cluster.etcd(member).ok());

    let version = desired_version(&record).ok();
    let selection = Selection { replaces: record.record.cluster_id, version, ..Selection::default() };
    let owner = args.of.as_ref().unwrap_or(&record.name);
    check(&url, Some(owner), selection, etcd, args).await
}

/// Checks a store. In a Pod, `cluster_id` is the ID of its cluster, and the etcd binary is that of the members.
pub(crate) async fn for_store(
    url: &str,
    cluster_id: Option<ClusterId>,
    args: &VerifyArgs,
) -> Result<(), CommandError> {
    let version = match cluster_id {
        Some(_) => Binaries::find(&args.etcd).await?.versions().max(),
        None => None,
    };
    let selection = Selection { replaces: cluster_id, version, ..Selection::default() };
    check(url, args.of.as_deref(), selection, None, args).await
}

/// The result for one backup or for a part of the change log.
struct CheckedPart {
    owner: String,
    timeline: String,
    finding: Finding,
}

/// Checks a store for the cluster that `selection` describes. `etcd` is the binary to use unless `--etcd` is given.
async fn check(
    url: &str,
    owner: Option<&str>,
    selection: Selection,
    etcd: Option<PathBuf>,
    args: &VerifyArgs,
) -> Result<(), CommandError> {
    let deadline = Deadline::after(args.timeout);
    let identities = args.identity.load()?;
    let has_keys = !identities.is_empty();
    let store = &Store::open(url, &pod::settings()?)?.with_identities(identities);
    let timelines = select_timelines(store, url, owner, selection, args).await?;
    let binaries = &etcd_binaries(&args.etcd, etcd).await?;

    let progress = Progress::new();
    let current = Mutex::new(String::new());
    let on_backup = |location: &BackupLocation| {
        *current.lock() = format!("backup {:.3} of {}", location.time, location.owner);
    };
    let on_progress = |stage, done, total| {
        progress.set_message(format!("{}: {}", current.lock(), progress_text(stage, done, total)));
    };

    let (checked, ends) = stoppable_until(deadline, async {
        let work = scratch::temporary()?;
        let audit =
            Audit { store, programs: binaries, scratch: &work.path().join("backup"), latest: args.latest };

        let mut parts = Vec::new();
        let mut ends = Vec::new();
        for (owner, timeline) in &timelines {
            let report = audit.run(timeline, &on_backup, &on_progress).await;
            if report.lacks_scratch_space {
                return Err(CommandError::failed(format!(
                    "cannot verify the backups, because the scratch directory {} has too little space; set TMPDIR to \
                     a directory with three times the size of the database plus 128 MiB",
                    work.path().parent().unwrap_or(work.path()).display()
                )));
            }

            if let Err(error) = report.record(store).await {
                exit::warn(&format!("the cluster's status will not show this result: {error}"));
            }
            if report.archived > 0 {
                warn_of_archived(timeline.id, report.archived);
            }

            ends.push((timeline.id, report.latest_data));
            for finding in report.findings {
                parts.push(CheckedPart { owner: owner.clone(), timeline: timeline.id.to_string(), finding });
            }
        }
        Ok((parts, ends))
    })
    .await?;
    drop(progress);

    report(&checked, &ends, args.output)?;
    if has_keys && !has_checked_encrypted_backup(&timelines, &checked) {
        let message = "the key was not tested, because no checked backup is encrypted; check spec.backup.encryption, \
                       and take a new backup";
        return Err(CommandError::new(ExitCode::Refused, message));
    }
    Ok(())
}

/// Returns the timelines to check, each with the name of its cluster. Fails if there are none.
async fn select_timelines(
    store: &Store,
    url: &str,
    owner: Option<&str>,
    selection: Selection,
    args: &VerifyArgs,
) -> Result<Vec<(String, Timeline)>, CommandError> {
    let mut selected = Vec::new();
    for (owner, mut timelines) in clusters_in(store, url, owner).await? {
        let has_requested = timelines
            .iter()
            .any(|timeline| args.timeline.is_none_or(|id| id == timeline.id));
        if args.latest && has_requested {
            let selection = Selection { timeline: args.timeline, ..selection };
            timelines = vec![latest_restorable(url, &timelines, &selection)?];
        } else if let Some(id) = args.timeline {
            timelines.retain(|timeline| timeline.id == id);
        } else {
            for offline in timelines.extract_if(.., |timeline| !timeline.has_online_data()) {
                if !offline.is_empty() {
                    warn_of_archived(offline.id, offline.backups.len());
                }
            }
        }
        selected.extend(timelines.into_iter().map(|timeline| (owner.to_string(), timeline)));
    }
    if !selected.is_empty() {
        return Ok(selected);
    }

    if let Some(id) = args.timeline {
        let message =
            format!("timeline {id} not found in {url}; run `quorate backup list` to see the timelines");
        return Err(CommandError::new(ExitCode::NotFound, message));
    }
    Err(CommandError::failed("a restore would fail, because every backup is archived"))
}

fn warn_of_archived(timeline: TimelineId, count: usize) {
    exit::warn(&format!("the archived backups of timeline {timeline} were not checked ({count} in all)"));
}

/// Like [`latest`], but also refuses a backup that the selected etcd version cannot open.
fn latest_restorable(
    url: &str,
    timelines: &[Timeline],
    selection: &Selection,
) -> Result<Timeline, CommandError> {
    let timeline = latest(url, timelines, selection)?;
    if let Some((_, manifest)) = timeline.usable().next_back()
        && let Some(version) = selection.version
    {
        check_version(&manifest.etcd_version, version).map_err(|refusal| refused(url, refusal))?;
    }
    Ok(timeline)
}

fn has_checked_encrypted_backup(timelines: &[(String, Timeline)], checked: &[CheckedPart]) -> bool {
    timelines
        .iter()
        .flat_map(|(_, timeline)| &timeline.backups)
        .filter(|backup| {
            checked
                .iter()
                .any(|part| part.finding.backup.as_ref() == Some(&backup.location))
        })
        .any(Backup::is_encrypted)
}

async fn etcd_binaries(
    named: &[PathBuf],
    member_etcd: Option<PathBuf>,
) -> Result<EtcdBinaries, CommandError> {
    if named.is_empty()
        && let Some(etcd) = member_etcd
    {
        return Ok(EtcdBinaries::locate(&etcd)?);
    }

    let binaries = Binaries::find(named).await?;
    let newest = binaries.versions().max().and_then(|version| binaries.get(version));
    let etcd = newest.ok_or_else(|| CommandError::failed("no etcd binary found; specify one with --etcd"))?;
    Ok(EtcdBinaries::locate(etcd)?)
}

/// Prints the findings, each with its cluster and timeline, and fails if a part has.
fn report(
    checked: &[CheckedPart],
    ends: &[(TimelineId, LatestData)],
    output: Format,
) -> Result<(), CommandError> {
    let findings = Findings { parts: checked.iter().map(ListedPart::new).collect() };
    match output {
        Format::Json => print_json(&json!(findings))?,
        Format::Table | Format::Wide => exit::print(&findings.tables(output.layout()))?,
    }

    let has = |result| findings.parts.iter().any(|part| part.result == result);
    if has(PartResult::Failed) {
        return Err(CommandError::failed(describe_failure(ends)));
    }
    if has(PartResult::NoKey) {
        let message = "a restore would fail, because a private key is missing or wrong";
        return Err(CommandError::new(ExitCode::Refused, message));
    }
    Ok(())
}

/// Says what the failed parts mean for the latest data of the timelines.
fn describe_failure(ends: &[(TimelineId, LatestData)]) -> String {
    let last_with = |wanted| ends.iter().rfind(|(_, latest)| *latest == wanted).map(|(id, _)| id);

    if let Some(id) = last_with(LatestData::Lost) {
        return format!(
            "a restore of the latest data of timeline {id} would fail; `quorate backup list` shows what is left, and \
             `quorate restore --nearest` restores it; if the cluster still runs, take a new backup with `quorate backup`"
        );
    }
    if let Some(id) = last_with(LatestData::Unchecked) {
        return format!(
            "cannot tell whether the latest data of timeline {id} can be restored; remove the cause that is shown above, \
             and run this command again"
        );
    }

    "the latest data can still be restored, but the parts that are shown as FAILED did not pass the check; if the \
     cluster still runs, take a new backup with `quorate backup`"
        .to_owned()
}

/// The result of a check. On Kubernetes, a Pod prints it as JSON.
#[derive(Serialize, Deserialize)]
pub(crate) struct Findings {
    parts: Vec<ListedPart>,
}

impl Findings {
    /// Formats the parts, followed by their problems. A terminal gets one section for each timeline.
    pub(crate) fn tables(&self, layout: Layout) -> String {
        let mut sections = Vec::new();
        match layout {
            Layout::Full => {
                let rows = Vec::from_iter(self.parts.iter().map(ListedPart::row));
                sections.push(table::columns(&ListedPart::HEADER, &rows));
            }
            Layout::Fitted(width) => {
                let timelines = self
                    .parts
                    .chunk_by(|left, right| left.cluster == right.cluster && left.timeline == right.timeline);
                sections.extend(timelines.filter_map(|parts| section(parts, width)));
            }
        }

        let problems = self.parts.iter().filter_map(ListedPart::describe_problem);
        let problems = String::from_iter(problems.map(|problem| layout.paragraph("", &problem)));
        if !problems.is_empty() {
            sections.push(problems);
        }
        sections.join("\n")
    }
}

/// Formats the parts of one timeline.
fn section(parts: &[ListedPart], width: usize) -> Option<String> {
    let ListedPart { cluster, timeline, .. } = parts.first()?;
    let rows = Vec::from_iter(parts.iter().map(ListedPart::row));
    let table = Table::new(&ListedPart::HEADER, &rows).without(&["CLUSTER", "TIMELINE"]);
    Some(format!("cluster {cluster}, timeline {timeline}\n\n{}", table.fit(width, &[])))
}

/// A backup or a stretch of the change log in the output. Only a backup has a time.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ListedPart {
    cluster: String,
    timeline: String,
    part: String,
    time: Option<String>,
    from_revision: Option<i64>,
    until_revision: Option<i64>,
    result: PartResult,
    hash_matched: bool,
    problem: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum PartResult {
    Ok,
    Skipped,
    NoKey,
    Failed,
}

impl ListedPart {
    const HEADER: [&str; 5] = ["CLUSTER", "TIMELINE", "PART", "REVISIONS", "RESULT"];

    fn new(CheckedPart { owner, timeline, finding }: &CheckedPart) -> Self {
        let Finding { backup, revisions, verdict } = finding;
        let (result, problem) = match verdict {
            Verdict::Matches | Verdict::Restores => (PartResult::Ok, None),
            Verdict::Rejected => (PartResult::Skipped, None),
            Verdict::NeedsKey(reason) => (PartResult::NoKey, Some(reason.clone())),
            Verdict::Fails(reason) => (PartResult::Failed, Some(reason.clone())),
        };

        Self {
            cluster: owner.clone(),
            timeline: timeline.clone(),
            part: if backup.is_some() { "backup" } else { "changeLog" }.to_owned(),
            time: backup.as_ref().map(|location| format!("{:.3}", location.time)),
            from_revision: revisions.map(|(first, _)| first),
            until_revision: revisions.map(|(_, last)| last),
            result,
            hash_matched: *verdict == Verdict::Matches,
            problem,
        }
    }

    fn name(&self) -> String {
        self.time
            .as_ref()
            .map_or("change log".to_owned(), |time| format!("backup {time}"))
    }

    fn span(&self) -> Option<String> {
        self.from_revision.zip(self.until_revision).map(revision_span)
    }

    fn row(&self) -> Vec<String> {
        let result = match self.result {
            PartResult::Ok if self.time.is_some() && !self.hash_matched => "ok (no hash to compare)",
            PartResult::Ok => "ok",
            PartResult::Skipped => "skipped (failed verification)",
            PartResult::NoKey => "NO KEY",
            PartResult::Failed => "FAILED",
        };
        vec![
            self.cluster.clone(),
            self.timeline.clone(),
            self.name(),
            table::or_dash(self.span()),
            result.to_owned(),
        ]
    }

    fn describe_problem(&self) -> Option<String> {
        let problem = self.problem.as_ref()?;
        let log_span = match self.span() {
            Some(span) if self.time.is_none() => format!(", revisions {span}"),
            _ => String::new(),
        };
        Some(format!("{} of {}{log_span}: {problem}", self.name(), self.cluster))
    }
}
