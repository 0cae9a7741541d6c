//! `quorate recover`: rebuilds a cluster from one surviving member after a permanent loss of quorum.

use std::{fmt::Display, fs, sync::Arc};

use clap::Args;

use super::restore::{PlaceArgs, confirm, print_next, replace_data};
use crate::{
    backup::{Origin, salvage},
    cli::{
        ClusterArgs, Dir, cluster_dir,
        exit::{self, CommandError, ExitCode},
        progress::{Progress, stoppable},
        status,
    },
    engine::{Clients, look},
    plan::{Incarnation, MemberName, Membership, Policy, World, backups::VerifiedBackup, quorum},
    process::{ProcessPlatform, binaries::Binaries, folder::Folder, work::Work},
    telemetry::metrics::Metrics,
};

/// Returns the lines of the confirmation prompt that describe the data loss of a recovery from `survivor`.
///
/// They include the revisions to compare the survivor's with: the highest revision that was observed (`seen`)
/// and the revision of the newest backup.
pub fn data_loss(survivor: &str, seen: Option<i64>, backup: Option<&VerifiedBackup>) -> String {
    let mut text = String::new();
    text.extend(seen.map(|revision| format!("  last observed revision: {revision}\n")));
    text.extend(backup.map(|VerifiedBackup { revision, time, .. }| {
        format!("  newest backup: revision {revision}, taken at {time} (to use it, run `quorate restore`)\n")
    }));
    text + &format!(
        "you will LOSE every write that had not reached {survivor}: the most recent writes, or all writes \
         since that member was stopped or disconnected"
    )
}

/// The arguments of `quorate recover`.
#[derive(Debug, Args)]
pub struct RecoverArgs {
    #[command(flatten)]
    pub which: ClusterArgs,
    /// The member to recover from. Defaults to the surviving member with the most recent data.
    #[arg(long, value_name = "NAME")]
    pub member: Option<String>,
    #[command(flatten)]
    place: PlaceArgs,
    /// Skip the confirmation prompt.
    #[arg(long)]
    pub yes: bool,
}

pub async fn run(dir: &Dir, args: &RecoverArgs) -> Result<(), CommandError> {
    let folder = Folder::new(&dir.dir);
    if !folder.record().exists() {
        return Err(CommandError::no_cluster(&folder));
    }
    let (_lock, record) = cluster_dir::open(&folder, &cluster_dir::read_manifest(&folder, None)?, None)?;
    let platform = ProcessPlatform::new(folder.clone(), Binaries::default(), 0);
    let mut clients = Clients::new(Arc::new(Metrics::default()));
    let world = look(platform.glance()?, &mut clients, Policy::default(), None).await;
    let (survivors, lost) = voters(&world, args)?;
    let seen = status::read(&folder).ok().and_then(|status| status.revision);
    // Stop members that a killed `quorate up` left running. Without a quorum they serve no clients.
    platform.members.stop_all().await?;
    let (programs, _) = args.place.programs(&record).await?;
    let work = Work::begin(folder.verifying())?;
    let progress = Progress::new();
    let on_progress = |what, done, total| progress.show(what, done, total);
    let mut saved = Vec::new();
    for name in survivors {
        let place = work.folder().join(&name.0);
        fs::create_dir_all(&place)?;
        let data = folder.member(&name).data();
        let copy = stoppable(async { Ok(salvage(&programs, &data, &place, &on_progress).await) }).await?;
        saved.push((name, copy.map(|copy| (copy.revision, copy.file))));
    }
    drop(progress);
    let (name, file, what) = choose(&world, (&lost, seen), saved)?;
    confirm(&what, args.yes)?;
    replace_data(&folder, &record, &Origin::Survivor(name, file), &args.place).await?;
    print_next(&folder)
}

/// A surviving member, with the revision and location of its snapshot or the error that prevented one.
type Saved<Place, E> = (MemberName, Result<(i64, Place), E>);

