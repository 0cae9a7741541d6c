//! `quorate restore --prefix`: puts the keys of one prefix back with ordinary writes.

use std::cell::Cell;

use quorate_keys::{
    Members, Spool, Written, apply,
    compare::Side,
    plan::{Action, NoSpace, RESERVED, Rules, Summary},
    text::{escaped, visible},
};
use quorate_plan::{ClusterId, status::amount};
use quorate_util::subprocess::quoted;

use super::{
    Printer,
    access::{Cluster, KeyAccess},
    show_keys,
    states::{Comparison, PastStateRequest, Reader, check_cluster_id},
    stored::History,
};
use crate::cli::{
    commands::backup::restore::{RestoreArgs, confirm_async},
    ui::{
        exit::{self, CommandError, ExitCode},
        progress::Progress,
    },
};

/// The advice after a restore that stopped between two writes.
pub(super) const INCOMPLETE: &str =
    "some keys may have been restored; run the command again to finish, or run the undo command above";
/// The number of keys that a preview or an error lists.
const MAX_LISTED: usize = 20;

/// Runs the command. `writing` is set before the first write.
pub(super) async fn run(
    access: &impl KeyAccess,
    args: &RestoreArgs,
    prefix: &[u8],
    writing: &Cell<bool>,
) -> Result<(), CommandError> {
    let flags = &args.prefix;
    if prefix.starts_with(RESERVED) {
        return Err(CommandError::refused(&[
            "the keys under /quorate/ belong to Quorate and cannot be restored",
        ]));
    }

    let cluster = access.describe().await?;
    let members = Members::connect(cluster.clients.clone()).await?;
    check_cluster_id(&members, flags.cluster_id)?;

    let past = PastStateRequest {
        at: args.at(),
        source: args.source(&cluster.owner, cluster.policy.as_ref()).ok(),
        history: History::from_flags(flags.names_history, flags.cluster_id, args.names_store()),
        etcd: &args.first_member.etcd,
    };
    let reader = Reader { access, cluster: &cluster, members: &members, prefix };
    let Comparison { before, after, mut differences } = reader.compare(&past, None, &[Side::Before]).await?;

    let leases = if flags.include_leased {
        Some(members.leases().await?)
    } else {
        None
    };
    let rules = Rules { delete_newer: flags.delete_newer, leases };

    let summary = preview(&mut differences, &rules, flags.dry_run).await?;
    exit::print(&format!(
        "prefix    {}\nsource    {before}\ncurrent   {after}\n{}",
        escaped(prefix),
        totals(&summary)
    ))?;

    let total = summary.writes();
    if total == 0 {
        return exit::print("restored  nothing, because no key needs to be written\n");
    }

    if summary.touches_kubernetes {
        exit::note(
            "warning: if a Kubernetes API server stores its objects under /registry/, stop it first and start it \
             afterwards; these writes bypass its validation, and its controllers act on a half-restored state",
        );
    }
    summary.check_room(&members.report().await?, cluster.quota).map_err(no_space)?;
    if flags.dry_run {
        return exit::print("restored  nothing, because of --dry-run\n");
    }
    confirm_async(format!("{} will be changed, in steps that clients can see", keys(total)), args.yes)
        .await?;

    // A key is written only if it is still as in the preview, so this later revision has the same state of it. With
    // the preview's revision, the undo would also revert what clients wrote during the prompt.
    let undo_point = (members.id(), members.revision().await?);
    exit::print(&format!("undo      {}\n", undo_command(&cluster, prefix, undo_point, &summary, &rules)))?;
    writing.set(true);
    write(&members, &mut differences, &rules, total).await
}

/// Lists the first keys that will be written, or with `all` every key that differs. Returns the totals.
async fn preview(differences: &mut Spool, rules: &Rules, all: bool) -> Result<Summary, CommandError> {
    let mut summary = Summary::default();
    let mut printer = Printer::default();
    let mut listed = 0;
    for difference in differences.read()? {
        let difference = difference?;
        let action = rules.action(&difference);
        summary.add(action, &difference);

        if all || (action.writes() && listed < MAX_LISTED) {
            printer
                .print(&format!("{:<6}  {}\n", verb(action), escaped(&difference.key)))
                .await?;
            listed += 1;
        }
    }

    let footer = match summary.writes().saturating_sub(listed as u64) {
        0 if listed == 0 => String::new(),
        0 => "\n".to_owned(),
        more => format!("and {more} more, which --dry-run lists\n\n"),
    };
    printer.finish(&footer)?;
    Ok(summary)
}

