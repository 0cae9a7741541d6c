//! `quorate diff`: the keys that were created, changed and deleted between two states.

use std::{ffi::OsString, os::unix::ffi::OsStrExt, path::PathBuf};

use clap::Args;
use jiff::Timestamp;
use quorate_api::BackupSource;
use quorate_backup::{format::layout::RecoveryTarget, restore::target, timeline::TimelineId};
use quorate_keys::{
    Members,
    compare::{Difference, Side, Version},
    text::escaped,
};
use quorate_plan::{ClusterId, status::amount};
use serde::Serialize;
use serde_json::json;

use super::{
    Printer,
    access::KeyAccess,
    states::{Comparison, PastStateRequest, Reader, State, check_cluster_id},
    stored::History,
};
use crate::cli::{
    ClusterArgs,
    commands::backup::{identity::IdentityArgs, pod::cluster_id, restore::qualified_name, store::StoreArgs},
    ui::{exit::CommandError, output::Format},
};

/// The arguments of `quorate diff`.
#[derive(Debug, Args)]
pub(crate) struct DiffArgs {
    #[command(flatten)]
    pub(crate) which: ClusterArgs,
    /// The first state: a revision, a time with a time zone such as "2026-12-19 10:04:59 UTC", a time before now such
    /// as -1h, or `latest` for the newest state in the backup store.
    #[arg(long, value_name = "TIME|REVISION", value_parser = point, allow_hyphen_values = true)]
    from: Point,
    /// The second state, in the same format. Defaults to the current state.
    #[arg(long, value_name = "TIME|REVISION", value_parser = point, allow_hyphen_values = true)]
    to: Option<Point>,
    /// Compare only the keys that start with this prefix.
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<OsString>,
    /// Also print the values, which may contain secrets.
    #[arg(long)]
    values: bool,
    /// The output format.
    #[arg(short, long, value_enum, default_value = "table")]
    output: Format,
    /// The backup store for states that etcd's history no longer has, or a snapshot file to use as `latest`. Defaults to
    /// the store in spec.backup.
    #[arg(long = "store", value_name = "URL|FILE")]
    url: Option<String>,
    /// Use the nearest earlier point if the backup store cannot reach a requested one.
    #[arg(long)]
    nearest: bool,
    /// Read --from and --to from the backups of another cluster. Use NAME alone for a cluster in local mode or on
    /// hosts.
    #[arg(long, value_name = "NAMESPACE/NAME")]
    of: Option<String>,
    /// Read --from and --to from this timeline in the backup store, as `quorate backup list` shows it.
    #[arg(long, value_name = "ID")]
    timeline: Option<TimelineId>,
    /// Refuse to run unless the cluster has this ID, as `quorate status` shows it. A revision then means this
    /// cluster's own history.
    #[arg(long, value_name = "ID", value_parser = cluster_id)]
    cluster_id: Option<ClusterId>,
    /// An etcd binary that opens a backup, with etcdutl in the same directory. Defaults to the binary of the members.
    #[arg(long, env = "QUORATE_ETCD", value_delimiter = ':', value_name = "PATH")]
    etcd: Vec<PathBuf>,
    #[command(flatten)]
    store: StoreArgs,
    #[command(flatten)]
    identity: IdentityArgs,
}

impl DiffArgs {
    fn history(&self) -> History {
        let names_history = self.of.is_some() || self.timeline.is_some();
        let names_store = self.store.is_named(self.url.as_deref());
        // With `latest` as one state, the store may be a snapshot file, which has no history for the other state.
        let has_latest = matches!(self.from, Point(None)) || matches!(self.to, Some(Point(None)));

        match History::from_flags(names_history, self.cluster_id, names_store) {
            History::OfStore if has_latest => History::OfStoreOrSnapshot,
            history => history,
        }
    }
}

/// A time or revision, or `None` for `latest`.
#[derive(Debug, Clone, Copy)]
struct Point(Option<RecoveryTarget>);

fn point(text: &str) -> Result<Point, String> {
    target::parse(text, Timestamp::now()).map(Point)
}

pub(super) async fn run(access: &impl KeyAccess, args: &DiffArgs) -> Result<(), CommandError> {
    let cluster = access.describe().await?;
    let members = Members::connect(cluster.clients.clone()).await?;
    check_cluster_id(&members, args.cluster_id)?;

    let history = args.history();
    let store = args.store.store(args.url.as_deref(), cluster.policy.as_ref()).ok();
    let owner = args.of.as_ref().unwrap_or(&cluster.owner);
    let past = |Point(at): Point| PastStateRequest {
        at,
        source: store.clone().map(|store| BackupSource {
            store,
            cluster: Some(qualified_name(owner)),
            at: at.map(|at| at.to_string()),
            timeline: args.timeline.map(String::from),
            nearest: args.nearest,
            optional: false,
            drill: false,
            identity: args.identity.spec(),
        }),
        history,
        etcd: &args.etcd,
    };

    let prefix = args.prefix.as_deref().unwrap_or_default().as_bytes();
    let values: &[_] = if args.values { &[Side::Before, Side::After] } else { &[] };
    let reader = Reader { access, cluster: &cluster, members: &members, prefix };
    let comparison = reader.compare(&past(args.from), args.to.map(past).as_ref(), values).await?;

    match args.output {
        Format::Json => print_json(comparison, args.values).await,
        Format::Table | Format::Wide => print_table(comparison, args.values).await,
    }
}

