//! `quorate usage`: the keys, bytes and write rate of each prefix.

use std::{ffi::OsString, os::unix::ffi::OsStrExt, pin::pin, time::Duration};

use clap::{Args, ValueEnum};
use futures::TryStreamExt;
use quorate_keys::{
    Members, pages, sample_writes,
    text::escaped,
    usage::{Ranking, Tally, Usage},
};
use quorate_plan::status::amount;
use serde_json::{Value, json};

use super::{access::KeyAccess, show_keys};
use crate::commands::{
    ClusterArgs,
    exit::{self, CommandError},
    output::Format,
    progress::Progress,
    table,
    timeout::duration,
};

/// The arguments of `quorate usage`.
#[derive(Debug, Args)]
pub struct UsageArgs {
    #[command(flatten)]
    pub(in crate::commands) which: ClusterArgs,
    /// Count only the keys that start with this prefix.
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<OsString>,
    /// How many path segments after the prefix to group the keys by.
    #[arg(long, default_value_t = 2, value_name = "N")]
    depth: usize,
    /// The column to sort by, in descending order.
    #[arg(long, value_enum, default_value = "bytes", value_name = "COLUMN")]
    sort_by: Column,
    /// How many prefixes to list. The others are added up in one row.
    #[arg(long, default_value_t = 20, value_name = "N")]
    limit: usize,
    /// How long to watch the cluster for the write rate, such as 30s or 5m. Use 0 to skip the measurement.
    #[arg(long, default_value = "5s", value_name = "DURATION", value_parser = sample_seconds)]
    sample: u32,
    /// The output format.
    #[arg(short, long, value_enum, default_value = "table")]
    output: Format,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Column {
    /// The size of the keys and their values.
    Bytes,
    /// The number of keys.
    Keys,
    /// The write rate.
    Writes,
}

fn sample_seconds(text: &str) -> Result<u32, &'static str> {
    let time = duration(text)?;
    let seconds = u32::try_from(time.as_secs())
        .ok()
        .filter(|seconds| *seconds <= 3600 && time.subsec_nanos() == 0);
    seconds.ok_or("expected whole seconds, and at most 1h")
}

pub(super) async fn run(access: &impl KeyAccess, args: &UsageArgs) -> Result<(), CommandError> {
    let cluster = access.describe().await?;
    let members = Members::connect(cluster.clients).await?;
    let Ranking { prefixes, other, total } = measure(&members, args).await?;
    let report = members.report().await?;
    let rate = |usage: &Usage| (args.sample > 0).then(|| usage.writes as f64 / f64::from(args.sample));
    if args.output == Format::Json {
        let fields =
            |usage: &Usage| json!({"keys": usage.keys, "bytes": usage.bytes, "writesPerSecond": rate(usage)});
        let named = |(prefix, usage): &(Vec<u8>, Usage)| {
            let mut object = fields(usage);
            object
                .as_object_mut()
                .map(|object| object.insert("prefix".into(), escaped(prefix).into()));
            object
        };
        let all = json!({
            "prefixes": prefixes.iter().map(named).collect::<Value>(),
            "other": fields(&other),
            "total": fields(&total),
            "sampleSeconds": args.sample,
            "revision": report.revision,
            "dbSize": report.db_size,
            "dbSizeInUse": report.db_size_in_use,
            "quota": cluster.quota,
        });
        return exit::print(&format!("{all:#}\n"));
    }
    let row = |name: String, usage: &Usage| {
        let rate = rate(usage).map_or_else(|| "-".to_owned(), |rate| format!("{rate:.1}"));
        vec![name, usage.keys.to_string(), amount(usage.bytes.cast_signed()), rate]
    };
    let name = |prefix: &[u8]| {
        if prefix.is_empty() {
            "(no prefix)".to_owned()
        } else {
            escaped(prefix)
        }
    };
    let mut rows: Vec<_> = prefixes.iter().map(|(prefix, usage)| row(name(prefix), usage)).collect();
    rows.extend((other != Usage::default()).then(|| row("(other)".to_owned(), &other)));
    rows.push(row("(total)".to_owned(), &total));
    exit::print(&format!(
        "{}\ndatabase  {} on disk, {} in use by keys and history, quota {}\nhistory   revisions {} to {}\n",
        table::columns(&["PREFIX", "KEYS", "SIZE", "WRITES/S"], &rows),
        amount(report.db_size),
        amount(report.db_size_in_use),
        cluster.quota.map_or_else(|| "unlimited".to_owned(), amount),
        members.oldest_revision().await?,
        members.revision().await?,
    ))
}

async fn measure(members: &Members, args: &UsageArgs) -> Result<Ranking, CommandError> {
    let prefix = args.prefix.as_deref().unwrap_or_default().as_bytes();
    let rank: fn(&Usage) -> u64 = match args.sort_by {
        Column::Bytes => |usage| usage.bytes,
        Column::Keys => |usage| usage.keys,
        Column::Writes => |usage| usage.writes,
    };
    let (mut tally, progress) = (Tally::new(prefix, args.depth, args.limit, rank), Progress::new());
    if args.sample > 0 {
        let on_start = || progress.set_message(format!("measuring the write rate for {} s", args.sample));
        tally = sample_writes(members, &tally, Duration::from_secs(args.sample.into()), on_start).await?;
    }
    let (mut pages, mut done) = (pin!(pages(members, prefix, 0)), 0);
    while let Some(page) = pages.try_next().await? {
        page.entries
            .iter()
            .for_each(|entry| tally.add_key(&entry.key, entry.value.len()));
        done += page.entries.len() as u64;
        show_keys(&progress, "reading the keys", done, done + page.remaining);
    }
    Ok(tally.finish())
}