/// Picks the survivor with the highest revision. Returns its name, the location of its snapshot and the
/// confirmation prompt.
pub fn choose<Place>(
    world: &World,
    (lost, seen): (&[String], Option<i64>),
    tried: Vec<Saved<Place, impl Display>>,
) -> Result<(MemberName, Place, String), CommandError> {
    let mut saved = Vec::new();
    for (name, snapshot) in tried {
        match snapshot {
            Ok((revision, place)) => saved.push((name, revision, place)),
            Err(error) => exit::note(&format!("cannot use the data of member {name}: {error}")),
        }
    }
    let known: Vec<_> =
        saved.iter().map(|(name, revision, _)| format!("{name} (revision {revision})")).collect();
    // Committed history is the same on every member, so the highest revision includes all the lower ones.
    let Some((name, _, place)) = saved.into_iter().max_by_key(|(_, revision, _)| *revision) else {
        return Err(CommandError::failed(
            "cannot recover: no candidate member has usable data, and no data was changed; restore a backup \
             with `quorate restore --from URL`",
        ));
    };
    let backup = world.backups.as_ref().and_then(|backups| backups.newest.as_ref());
    let what = [
        format!("cluster {} will be recovered from the data of member {name}", world.cluster),
        format!("  lost members: {}", lost.join(", ")),
        format!("  candidate members: {}", known.join(", ")),
        data_loss(&name.0, seen, backup),
        "all existing data will be moved aside, not deleted".to_owned(),
    ]
    .join("\n");
    Ok((name, place, what))
}

/// The error for a recovery that is requested during a migration.
pub const DURING_MIGRATION: &str = "cannot recover during a migration: the source members may still be \
                                    serving, which would leave two clusters; bring the source members back, \
                                    or restore a snapshot of the source cluster";

/// Returns the members that still have their data, and a description of each lost member.
///
/// Fails if a recovery is unnecessary, impossible or unsafe.
pub fn voters(world: &World, args: &RecoverArgs) -> Result<(Vec<MemberName>, Vec<String>), CommandError> {
    let refused = |message: String| Err(CommandError::new(ExitCode::Refused, message));
    if matches!(world.membership, Membership::Known(_)) {
        return refused(format!(
            "cannot recover cluster {}: it still has a quorum; take a backup now with `quorate backup`",
            world.cluster
        ));
    }
    if world.record.open_join().is_some() {
        return refused(DURING_MIGRATION.into());
    }
    let admitted = world.incarnations.iter().filter(|member| member.admission.is_some());
    // The planner never treats an unreachable host as data loss, but by running this command an administrator
    // declares those hosts lost. A reachable host reports its clock, which sets `ahead`.
    let silent = |member: &Incarnation| {
        world.hosts.iter().find(|host| host.name == member.node && member.ahead.is_none())?.trouble.clone()
    };
    let fault = |member: &Incarnation| silent(member).or_else(|| member.data_fault());
    let (intact, lost): (Vec<_>, Vec<_>) =
        admitted.partition(|member| member.data.present && fault(member).is_none());
    // A member whose whole directory was deleted does not appear in the observed state.
    let count = (intact.len() + lost.len()).max(world.desired.size.get());
    let unknown = count - intact.len() - lost.len();
    if intact.len() >= quorum(count) {
        return refused(format!(
            "cluster {} does not need recovery: {} of {count} members still have their data; start them with \
             `quorate up`, which loses no writes",
            world.cluster,
            intact.len()
        ));
    }
    if intact.is_empty() {
        return refused(format!(
            "cannot recover cluster {}: no member has data; restore a backup with `quorate restore --from URL`",
            world.cluster
        ));
    }
    let why = |member: &Incarnation| fault(member).unwrap_or_else(|| "no data".to_owned());
    let mut lost: Vec<_> =
        lost.into_iter().map(|member| format!("{} ({})", member.name, why(member))).collect();
    if unknown > 0 {
        lost.push(format!("{unknown} unknown (member directory missing)"));
    }
    let mut survivors: Vec<_> = intact.into_iter().map(|member| member.name.clone()).collect();
    if let Some(name) = &args.member {
        survivors.retain(|member| member.0 == *name);
        if survivors.is_empty() {
            let message = format!("cannot recover from {name}: no member with that name has usable data");
            return Err(CommandError::new(ExitCode::NotFound, message));
        }
    }
    Ok((survivors, lost))
}
