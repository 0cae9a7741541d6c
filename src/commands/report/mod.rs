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
use super::{Build, ClusterArgs, CommandError, VersionOutput, exit, target::Location, version};

pub(super) const EXAMPLES: &str = "\
Examples:
  # Write a report about the cluster in ./demo to the current directory
  quorate report --dir ./demo

  # Write a report about a cluster on Kubernetes to a file of your choice
  quorate report demo -n prod --to demo.tar.gz";

/// The arguments of `quorate report`.
#[derive(Debug, Args)]
pub struct ReportArgs {
    #[command(flatten)]
    pub(super) which: ClusterArgs,
    /// The file to write. It must not exist yet. Defaults to quorate-report-TIME.tar.gz.
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
}

pub(super) async fn run(
    ReportArgs { which: cluster_args, to }: &ReportArgs,
    build: Build,
) -> Result<(), CommandError> {
    let now = Timestamp::now();
    let name = || format!("quorate-report-{}.tar.gz", now.strftime("%Y%m%dT%H%M%SZ")).into();
    let path = to.clone().unwrap_or_else(name);
    archive::check_unused(&path)?;
    let (platform, parts) = match cluster_args.target.location() {
        Location::Local(dir) => ("local mode", Box::pin(direct::of_local(dir)).await?),
        Location::Hosts(dir) => ("hosts", Box::pin(direct::of_hosts(dir)).await),
        Location::Kubernetes => ("Kubernetes", Box::pin(kubernetes::collect(cluster_args)).await?),
    };
    let about =
        format!("{}\nplatform: {platform}\ntime: {now:.0}\n", version::text(build, VersionOutput::Text)?);
    let (mut files, mut missing) = (Vec::new(), String::new());
    for part in [Part::new("version.txt", Ok(Content::Verbatim(about)))]
        .into_iter()
        .chain(parts)
    {
        match part.redacted() {
            (name, Ok(text)) => files.push((name, text)),
            (name, Err(error)) => {
                exit::note(&format!("warning: cannot collect {name}: {error}"));
                missing += &format!("{name}: {error}\n");
            }
        }
    }
    let (collected, lacking) = (files.len(), missing.lines().count());
    let mut summary = format!("wrote {} with {collected} files", path.display());
    if lacking > 0 {
        summary += &format!(", and a list of {lacking} that could not be collected");
        files.push(("missing.txt".into(), missing));
    }
    archive::write(&path, &files, now)?;
    exit::print(&format!(
        "{summary}\nthe archive contains names and addresses; review it before you share it\n"
    ))
}
