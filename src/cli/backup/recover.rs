//! `quorate recover`: a cluster whose majority is gone for good goes on with what one of its members still has.

use std::{fmt::Display, fs, sync::Arc};

use clap::Args;

use super::restore::{PlaceArgs, confirm, print_next, put};
use crate::{
    backup::{Origin, salvage},
    cli::{
        ClusterArgs, Dir,
        exit::{self, CommandError, ExitCode},
        folder,
        progress::{Progress, stoppable},
        status,
    },
    engine::{Clients, look},
    plan::{Incarnation, MemberName, Membership, Policy, World, backups::VerifiedBackup, quorum},
    process::{ProcessPlatform, binaries::Binaries, folder::Folder, work::Work},
    telemetry::metrics::Metrics,
};

/// What may be lost, with the revisions that a survivor's is to be held against: the highest that was seen, and that of the newest backup.
pub fn loss(seen: Option<i64>, backup: Option<&VerifiedBackup>) -> String {
    let mut words =
        "what the others alone had is lost: the last writes, or all since it was cut off or stopped"
            .to_owned();
    words.extend(seen.map(|revision| format!(". The cluster was seen at revision {revision}")));
    words.extend(
        backup.map(|one| format!(". `quorate restore` has revision {} of {}", one.revision, one.time)),
    );
    words
}

/// `quorate recover`.
#[derive(Debug, Args)]
pub struct RecoverArgs {
    #[command(flatten)]
    pub which: ClusterArgs,
    /// The member to go on with; without it, the one that knows most.
    #[arg(long, value_name = "NAME")]
    pub member: Option<String>,
    #[command(flatten)]
    place: PlaceArgs,
    /// Do it without a question.
    #[arg(long)]
    pub yes: bool,
}

pub async fn run(dir: &Dir, args: &RecoverArgs) -> Result<(), CommandError> {
    let folder = Folder::new(&dir.dir);
    if !folder.record().exists() {
        return Err(CommandError::no_cluster(&folder));
    }
    let (_lock, record) = folder::open(&folder, &folder::wanted(&folder, None)?, None)?;
    let platform = ProcessPlatform::new(folder.clone(), Binaries::default(), 0);
    let mut clients = Clients::new(Arc::new(Metrics::default()));
    let world = look(platform.glance()?, &mut clients, Policy::default(), None).await;
    let (survivors, lost) = voters(&world, args)?;
    let seen = status::read(&folder).ok().and_then(|status| status.revision);
    // Of an `up` that was killed. Without a quorum they serve nobody.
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
        let one = stoppable(async { Ok(salvage(&programs, &data, &place, &on_progress).await) }).await?;
        saved.push((name, one.map(|one| (one.revision, one.file))));
    }
    drop(progress);
    let (name, file, what) = choose(&world, (&lost, seen), saved)?;
    confirm(&what, args.yes)?;
    put(&folder, &record, &Origin::Survivor(name, file), &args.place).await?;
    print_next(&folder)
}

/// A survivor, with the revision and the place of its snapshot.
type Saved<Place, E> = (MemberName, Result<(i64, Place), E>);

/// The survivor that knows most, the place of its snapshot, and what a person is asked.
pub fn choose<Place>(
    world: &World,
    (lost, seen): (&[String], Option<i64>),
    tried: Vec<Saved<Place, impl Display>>,
) -> Result<(MemberName, Place, String), CommandError> {
    let mut saved = Vec::new();
    for (name, one) in tried {
        match one {
            Ok((revision, place)) => saved.push((name, revision, place)),
            Err(error) => exit::note(&format!("the data of {name} can't be used: {error}")),
        }
    }
    let known: Vec<_> =
        saved.iter().map(|(name, revision, _)| format!("{name} (revision {revision})")).collect();
    // What is committed is the same for all, so that the highest revision has all that the others have.
    let Some((name, _, place)) = saved.into_iter().max_by_key(|(_, revision, _)| *revision) else {
        return Err(CommandError::failed(
            "nothing was changed; restore a backup: `quorate restore --from URL`",
        ));
    };
    let what = format!(
        "lost: {}. Left: {}. Cluster {} will go on with the data of {name}; {}. All data that is there now is set aside, not \
         deleted",
        lost.join(", "),
        known.join(", "),
        world.cluster,
        loss(seen, world.backups.as_ref().and_then(|backups| backups.newest.as_ref()))
    );
    Ok((name, place, what))
}

/// Why there is no recovery before a join has ended.
pub const DURING_A_JOIN: &str = "the old members may serve on, and then there would be two clusters: bring them back, or restore a snapshot of theirs";

/// The members that still have their data, and the others with the reason. Refuses where that is no case for this.
pub fn voters(world: &World, args: &RecoverArgs) -> Result<(Vec<MemberName>, Vec<String>), CommandError> {
    let refused = |message: String| Err(CommandError::new(ExitCode::Refused, message));
    if matches!(world.membership, Membership::Known(_)) {
        return refused(format!("cluster {} serves: take a backup now (`quorate backup`)", world.cluster));
    }
    if world.record.open_join().is_some() {
        return refused(DURING_A_JOIN.into());
    }
    let admitted = world.incarnations.iter().filter(|one| one.admission.is_some());
    // To the plan silence is no evidence, but here a person says that those hosts are gone. One that answers tells its time.
    let silent = |one: &Incarnation| {
        world.hosts.iter().find(|host| host.name == one.node && one.ahead.is_none())?.trouble.clone()
    };
    let fault = |one: &Incarnation| silent(one).or_else(|| one.data_fault());
    let (intact, lost): (Vec<_>, Vec<_>) = admitted.partition(|one| one.data.present && fault(one).is_none());
    // Of a member whose folder was deleted as a whole nothing is known.
    let count = (intact.len() + lost.len()).max(world.desired.size.get());
    let unknown = count - intact.len() - lost.len();
    if intact.len() >= quorum(count) {
        return refused(format!(
            "{} of {count} members have their data: `quorate up` starts them, and no write is lost",
            intact.len()
        ));
    }
    if intact.is_empty() {
        return refused("no member has data: restore a backup, `quorate restore --from URL`".to_owned());
    }
    let why = |one: &Incarnation| fault(one).unwrap_or_else(|| "it has no data".to_owned());
    let mut lost: Vec<_> = lost.into_iter().map(|one| format!("{} ({})", one.name, why(one))).collect();
    if unknown > 0 {
        lost.push(format!("{unknown} whose folders are gone"));
    }
    let mut survivors: Vec<_> = intact.into_iter().map(|one| one.name.clone()).collect();
    if let Some(name) = &args.member {
        survivors.retain(|one| one.0 == *name);
        if survivors.is_empty() {
            return Err(CommandError::new(ExitCode::NotFound, format!("{name} is no member with data")));
        }
    }
    Ok((survivors, lost))
}
