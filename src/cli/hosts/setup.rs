//! `quorate up` and `quorate host add`: check, install, and only then tell the agents. Both may be run again at any point.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use super::{AddArgs, data, requests::until};
use crate::{
    api::{
        BackupSource, Kept,
        manifest::{
            Manifest,
            hosts::{self, HostSpec},
        },
    },
    cli::{
        Dir, UpArgs, WaitArgs,
        backup::restore::{self, RestoreArgs},
        exit::{self, CommandError, ExitCode},
        join::look_before_join,
        manifest,
        up::etcdctl,
    },
    hosts::{
        Wish,
        admin::{Admin, Installation, take_in},
        folder::HostFolder,
        register::{HostEntry, Register, Replica},
    },
    plan::status::AUTH_READY,
    process::{folder::Folder, manifest::follow, state::RecordFile},
};

/// Makes the cluster of a manifest, or gives that manifest to the cluster that is there. Without one, its spec stays.
pub async fn up(args: &UpArgs, wanted: Option<(String, Manifest)>) -> Result<(), CommandError> {
    if args.http.is_some() || args.port != 2379 {
        return Err(refused(
            "--http and --port are for one machine: on hosts etcd has its own ports, and agents take QUORATE_HTTP",
        ));
    }
    let file = args.file.as_deref().unwrap_or(Path::new("cluster.yaml"));
    let (installation, named) = inspect(&args.dir, wanted.as_ref().map(|(text, _)| (&**text, file))).await?;
    let admin = &installation.admin;
    match &wanted {
        Some((text, manifest)) if !installation.has_cluster() && admin.survey().await.is_err() => {
            manifest::check_new(text, manifest, file)?;
            let from = manifest.spec.bootstrap.as_ref().and_then(|bootstrap| bootstrap.from.as_ref());
            form(&installation, manifest, &named, &args.etcd, from).await?;
        }
        wanted => update(&installation, wanted.as_ref(), file, &args.etcd).await?,
    }
    // What can't be applied is not waited for.
    until(admin, &WaitArgs { wait: true, timeout: args.timeout }, |_, status| {
        let settled = status.condition("Progressing").is_some_and(|one| one.reason == "Settled");
        status.is("Available") && (status.is("Ready") || settled || status.is("Paused"))
    })
    .await?;
    let survey = admin.survey_patiently().await?;
    let status = admin.status(&survey).await?;
    if let Some(unready) = status.condition(AUTH_READY).filter(|one| one.status != "True") {
        exit::note(&format!("warning: not every user gets its files: {}", unready.message));
    }
    if status.joining().is_none() {
        admin.hand_out(&survey.replica, &status)?;
    }
    if let Some(applied) =
        status.condition("SpecApplied").filter(|one| one.status != "True" || one.message.contains(';'))
    {
        exit::note(&format!("warning: {}", applied.message));
    }
    if let Some(joined) = status.joining() {
        exit::note(&joined.message);
    } else if wanted.is_some_and(|(_, manifest)| manifest.spec.asleep) {
        admin.down(&survey.replica.register, true).await?;
        return exit::print(
            "the cluster sleeps: `quorate up` without spec.asleep starts its members again\n",
        );
    }
    exit::print(&format!("the cluster serves: {}\n", etcdctl(&status, &admin.folder)))
}

/// `quorate restore -f` with hosts that have no cluster.
pub async fn restore_new(
    dir: &Dir,
    args: &RestoreArgs,
    file: &Path,
    (text, manifest): &(String, Manifest),
) -> Result<(), CommandError> {
    manifest::check_new(text, manifest, file)?;
    let (installation, named) = inspect(dir, Some((text, file))).await?;
    if installation.has_cluster() {
        return Err(refused(
            "these hosts have a cluster: restore its data without -f, from its folder or on one of them",
        ));
    }
    let from = args.source(&manifest.name, manifest.spec.backup.as_ref())?;
    form(&installation, manifest, &named, &args.place.etcd, Some(&from)).await
}

