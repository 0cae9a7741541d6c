//! `quorate restore` and `quorate recover`. The store is read where the command runs, with the settings of its environment.

use std::path::PathBuf;

use futures::future::join_all;

use super::requests::until;
use crate::{
    api::validate,
    backup::{Fetched, Origin, Programs, Restored},
    cli::{
        WaitArgs,
        backup::{
            recover::{self, RecoverArgs},
            restore::{self, RestoreArgs, confirm},
        },
        exit::CommandError,
        progress::{Progress, stoppable},
    },
    hosts::{
        admin::Admin,
        register::{HostEntry, Replica},
    },
    plan::{EtcdVersion, World},
    process::{binaries::Binaries, state::RecordFile, work::Work},
};

pub async fn restore(admin: &Admin, args: &RestoreArgs) -> Result<(), CommandError> {
    let mut replica = admin.survey().await?.replica;
    let RecordFile { name, spec, .. } = &replica.register.cluster;
    let origin = restore::find(&args.source(name, spec.backup.as_ref())?, name).await?;
    let what = format!(
        "the data of cluster {name} will be replaced by {origin}; what is there now is set aside, not deleted"
    );
    restore::warn_of_join(replica.register.cluster.record.open_join().is_some());
    confirm(&(what + &keep_off(&admin.world(&replica).await?)), args.yes)?;
    admin.renew_agents(&mut replica).await;
    put(admin, replica, &origin, &args.place.etcd).await
}

/// Puts data in the place of that of a cluster, if it has any.
pub(super) async fn put(
    admin: &Admin,
    replica: Replica,
    origin: &Origin,
    etcd: &[PathBuf],
) -> Result<(), CommandError> {
    let (version, binaries) = (version(&replica.register.cluster)?, binaries(admin, etcd).await?);
    let programs = Programs::beside(
        binaries.get(version).ok_or_else(|| CommandError::failed(binaries.missing(version)))?,
    )?;
    let (host, seeded) = stoppable(async {
        let (work, progress) = (Work::begin(admin.folder.scratch())?, Progress::new());
        let on_progress = |what, done, total| progress.show(what, done, total);
        let Fetched { file, notes, newest } = origin.fetch(&programs, work.folder(), &on_progress).await?;
        let host = admin.send(&replica, &file, &on_progress).await?;
        on_progress("restoring", 0, 0);
        let seen = admin
            .world(&replica)
            .await?
            .incarnations
            .iter()
            .filter_map(|one| Some(one.report.as_ref()?.revision))
            .max();
        let seeded = admin.seed(replica, &host, seen.max(newest), notes).await?;
        Ok((host, seeded))
    })
    .await?;
    begin(admin, &host, seeded).await
}

pub async fn recover(admin: &Admin, args: &RecoverArgs) -> Result<(), CommandError> {
    let mut replica = admin.survey().await?.replica;
    let world = admin.world(&replica).await?;
    let (survivors, lost) = recover::voters(&world, args)?;
    let placed = replica.register.placed().filter(|(one, _)| survivors.contains(&one.name));
    let saved = join_all(placed.map(async |(one, host)| {
        let revision = admin.salvage(host, &one.name).await;
        (one.name.clone(), revision.map(|revision| (revision, host.clone())))
    }));
    let (name, host, what) = recover::choose(&world, (&lost, None), saved.await)?;
    confirm(&(what + &keep_off(&world)), args.yes)?;
    let before = replica.clone();
    admin.renew_agents(&mut replica).await;
    let seeded =
        admin.seed(replica, &host, None, vec![("restored".into(), format!("what {name} had"))]).await?;
    // Hosts may have come back meanwhile, and taken writes that the snapshot lacks.
    recover::voters(&admin.world(&before).await?, args)?;
    begin(admin, &host, seeded).await
}

/// From here on the new data counts.
async fn begin(
    admin: &Admin,
    host: &HostEntry,
    (replica, mut restored): (Replica, Restored),
) -> Result<(), CommandError> {
    admin.found(&replica, host).await?;
    // A host that is off now hears neither.
    let _ = admin.down(&replica.register, false).await;
    restored.notes.push((
        "before".into(),
        "former data is in members/.removed of each host; delete it when you are sure".into(),
    ));
    restore::print_notes(&restored.notes)?;
    let cluster_id = Some(restored.cluster_id.to_string());
    let wait = WaitArgs { wait: true, timeout: std::time::Duration::from_secs(600) };
    until(admin, &wait, |_, status| status.cluster_id == cluster_id && status.is("Available")).await
}

/// Hosts that hear nothing of the new data may be a quorum of the old one.
fn keep_off(world: &World) -> String {
    let silent: Vec<_> =
        world.incarnations.iter().filter(|one| one.ahead.is_none()).map(|one| &*one.node).collect();
    match silent.is_empty() {
        true => String::new(),
        false => format!(
            ". Make sure that {} are off and not just cut off: they would go on with the old data",
            silent.join(", ")
        ),
    }
}

/// The version of etcd that a cluster wants.
pub(super) fn version(cluster: &RecordFile) -> Result<EtcdVersion, CommandError> {
    Ok(validate::check(&cluster.name, &cluster.spec)
        .map_err(|problems| CommandError::refused(&problems))?
        .version)
}

/// The programs that were named, those that the folder knows, and that of `PATH`.
pub(super) async fn binaries(admin: &Admin, named: &[PathBuf]) -> Result<Binaries, CommandError> {
    let (found, known) = (Binaries::find(named).await, admin.folder.binaries());
    Ok(if named.is_empty() { known.or(found.unwrap_or_default()) } else { found?.or(known) })
}
