//! `quorate report`: writes an archive for a bug report.
//!
//! Each platform collects raw parts, and `part` passes them through `redact` on their way into the archive. A
//! part that cannot be collected is listed, and never fails the command.

mod archive;
mod direct;
mod kubernetes;
mod part;

use std::path::PathBuf;

use clap::Args;
use jiff::Timestamp;

use self::part::{Content, Part};
use super::version;
use crate::cli::{Build, ClusterArgs, CommandError, VersionOutput, args::target::Location, ui::exit};

pub(crate) const EXAMPLES: &str = "\
Examples:
  # Write a report about the cluster in ./demo to the current directory
  quorate report --dir ./demo

  # Write a report about a cluster on Kubernetes to a file of your choice
  quorate report demo -n prod --to demo.tar.gz";

/// The arguments of `quorate report`.
#[derive(Debug, Args)]
pub(crate) struct ReportArgs {
    #[command(flatten)]
    pub(crate) which: ClusterArgs,
    /// The file to write. It must not exist yet. Defaults to quorate-report-TIME.tar.gz.
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
}

pub(crate) async fn run(
    ReportArgs { which: cluster_args, to }: &ReportArgs,
    build: Build,
) -> Result<(), CommandError> {
    let now = Timestamp::now();
    let path = match to {
        Some(path) => path.clone(),
        None => format!("quorate-report-{}.tar.gz", now.strftime("%Y%m%dT%H%M%SZ")).into(),
    };
    archive::check_unused(&path)?;

    let (platform, mut parts) = match cluster_args.target.location() {
        Location::Local(dir) => ("local mode", Box::pin(direct::collect_local(dir)).await?),
        Location::Hosts(dir) => ("hosts", Box::pin(direct::collect_hosts(dir)).await),
        Location::Kubernetes => ("Kubernetes", Box::pin(kubernetes::collect(cluster_args)).await?),
    };
    let about =
        format!("{}\nplatform: {platform}\ntime: {now:.0}\n", version::text(build, VersionOutput::Text)?);
    parts.insert(0, Part::new("version.txt", Ok(Content::Verbatim(about))));

    let mut files = Vec::new();
    let mut missing = String::new();
    for part in parts {
        match part.redacted() {
            (name, Ok(text)) => files.push((name, text)),
            (name, Err(error)) => {
                exit::note(&format!("warning: cannot collect {name}: {error}"));
                missing += &format!("{name}: {error}\n");
            }
        }
    }

    let mut summary = format!("wrote {} with {} files", path.display(), files.len());
    let missing_count = missing.lines().count();
    if missing_count > 0 {
        summary += &format!(", and a list of {missing_count} that could not be collected");
        files.push(("missing.txt".into(), missing));
    }

    archive::write(&path, &files, now)?;
    exit::print(&format!(
        "{summary}\nthe archive contains names and addresses; review it before you share it\n"
    ))
}