pub(super) async fn add(admin: Admin, args: AddArgs) -> Result<(), CommandError> {
    let register = admin.survey().await?.replica.register;
    let known = register.host(&args.host.name).ok().map(|known| &known.spec);
    let host = HostSpec {
        zone: args.zone.or_else(|| known?.zone.clone()),
        ssh: args.ssh.or_else(|| known.filter(|known| known.address == args.host.address)?.ssh.clone()),
        ..args.host
    };
    let others = register.hosts.iter().map(|one| one.spec.clone()).filter(|one| one.name != host.name);
    hosts::check(&others.chain([host.clone()]).collect::<Vec<_>>()).map_err(refused)?;
    let enter = async |entries: Vec<HostEntry>| {
        admin.check_ports(&register, &entries).await?;
        admin.wish(Wish::Apply(None, entries)).await.map(drop)
    };
    match register.host(&host.name).map(|known| HostEntry {
        spec: host.clone(),
        leaving: false,
        ..known.clone()
    }) {
        // Its agent runs, at whichever address, so ssh need not know that.
        Ok(known) if admin.answers(&known).await => enter(vec![known]).await?,
        _ => {
            let installation =
                Installation::inspect(admin.folder.clone(), std::slice::from_ref(&host)).await?;
            // Also one that is known has to be there for this.
            installation.check(None)?;
            let entries = install(&installation, &register.cluster, Some(&register), &args.etcd).await?;
            if let Err(error) = enter(entries).await {
                installation.withdraw(&exit::note).await;
                return Err(error.into());
            }
        }
    }
    exit::print(&format!(
        "{} at {} is a host of cluster {}\n",
        host.name, host.address, register.cluster.name
    ))
}

/// Looks at the hosts that a manifest names, else at those that the cluster has.
async fn inspect(
    dir: &Dir,
    wanted: Option<(&str, &Path)>,
) -> Result<(Installation, Vec<HostSpec>), CommandError> {
    let folder = dir.hosts().unwrap_or_else(|| HostFolder(Folder::new(&dir.dir)));
    if folder.record().exists() {
        return Err(refused(format!(
            "{} has a cluster on this machine; choose another folder with --dir",
            folder.root().display()
        )));
    }
    let named = match wanted.map(|(text, file)| manifest::hosts(text, file)).transpose()?.flatten() {
        Some(named) => named,
        None => Admin::open(folder.clone())?.hosts().await,
    };
    Ok((Installation::inspect(folder, &named).await?, named))
}

async fn form(
    installation: &Installation,
    manifest: &Manifest,
    named: &[HostSpec],
    etcd: &[PathBuf],
    from: Option<&BackupSource>,
) -> Result<(), CommandError> {
    let admin = &installation.admin;
    hosts::check_size(manifest.spec.size, named.len()).map_err(refused)?;
    if manifest.spec.join().is_some() {
        return join(installation, manifest, etcd).await;
    }
    let origin = match from {
        Some(from) => Some(restore::find(from, &manifest.name).await?),
        None => None,
    };
    let register = if manifest.spec.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.adopt) {
        let running = take_in(manifest, named).await?;
        let hosts = install(installation, &running.cluster, None, etcd).await?;
        running.register(hosts)?
    } else {
        if origin.is_none() {
            installation.check_empty()?;
        }
        let cluster = RecordFile::new(manifest, Kept::of_new_cluster());
        let hosts = install(installation, &cluster, None, etcd).await?;
        Register::new(cluster, hosts)
    };
    admin.check_ports(&register, &register.hosts).await?;
    let first = register.hosts.first().cloned().ok_or_else(|| refused("there are no hosts"))?;
    match origin {
        Some(origin) => data::put(admin, register.into(), &origin, etcd).await,
        None => Ok(admin.found(&register.into(), &first).await?),
    }
}

