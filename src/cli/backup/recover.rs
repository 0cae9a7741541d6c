//! `quorate recover`: rebuilds a cluster from one surviving member after a permanent loss of quorum.

use clap::Args;
use quorate_plan::backups::VerifiedBackup;

use super::restore::{PlaceArgs, ask, confirm};
use crate::cli::{
    ClusterArgs,
    client::restorer::{Candidate, Restorer, Survivors},
    exit::{self, CommandError},
    progress::stoppable,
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
    pub(in crate::cli) place: PlaceArgs,
    /// Skip the confirmation prompt.
    #[arg(long)]
    pub yes: bool,
}

pub(in crate::cli) async fn run<R: Restorer>(mut cluster: R, args: &RecoverArgs) -> Result<(), CommandError> {
    let Survivors { candidates, lost, revision, backup } = cluster.survivors(args.member.as_deref()).await?;
    let described: Vec<_> = candidates.iter().map(describe).collect();
    let Candidate { name, data, position } = most_recent(candidates).ok_or_else(|| {
        CommandError::failed(
            "cannot recover: no candidate member has usable data, and no data was changed; restore a backup with \
             `quorate restore --from URL`",
        )
    })?;
    let subject = cluster.describe().await?;
    let mut lines = vec![
        format!("{} will be recovered from the data of member {name}", subject.label),
        format!("  lost members: {}", if lost.is_empty() { "none".into() } else { lost.join(", ") }),
        format!("  candidate members: {}", described.join(", ")),
    ];
    lines.extend(revision.map(|revision| format!("  last observed revision: {revision}")));
    lines.extend(backup.map(|backup| alternative(&backup, position)));
    lines.push(format!(
        "you will LOSE every write that had not reached {name}: the most recent writes, or all writes since that \
         member was stopped or disconnected"
    ));
    lines.extend(subject.current_data.map(str::to_owned));
    subject.warning.iter().for_each(|warning| exit::note(warning));
    if args.yes {
        lines.iter().for_each(|line| exit::note(line));
    }
    match R::KEEPS_SNAPSHOTS {
        true => stoppable(ask(lines.join("\n"), args.yes)).await?,
        false => confirm(&lines.join("\n"), args.yes)?,
    }
    cluster.replace(data).await
}

/// Describes what `quorate restore` would return instead of the member at `position`.
fn alternative(backup: &VerifiedBackup, position: Option<(&str, i64)>) -> String {
    let (revision, time) = backup
        .restorable
        .as_ref()
        .map_or((backup.revision, &backup.time), |range| (range.until_revision, &range.until));
    let advice = match position {
        Some(("revision", own)) if own < revision => {
            format!(
                "this is {} revisions AHEAD of the member, so run `quorate restore` instead",
                revision - own
            )
        }
        _ => "to use it, run `quorate restore`".to_owned(),
    };
    format!("  backup store: up to revision {revision}, as of {time} ({advice})")
}

/// Committed history is the same on every member, so the highest position includes all the lower ones.
fn most_recent<Data>(candidates: Vec<Candidate<Data>>) -> Option<Candidate<Data>> {
    candidates.into_iter().max_by_key(|candidate| candidate.position)
}

fn describe<Data>(Candidate { name, position, .. }: &Candidate<Data>) -> String {
    position.map_or_else(|| name.to_string(), |(unit, value)| format!("{name} ({unit} {value})"))
}

#[cfg(test)]
mod tests {
    use quorate_plan::MemberName;

    use super::*;

    #[test]
    fn the_member_with_the_most_recent_data_is_chosen() {
        let candidates = [("a", Some(7)), ("b", Some(9)), ("c", None)].map(|(name, revision)| Candidate {
            name: MemberName(name.into()),
            position: revision.map(|revision| ("revision", revision)),
            data: (),
        });
        assert_eq!(candidates.each_ref().map(describe), ["a (revision 7)", "b (revision 9)", "c"]);
        assert_eq!(most_recent(candidates.into()).unwrap().name.0, "b");
    }
}
