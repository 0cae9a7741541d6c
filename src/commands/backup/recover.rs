//! `quorate recover`: rebuilds a cluster from one surviving member after a permanent loss of quorum.

use std::time::Duration;

use clap::Args;
use quorate_backup::survivors::{Candidate, Survivors, most_recent};
use quorate_hosts::restorer::Purpose;
use quorate_plan::backups::VerifiedBackup;

use super::restore::{PlaceArgs, confirm, confirm_async};
use crate::commands::{
    ClusterArgs,
    client::restorer::Restorer,
    exit::{self, CommandError},
    progress::stoppable,
    timeout::{AlwaysWaits, Deadline, duration},
};

/// The arguments of `quorate recover`.
#[derive(Debug, Args)]
pub struct RecoverArgs {
    #[command(flatten)]
    pub which: ClusterArgs,
    /// The member to recover from. Defaults to the surviving member with the most recent data.
    #[arg(long, value_name = "NAME")]
    pub member: Option<String>,
    #[command(flatten)]
    pub(in crate::commands) place: PlaceArgs,
    /// Skip the confirmation prompt.
    #[arg(long)]
    pub yes: bool,
    /// How long to wait after the confirmation, such as 90s or 5m. By default there is no limit. After a timeout, the
    /// operator continues on Kubernetes. Elsewhere the recovery is canceled, unless the data has already been replaced.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(in crate::commands) timeout: Option<Duration>,
    #[command(flatten)]
    always_waits: AlwaysWaits,
}

pub(in crate::commands) async fn run<R: Restorer>(
    mut cluster: R,
    args: &RecoverArgs,
) -> Result<(), CommandError> {
    let Survivors { candidates, lost, revision, backup } = cluster.survivors(args.member.as_deref()).await?;
    let described: Vec<_> = candidates.iter().map(ToString::to_string).collect();
    let Candidate { name, data, revision: own_revision, .. } = most_recent(candidates).ok_or_else(|| {
        CommandError::failed(
            "cannot recover: no candidate member has usable data, and no data was changed; restore a backup with \
             `quorate restore --store URL`",
        )
    })?;

    let subject = cluster.describe().await?;
    let lost_members = if lost.is_empty() {
        "none".into()
    } else {
        lost.join(", ")
    };
    let mut lines = vec![
        format!("{} will be recovered from the data of member {name}", subject.label),
        format!("  lost members: {lost_members}"),
        format!("  candidate members: {}", described.join(", ")),
    ];
    lines.extend(revision.map(|revision| format!("  last observed revision: {revision}")));
    lines.extend(backup.map(|backup| alternative(&backup, own_revision)));
    let after = own_revision
        .map(|revision| format!(" by revision {revision}"))
        .unwrap_or_default();
    lines.push(format!(
        "you will LOSE every write that had not reached {name}{after}: the most recent writes, or all writes since \
         that member was stopped or disconnected"
    ));
    lines.extend(subject.current_data.map(str::to_owned));

    if let Some(warning) = &subject.warning {
        exit::note(warning);
    }
    if args.yes {
        for line in &lines {
            exit::note(line);
        }
    }

    let prompt = lines.join("\n");
    if R::KEEPS_SNAPSHOTS {
        stoppable(confirm_async(prompt, args.yes)).await?;
    } else {
        confirm(&prompt, args.yes)?;
    }

    cluster
        .replace(data, Purpose::Command(None), Deadline::after(args.timeout))
        .await
}

/// Describes what `quorate restore` would return instead of a member whose data has `own_revision`.
fn alternative(backup: &VerifiedBackup, own_revision: Option<i64>) -> String {
    let (revision, time) = match &backup.restorable {
        Some(range) => (range.until_revision, &range.until),
        None => (backup.revision, &backup.time),
    };

    let advice = match own_revision {
        Some(survivor_revision) if survivor_revision < revision => {
            format!(
                "this is {} revisions AHEAD of the member, so run `quorate restore` instead",
                revision - survivor_revision
            )
        }
        None => {
            "this may be AHEAD of the member, whose revision is unknown; to use it, run `quorate restore`"
                .to_owned()
        }
        Some(_) => "to use it, run `quorate restore`".to_owned(),
    };
    format!("  backup store: up to revision {revision}, as of {time} ({advice})")
}
