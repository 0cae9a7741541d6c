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
use crate::cli::{
    ClusterArgs,
    ui::{
        exit::{self, CommandError},
        output::Format,
        progress::Progress,
        table,
        timeout::duration,
    },
};

/// The arguments of `quorate usage`.
#[derive(Debug, Args)]
pub(crate) struct UsageArgs {
    #[command(flatten)]
    pub(crate) which: ClusterArgs,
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
    match u32::try_from(time.as_secs()) {
        Ok(seconds) if seconds <= 3600 && time.subsec_nanos() == 0 => Ok(seconds),
        _ => Err("expected whole seconds, and at most 1h"),
    }
}

pub(super) async fn run(access: &impl KeyAccess, args: &UsageArgs) -> Result<(), CommandError> {
    let cluster = access.describe().await?;
    let members = Members::connect(cluster.clients).await?;
    let ranking = measure(&members, args).await?;
    let report = members.report().await?;

    if args.output == Format::Json {
        let prefixes: Value = ranking
            .prefixes
            .iter()
            .map(|(prefix, usage)| as_json(Some(prefix), usage, args.sample))
            .collect();
        let all = json!({
            "prefixes": prefixes,
            "other": as_json(None, &ranking.other, args.sample),
            "total": as_json(None, &ranking.total, args.sample),
            "sampleSeconds": args.sample,
            "revision": report.revision,
            "dbSize": report.db_size,
            "dbSizeInUse": report.db_size_in_use,
            "quota": cluster.quota,
        });
        return exit::print(&format!("{all:#}\n"));
    }

    exit::print(&format!(
        "{}\ndatabase  {} on disk, {} in use by keys and history, quota {}\nhistory   revisions {} to {}\n",
        as_table(&ranking, args.sample),
        amount(report.db_size),
        amount(report.db_size_in_use),
        cluster.quota.map_or_else(|| "unlimited".to_owned(), amount),
        members.oldest_revision().await?,
        members.revision().await?,
    ))
}

/// Returns the writes per second, unless the measurement was skipped.
fn write_rate(usage: &Usage, sample_seconds: u32) -> Option<f64> {
    (sample_seconds > 0).then(|| usage.writes as f64 / f64::from(sample_seconds))
}

fn as_json(prefix: Option<&[u8]>, usage: &Usage, sample_seconds: u32) -> Value {
    let rate = write_rate(usage, sample_seconds);
    let mut object = json!({"keys": usage.keys, "bytes": usage.bytes, "writesPerSecond": rate});
    if let Some(prefix) = prefix
        && let Some(fields) = object.as_object_mut()
    {
        fields.insert("prefix".into(), escaped(prefix).into());
    }
    object
}

fn as_table(Ranking { prefixes, other, total }: &Ranking, sample_seconds: u32) -> String {
    let row = |name: String, usage: &Usage| {
        let rate =
            write_rate(usage, sample_seconds).map_or_else(|| "-".to_owned(), |rate| format!("{rate:.1}"));
        vec![name, usage.keys.to_string(), amount(usage.bytes.cast_signed()), rate]
    };

    let mut rows = Vec::new();
    for (prefix, usage) in prefixes {
        let name = if prefix.is_empty() {
            "(no prefix)".to_owned()
        } else {
            escaped(prefix)
        };
        rows.push(row(name, usage));
    }
    if *other != Usage::default() {
        rows.push(row("(other)".to_owned(), other));
    }
    rows.push(row("(total)".to_owned(), total));

    table::columns(&["PREFIX", "KEYS", "SIZE", "WRITES/S"], &rows)
}

async fn measure(members: &Members, args: &UsageArgs) -> Result<Ranking, CommandError> {
    let prefix = args.prefix.as_deref().unwrap_or_default().as_bytes();
    let rank: fn(&Usage) -> u64 = match args.sort_by {
        Column::Bytes => |usage| usage.bytes,
        Column::Keys => |usage| usage.keys,
        Column::Writes => |usage| usage.writes,
    };
    let mut tally = Tally::new(prefix, args.depth, args.limit, rank);

    let progress = Progress::new();
    if args.sample > 0 {
        let on_start = || progress.set_message(format!("measuring the write rate for {} s", args.sample));
        tally = sample_writes(members, &tally, Duration::from_secs(args.sample.into()), on_start).await?;
    }

    let mut pages = pin!(pages(members, prefix, 0));
    let mut done = 0;
    while let Some(page) = pages.try_next().await? {
        for entry in &page.entries {
            tally.add_key(&entry.key, entry.value.len());
        }
        done += page.entries.len() as u64;
        show_keys(&progress, "reading the keys", done, done + page.remaining);
    }
    Ok(tally.finish())
}
