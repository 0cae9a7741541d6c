//! The arguments of `quorate restore --prefix`.

use std::{ffi::OsString, os::unix::ffi::OsStrExt};

use clap::{
    Args,
    builder::{OsStringValueParser, TypedValueParser},
};
use quorate_plan::ClusterId;

const HEADING: &str = "Options for one prefix";
/// The flags that create a cluster. Each argument that requires `--prefix` conflicts with them, because clap does not
/// insist on a required argument that conflicts with a given one, and `--delete-newer -f FILE` would then start a full restore.
const FULL_RESTORE: [&str; 2] = ["file", "port"];

/// The arguments that restore one prefix instead of the whole cluster.
#[derive(Debug, Args)]
pub(crate) struct PrefixArgs {
    /// Restore only the keys that start with this prefix, with ordinary writes while the cluster serves. Requires --at.
    #[arg(long, help_heading = HEADING, value_name = "PREFIX", requires = "at", conflicts_with_all = FULL_RESTORE,
        value_parser = OsStringValueParser::new().try_map(not_empty))]
    prefix: Option<OsString>,
    /// Check the restore and print the backup, the revision, what would be lost and what was not checked, without changing
    /// anything. With --prefix, list the keys that would be changed.
    #[arg(long)]
    pub dry_run: bool,
    /// Also delete the keys under the prefix that did not exist at that point.
    #[arg(long, help_heading = HEADING, requires = "prefix", conflicts_with_all = FULL_RESTORE)]
    pub delete_newer: bool,
    /// Also restore keys that have or had a lease, unless that lease has expired.
    #[arg(long, help_heading = HEADING, requires = "prefix", conflicts_with_all = FULL_RESTORE)]
    pub include_leased: bool,
    /// Refuse to run unless the cluster has this ID, as `quorate status` shows it. A revision then means this
    /// cluster's own history.
    #[arg(long, help_heading = HEADING, requires = "prefix", conflicts_with_all = FULL_RESTORE, value_name = "ID",
        value_parser = super::pod::cluster_id)]
    pub cluster_id: Option<ClusterId>,
    /// Whether `--of` or `--timeline` was given.
    #[arg(skip)]
    pub names_history: bool,
}

impl PrefixArgs {
    /// Returns the prefix, or `None` for a restore of the whole cluster.
    pub(crate) fn prefix(&self) -> Option<&[u8]> {
        self.prefix.as_deref().map(OsStrExt::as_bytes)
    }
}

/// Rejects the empty prefix, which is usually a shell variable that is not set.
fn not_empty(prefix: OsString) -> Result<OsString, &'static str> {
    if prefix.is_empty() {
        Err("the prefix is empty; omit --prefix to restore all data")
    } else {
        Ok(prefix)
    }
}
