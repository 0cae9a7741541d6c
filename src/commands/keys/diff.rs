//! `quorate diff`: the keys that were created, changed and deleted between two states.

use std::{ffi::OsString, os::unix::ffi::OsStrExt, path::PathBuf};

use clap::Args;
use jiff::Timestamp;
use quorate_api::BackupSource;
use quorate_backup::{layout::RecoveryTarget, target, timeline::TimelineId};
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
use crate::commands::{
    ClusterArgs,
    backup::{identity::IdentityArgs, pod::cluster_id, store::StoreArgs},
    exit::CommandError,
    output::Format,
};

/// The arguments of `quorate diff`.
#[derive(Debug, Args)]
pub struct DiffArgs {
    #[command(flatten)]
    pub(in crate::commands) which: ClusterArgs,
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
    // With `latest` as one state, the store may be a snapshot file, which has no history for the other state.
    let has_latest = [Some(args.from), args.to].into_iter().flatten().any(|Point(at)| at.is_none());
    let names_store = args.store.is_named(args.url.as_deref());
    let history =
        match History::of_flags(args.of.is_some() || args.timeline.is_some(), args.cluster_id, names_store) {
            History::OfStore if has_latest => History::OfStoreOrSnapshot,
            history => history,
        };
    let store = args.store.store(args.url.as_deref(), cluster.policy.as_ref()).ok();
    let of = args.of.as_ref().unwrap_or(&cluster.owner);
    let past = |Point(at): Point| PastStateRequest {
        at,
        source: store.clone().map(|store| BackupSource {
            store,
            cluster: Some(if of.contains('/') {
                of.clone()
            } else {
                format!("_/{of}")
            }),
            at: at.map(|at| at.to_string()),
            timeline: args.timeline.map(String::from),
            nearest: args.nearest,
            optional: false,
            identity: args.identity.spec(),
        }),
        history,
        etcd: &args.etcd,
    };
    let prefix = args.prefix.as_deref().unwrap_or_default().as_bytes();
    let values: &[_] = if args.values { &[Side::Before, Side::After] } else { &[] };
    let reader = Reader { access, cluster: &cluster, members: &members, prefix };
    let Comparison { before, after, mut differences } =
        reader.compare(&past(args.from), args.to.map(past).as_ref(), values).await?;

    let (mut printer, is_json) = (Printer::default(), args.output == Format::Json);
    let (mut created, mut changed, mut deleted) = (0_u64, 0_u64, 0_u64);
    if is_json {
        let state = |State { revision, source }: &State| json!({"revision": revision, "source": source});
        printer
            .print(&format!("{{\"from\":{},\"to\":{},\"changes\":[", state(&before), state(&after)))
            .await?;
    }
    for difference in differences.read()? {
        let (difference, is_first) = (difference?, created + changed + deleted == 0);
        let (change, count) = match (&difference.before, &difference.after) {
            (None, _) => ("created", &mut created),
            (_, None) => ("deleted", &mut deleted),
            _ => ("changed", &mut changed),
        };
        *count += 1;
        let (start, text) = match is_json {
            true => (if is_first { "\n" } else { ",\n" }, as_json(change, &difference, args.values)?),
            false => (if is_first { HEADER } else { "" }, as_row(change, &difference, args.values)),
        };
        printer.print(&format!("{start}{text}")).await?;
    }
    printer.finish(&match is_json {
        true => format!("\n],\"created\":{created},\"changed\":{changed},\"deleted\":{deleted}}}\n"),
        false => format!(
            "{}from      {before}\nto        {after}\nkeys      {created} created, {changed} changed, {deleted} deleted\n",
            if created + changed + deleted == 0 { "" } else { "\n" }
        ),
    })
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
        if let Some(Version { value, lease, .. }) = version.as_ref().filter(|_| values) {
            text += &format!("  {sign} {}\n", escaped(value));
            text.extend((*lease != 0).then(|| format!("    (lease {lease:016x})\n")));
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
    let (before, after) = (difference.before.as_ref().map(output), difference.after.as_ref().map(output));
    Ok(serde_json::to_string(&KeyChangeOutput { change, key: escaped(&difference.key), before, after })?)
}
