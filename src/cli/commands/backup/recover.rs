//! `quorate recover`: rebuilds a cluster from one surviving member after a permanent loss of quorum.

use std::time::Duration;

use clap::Args;
use quorate_plan::{
    reading::Reading,
    recovery::{Choice, Finding, RecoveryInputs, StoreEnd, StoreReading, choose},
};
use quorate_standalone::restorer::Purpose;

use super::restore::{FirstMemberArgs, confirm, confirm_async};
use crate::cli::{
    ClusterArgs,
    client::restorer::Restorer,
    ui::{
        exit::{self, CommandError},
        progress::stoppable,
        timeout::{AlwaysWaits, Deadline, duration},
    },
};

/// The arguments of `quorate recover`.
#[derive(Debug, Args)]
pub(crate) struct RecoverArgs {
    #[command(flatten)]
    pub which: ClusterArgs,
    /// The member to recover from. Defaults to the surviving member with the most recent data. Required if the backup
    /// store has more recent data than that member.
    #[arg(long, value_name = "NAME")]
    pub member: Option<String>,
    #[command(flatten)]
    pub(crate) first_member: FirstMemberArgs,
    /// Skip the confirmation prompt.
    #[arg(long)]
    pub yes: bool,
    /// How long to wait after the confirmation, such as 90s or 5m. By default there is no limit. After a timeout, the
    /// operator continues on Kubernetes. Elsewhere the recovery is canceled, unless the data has already been replaced.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) timeout: Option<Duration>,
    #[command(flatten)]
    always_waits: AlwaysWaits,
}

pub(crate) async fn run<R: Restorer>(mut cluster: R, args: &RecoverArgs) -> Result<(), CommandError> {
    let RecoveryInputs { survivors, lost, revision, store } =
        cluster.recovery_inputs(args.member.as_deref()).await?;
    for survivor in &survivors {
        if let Reading::Current(Finding::Damaged(damage)) = &survivor.finding {
            exit::note(&format!("cannot use the data of member {}: {damage}", survivor.name));
        }
    }
    let Choice { name, revision: own_revision, data, candidates, undecided } = choose(survivors)?;

    let subject = cluster.describe().await?;
    let lost_members = if lost.is_empty() {
        "none".into()
    } else {
        lost.join(", ")
    };
    let mut lines = vec![
        format!("{} will be recovered from the data of member {name}", subject.label),
        format!("  lost members: {lost_members}"),
        format!("  candidate members: {}", candidates.join(", ")),
    ];
    for other in undecided {
        lines.push(format!(
            "  {other} has the same revision, and its raft index is unknown: it may have later changes to users, \
             roles or leases"
        ));
    }
    if let Some(revision) = revision {
        lines.push(format!("  last observed revision: {revision} (later writes may not have been observed)"));
    }
    if let Some(store) = store {
        let is_store_ahead = stored_revision(&store)
            .zip(own_revision)
            .is_some_and(|(stored, own)| stored > own);
        lines.extend(describe_store(store, own_revision));

        if is_store_ahead && args.member.is_none() {
            lines.push(format!(
                "refusing to discard writes that the backup store has; to recover from the member anyway, pass \
                 --member {name}"
            ));
            return Err(CommandError::refused(&lines));
        }
    }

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

/// Returns the last revision that the store is known to have had.
fn stored_revision(store: &StoreReading) -> Option<i64> {
    match store {
        Reading::Current(end) | Reading::Earlier { value: end, .. } => Some(end.as_ref()?.revision),
        Reading::Failed(_) => None,
    }
}

/// Describes what `quorate restore` would return instead of a member whose data has `own_revision`.
fn describe_store(store: StoreReading, own_revision: Option<i64>) -> Vec<String> {
    let unknown = |error| format!("  backup store: UNKNOWN, so it may be ahead of the member: {error}");

    match store {
        Reading::Current(None) => vec!["  backup store: no verified backup of this cluster".to_owned()],
        Reading::Current(Some(StoreEnd { revision, time })) => {
            let advice = advice(revision, own_revision)
                .unwrap_or_else(|| "to use it, run `quorate restore`".to_owned());
            vec![format!("  backup store: up to revision {revision}, as of {time} ({advice})")]
        }
        Reading::Earlier { value: Some(StoreEnd { revision, .. }), at, error } => {
            let advice = advice(revision, own_revision)
                .map(|advice| format!(" ({advice})"))
                .unwrap_or_default();
            vec![unknown(error), format!("  at {at}, the store had at least revision {revision}{advice}")]
        }
        Reading::Earlier { value: None, error, .. } | Reading::Failed(error) => vec![unknown(error)],
    }
}

/// Returns advice, unless the member is known to have the store's `revision`.
fn advice(revision: i64, own_revision: Option<i64>) -> Option<String> {
    let Some(own_revision) = own_revision else {
        return Some(
            "this may be AHEAD of the member, whose revision is unknown; to use it, run `quorate restore`"
                .to_owned(),
        );
    };

    let lead = revision - own_revision;
    (lead > 0)
        .then(|| format!("this is {lead} revisions AHEAD of the member, so run `quorate restore` instead"))
}
