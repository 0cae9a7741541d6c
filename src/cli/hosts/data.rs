//! `quorate restore` and `quorate recover` on hosts.
//!
//! The backup store is read on the machine that runs the command, with the settings in its environment.

use std::path::PathBuf;

use futures::future::join_all;

use crate::{
    api::validate,
    backup::{Fetched, Origin, Programs, Restored},
    cli::{
        WaitArgs,
        backup::{
            recover::{self, RecoverArgs},
            restore::{self, RestoreArgs, confirm},
        },
        client::hosts::until,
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
    let what = restore::prompt(&format!("cluster {name}"), &origin);
    restore::warn_about_migration(replica.register.cluster.record.open_join().is_some());
    confirm(&(what + &unreachable_hosts_warning(&admin.world(&replica).await?)), args.yes)?;
    admin.renew_agents(&mut replica).await;
    replace_data(admin, replica, &origin, &args.place.etcd).await
}

/// Restores a cluster from `origin`, replacing any data that it has.
pub(super) async fn replace_data(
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
            .filter_map(|member| Some(member.report.as_ref()?.revision))
            .max();
        let seeded = admin.seed(replica, &host, seen.max(newest), notes).await?;
        Ok((host, seeded))
    })
    .await?;
    commit(admin, &host, seeded).await
}

pub async fn recover(admin: &Admin, args: &RecoverArgs) -> Result<(), CommandError> {
    let mut replica = admin.survey().await?.replica;
    let world = admin.world(&replica).await?;
    let (survivors, lost) = recover::voters(&world, args)?;
    let placed = replica.register.placed().filter(|(member, _)| survivors.contains(&member.name));
    let saved = join_all(placed.map(async |(member, host)| {
        let revision = admin.salvage(host, &member.name).await;
        (member.name.clone(), revision.map(|revision| (revision, host.clone())))
    }));
    let (name, host, what) = recover::choose(&world, (&lost, None), saved.await)?;
    confirm(&(what + &unreachable_hosts_warning(&world)), args.yes)?;
    let before = replica.clone();
    admin.renew_agents(&mut replica).await;
    let seeded = admin
        .seed(replica, &host, None, vec![("restored".into(), format!("the data of member {name}"))])
        .await?;
    // Check again: lost hosts may have returned in the meantime and accepted writes that the snapshot lacks.
    recover::voters(&admin.world(&before).await?, args)?;
    commit(admin, &host, seeded).await
}

/// Commits the restore: switches the cluster to the new data and waits until it is available.
async fn commit(
    admin: &Admin,
    host: &HostEntry,
    (replica, mut restored): (Replica, Restored),
) -> Result<(), CommandError> {
    admin.found(&replica, host).await?;
    // Clear an earlier `quorate down`. Hosts that are offline miss this request, so errors are ignored.
    let _ = admin.down(&replica.register, false).await;
    restored.notes.push((
        "old data".into(),
        "moved to members/.removed on each host; delete it after you have checked the cluster".into(),
    ));
    restore::print_notes(&restored.notes)?;
    let cluster_id = Some(restored.cluster_id.to_string());
    let wait = WaitArgs { wait: true, timeout: std::time::Duration::from_secs(600) };
    until(admin, &wait, |_, status| status.cluster_id == cluster_id && status.is("Available")).await
}

/// Returns a prompt line that warns about unreachable hosts, or an empty string if there are none.
///
/// Hosts that do not learn about the new data could still form a quorum with the old data.
fn unreachable_hosts_warning(world: &World) -> String {
    let silent: Vec<_> = world
        .incarnations
        .iter()
        .filter(|member| member.ahead.is_none())
        .map(|member| &*member.node)
        .collect();
    match silent.is_empty() {
        true => String::new(),
        false => format!(
            "\nmake sure that these unreachable hosts are powered OFF, not just disconnected, or they may keep \
             serving the old data: {}",
            silent.join(", ")
        ),
    }
}

/// Returns the cluster's desired etcd version.
pub(super) fn version(cluster: &RecordFile) -> Result<EtcdVersion, CommandError> {
    Ok(validate::check(&cluster.name, &cluster.spec)
        .map_err(|problems| CommandError::refused(&problems))?
        .version)
}

/// Returns the etcd binaries from `--etcd`, from the cluster directory and from `PATH`.
pub(super) async fn binaries(admin: &Admin, named: &[PathBuf]) -> Result<Binaries, CommandError> {
    let (found, known) = (Binaries::find(named).await, admin.folder.binaries());
    Ok(if named.is_empty() { known.or(found.unwrap_or_default()) } else { found?.or(known) })
}