fn verb(action: Action) -> &'static str {
    match action {
        Action::Create => "create",
        Action::Update => "update",
        Action::Delete => "delete",
        Action::KeepNewer => "keep",
        Action::SkipLeased | Action::SkipExpired | Action::SkipReserved => "skip",
    }
}

fn totals(summary: &Summary) -> String {
    let create = summary.count(Action::Create);
    let update = summary.count(Action::Update);
    let delete = summary.count(Action::Delete);
    let mut text = format!("changes   {create} to create, {update} to update, {delete} to delete\n");

    for (action, label, reason) in [
        (Action::KeepNewer, "kept", "that did not exist in the source; --delete-newer deletes such keys"),
        (Action::SkipLeased, "skipped", "with a lease; --include-leased restores such keys"),
        (Action::SkipExpired, "skipped", "whose lease has expired"),
        (Action::SkipReserved, "skipped", "of Quorate, under /quorate/"),
    ] {
        let count = summary.count(action);
        if count > 0 {
            text += &format!("{label:<10}{} {reason}\n", keys(count));
        }
    }
    text
}

fn keys(count: u64) -> String {
    format!("{count} {}", if count == 1 { "key" } else { "keys" })
}

fn no_space(reason: NoSpace) -> CommandError {
    let cause = match reason {
        NoSpace::Alarm => "the NOSPACE alarm is active".to_owned(),
        NoSpace::Quota { needed, free } => {
            format!(
                "the writes need about {}, and only {} of the quota is free",
                amount(needed),
                amount(free)
            )
        }
    };
    CommandError::refused(&[format!(
        "cannot restore the prefix: {cause}; raise spec.etcd.quotaBackendBytes, or make room as described in \
         docs/troubleshooting/database-full.md"
    )])
}

/// Returns the command that restores the prefix to the state before the writes. It names the cluster ID, because the
/// revision means another state once the cluster has been restored or recreated.
fn undo_command(
    cluster: &Cluster,
    prefix: &[u8],
    (id, revision): (ClusterId, i64),
    summary: &Summary,
    rules: &Rules,
) -> String {
    let mut words: Vec<_> = cluster.restore_command.iter().map(|word| shell_word(word)).collect();
    words.push(format!("--prefix={} --at={revision} --cluster-id={id}", shell_word(prefix)));
    if summary.count(Action::Create) > 0 {
        words.push("--delete-newer".to_owned());
    }
    if rules.leases.is_some() {
        words.push("--include-leased".to_owned());
    }
    words.join(" ")
}

/// Quotes bytes for a shell. Only the `$'…'` of bash, zsh and POSIX.1-2024 can keep invisible bytes off the terminal.
fn shell_word(bytes: &[u8]) -> String {
    visible(bytes).map_or_else(|| format!("$'{}'", escaped(bytes).replace('\'', r"\'")), quoted)
}

async fn write(
    members: &Members,
    differences: &mut Spool,
    rules: &Rules,
    total: u64,
) -> Result<(), CommandError> {
    let progress = Progress::new();
    let writes = differences
        .read()?
        .filter_map(|difference| difference.map(|item| rules.write(item)).transpose());

    let mut problems = Vec::new();
    let mut restored = 0;
    let mut missed = 0;
    let on_write = |key: &[u8], outcome| {
        if let Some(reason) = miss_reason(outcome) {
            missed += 1;
            if problems.len() < MAX_LISTED {
                problems.push(format!("not restored, because {reason}: {}", escaped(key)));
            }
        } else {
            restored += 1;
        }
        show_keys(&progress, "restoring", restored + missed, total);
    };

    let applied = apply(members, writes, on_write).await;
    drop(progress);
    applied.map_err(|error| CommandError::failed(format!("{error}\n{INCOMPLETE}")))?;

    exit::print(&format!("restored  {}\n", keys(restored)))?;
    if missed == 0 {
        return Ok(());
    }

    problems
        .push(format!("{missed} of {} not restored; run the command again for a new preview", keys(total)));
    Err(CommandError::new(ExitCode::Failed, problems.join("\n")))
}

fn miss_reason(outcome: Written) -> Option<&'static str> {
    match outcome {
        Written::Done => None,
        Written::Changed => Some("it changed after the preview"),
        Written::LeaseExpired => Some("its lease expired after the preview"),
        Written::TooLarge => Some("the write exceeds spec.etcd.maxRequestBytes"),
    }
}