/// The old cluster is written to only when the hosts are ready.
async fn join(
    installation: &Installation,
    manifest: &Manifest,
    etcd: &[PathBuf],
) -> Result<(), CommandError> {
    let admin = &installation.admin;
    let (joiner, old, access) = look_before_join(manifest, &admin.folder, false).await?;
    let cluster = RecordFile::of_join(manifest, joiner.check(&old, &access)?.join);
    let hosts = install(installation, &cluster, None, etcd).await?;
    let mut replica = Replica::from(Register::new(cluster, hosts.clone()));
    admin.check_ports(&replica.register, &hosts).await?;
    for (side, entries) in joiner.begin(&old, &access).await?.authorities {
        replica.change_authorities(side, entries);
    }
    Ok(admin.found(&replica, hosts.first().ok_or_else(|| refused("there are no hosts"))?).await?)
}

async fn update(
    installation: &Installation,
    wanted: Option<&(String, Manifest)>,
    file: &Path,
    etcd: &[PathBuf],
) -> Result<(), CommandError> {
    let admin = &installation.admin;
    if admin.survey().await.is_err() {
        // No agent runs that could tell the register.
        installation.check(None)?;
        installation.install(&admin.folder.binaries(), &BTreeSet::new(), &exit::note).await?;
        installation.entries(None).await?;
    }
    let register = admin.survey().await?.replica.register;
    let mut cluster = register.cluster.clone();
    if let Some((text, manifest)) = wanted {
        if manifest.name != cluster.name {
            return Err(refused(format!(
                "these hosts have cluster {}, and the manifest is of {}",
                cluster.name, manifest.name
            )));
        }
        cluster.spec =
            follow(&cluster, manifest).map_err(|problems| manifest::refused(text, file, &problems))?;
    }
    if let Err(error) = installation.check_kept(&register) {
        installation.withdraw(&exit::note).await;
        return Err(error.into());
    }
    let mut entries = install(installation, &cluster, Some(&register), etcd).await?;
    for HostEntry { spec: HostSpec { name, .. }, .. } in &register.hosts {
        if entries.iter().all(|one| one.spec.name != *name) {
            exit::note(&format!(
                "{name} is not in {}, and stays: `quorate host remove {name}` takes it out",
                file.display()
            ));
        }
    }
    // One that leaves goes on leaving.
    entries
        .retain(|new| !register.hosts.iter().any(|old| (&old.spec, &old.agent) == (&new.spec, &new.agent)));
    if !entries.is_empty()
        && let Err(error) = admin.check_ports(&register, &entries).await
    {
        installation.withdraw(&exit::note).await;
        return Err(error.into());
    }
    if let Err(silent) = admin.down(&register, false).await {
        silent.to_string().lines().for_each(exit::note);
    }
    // Before the spec, which may turn authentication on.
    if let Some((_, manifest)) = wanted.filter(|(_, manifest)| manifest.users != cluster.users) {
        admin.wish(Wish::Users(manifest.users.clone())).await?;
    }
    admin.wish(Wish::Apply(wanted.map(|_| Box::new(cluster.spec)), entries)).await?;
    Ok(())
}

/// Gets agents running that have the version of the spec, and those that members run now.
async fn install(
    installation: &Installation,
    cluster: &RecordFile,
    register: Option<&Register>,
    etcd: &[PathBuf],
) -> Result<Vec<HostEntry>, CommandError> {
    for warning in installation.check(register)? {
        exit::note(&format!("warning: {warning}"));
    }
    let running = register.iter().flat_map(|register| &register.members).map(|one| one.recipe.version);
    let versions = running.chain([data::version(cluster)?]).collect();
    installation.install(&data::binaries(&installation.admin, etcd).await?, &versions, &exit::note).await?;
    Ok(installation.entries(register).await?)
}

fn refused(why: impl Into<String>) -> CommandError {
    CommandError::new(ExitCode::Refused, why)
}
