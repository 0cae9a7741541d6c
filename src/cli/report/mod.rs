//! `quorate report`: writes an archive for a bug report.

use clap::Args;

use super::{Build, ClusterArgs, CommandError};

pub(super) const EXAMPLES: &str = "";

/// The arguments of `quorate report`.
#[derive(Debug, Args)]
pub struct ReportArgs {
    #[command(flatten)]
    pub(super) which: ClusterArgs,
}

pub(super) async fn run(_args: &ReportArgs, _build: Build) -> Result<(), CommandError> {
    Ok(())
}