/// The number of keys with each kind of change.
#[derive(Default)]
struct Counts {
    created: u64,
    changed: u64,
    deleted: u64,
}

impl Counts {
    fn is_empty(&self) -> bool {
        self.created + self.changed + self.deleted == 0
    }

    /// Counts a difference, and returns the name of its kind.
    fn add(&mut self, difference: &Difference) -> &'static str {
        let (change, count) = match (&difference.before, &difference.after) {
            (None, _) => ("created", &mut self.created),
            (_, None) => ("deleted", &mut self.deleted),
            _ => ("changed", &mut self.changed),
        };
        *count += 1;
        change
    }
}

async fn print_json(
    Comparison { before, after, mut differences }: Comparison,
    values: bool,
) -> Result<(), CommandError> {
    let mut printer = Printer::default();
    let state = |State { revision, source }: &State| json!({"revision": revision, "source": source});
    printer
        .print(&format!("{{\"from\":{},\"to\":{},\"changes\":[", state(&before), state(&after)))
        .await?;

    let mut counts = Counts::default();
    for difference in differences.read()? {
        let difference = difference?;
        let separator = if counts.is_empty() { "\n" } else { ",\n" };
        let change = counts.add(&difference);
        let object = as_json(change, &difference, values)?;
        printer.print(&format!("{separator}{object}")).await?;
    }

    let Counts { created, changed, deleted } = counts;
    printer.finish(&format!("\n],\"created\":{created},\"changed\":{changed},\"deleted\":{deleted}}}\n"))
}

async fn print_table(
    Comparison { before, after, mut differences }: Comparison,
    values: bool,
) -> Result<(), CommandError> {
    let mut printer = Printer::default();
    let mut counts = Counts::default();
    for difference in differences.read()? {
        let difference = difference?;
        let header = if counts.is_empty() { HEADER } else { "" };
        let change = counts.add(&difference);
        let row = as_row(change, &difference, values);
        printer.print(&format!("{header}{row}")).await?;
    }

    let Counts { created, changed, deleted } = counts;
    printer.finish(&format!(
        "{}from      {before}\nto        {after}\nkeys      {created} created, {changed} changed, {deleted} deleted\n",
        if counts.is_empty() { "" } else { "\n" }
    ))
}

/// The columns have fixed widths, because the rows are printed one by one.
const HEADER: &str = "CHANGE   BEFORE  AFTER   REVISION    KEY\n";

fn as_row(change: &str, Difference { key, before, after }: &Difference, values: bool) -> String {
    let size = |version: &Option<Version>| {
        version
            .as_ref()
            .map_or_else(|| "-".to_owned(), |version| amount(version.size.cast_signed()))
    };
    let revision = after
        .as_ref()
        .map_or_else(|| "-".to_owned(), |version| version.mod_revision.to_string());
    let mut text =
        format!("{change}  {:<6}  {:<6}  {revision:<10}  {}\n", size(before), size(after), escaped(key));

    for (sign, version) in [('-', before), ('+', after)] {
        if values && let Some(Version { value, lease, .. }) = version {
            text += &format!("  {sign} {}\n", escaped(value));
            if *lease != 0 {
                text += &format!("    (lease {lease:016x})\n");
            }
        }
    }
    text
}

fn as_json(change: &str, difference: &Difference, values: bool) -> Result<String, CommandError> {
    #[derive(Serialize)]
    struct KeyChangeOutput<'a> {
        change: &'a str,
        key: String,
        before: Option<KeyVersionOutput>,
        after: Option<KeyVersionOutput>,
    }

    #[derive(Serialize)]
    struct KeyVersionOutput {
        size: u64,
        revision: i64,
        /// In hexadecimal, as etcdctl takes it. Many JSON parsers would round the number.
        #[serde(skip_serializing_if = "Option::is_none")]
        lease: Option<String>,
        #[serde(skip_serializing_if = "Option::is_none")]
        value: Option<String>,
    }

    let output = |version: &Version| KeyVersionOutput {
        size: version.size,
        revision: version.mod_revision,
        lease: (version.lease != 0).then(|| format!("{:016x}", version.lease)),
        value: values.then(|| escaped(&version.value)),
    };

    let before = difference.before.as_ref().map(output);
    let after = difference.after.as_ref().map(output);
    Ok(serde_json::to_string(&KeyChangeOutput { change, key: escaped(&difference.key), before, after })?)
}
