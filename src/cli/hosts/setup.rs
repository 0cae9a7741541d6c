//! `quorate up` on hosts and `quorate host add`.
//!
//! Both commands check the hosts, install the agents, and only then send a request. They are safe to run
//! again after an interruption at any point.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use quorate_hosts::daemon::etcdctl;

use super::{AddArgs, data};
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
        backup::restore::{self, Receiver, RestoreArgs},
        client::hosts::until,
        client::restorer::Restorer,
        exit::{self, CommandError, ExitCode},
        join::inspect_source,
        manifest,
        target::Place,
    },
    hosts::{
        Wish,
        admin::{Admin, Installation, take_in},
        folder::HostFolder,
        register::{HostEntry, Register, Replica},
    },
    plan::status::{ConditionType, Reason},
    process::{folder::Folder, manifest::follow, state::RecordFile},
};

/// Creates the cluster in the manifest, or applies the manifest to the existing cluster.
///
/// Without a manifest, the existing spec is kept.
pub async fn up(args: &UpArgs, wanted: Option<(String, Manifest)>) -> Result<(), CommandError> {
    if args.http.is_some() || args.port != 2379 {
        return Err(refused(
            "--http and --port only apply to local mode; on hosts, etcd uses fixed ports and the agents read \
             QUORATE_HTTP",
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
    // A settled cluster is accepted too, so that a spec that cannot be applied does not block the command.
    until(admin, &WaitArgs { wait: true, timeout: args.timeout }, |_, status| {
        let settled = status.reason(ConditionType::Progressing) == Some(Reason::Settled);
        status.holds(ConditionType::Available)
            && (status.holds(ConditionType::Ready) || settled || status.holds(ConditionType::Paused))
    })
    .await?;
    let survey = admin.survey_patiently().await?;
    let status = admin.status(&survey).await?;
    if let Some(unready) = status.get(ConditionType::AuthReady).filter(|one| !one.is_true()) {
        exit::note(&format!("warning: cannot write the credentials of every user: {}", unready.message));
    }
    if status.joining().is_none() {
        admin.hand_out(&survey.replica, &status)?;
    }
    // If the spec is applied, any warnings follow a semicolon in the condition's message.
    if let Some(applied) =
        status.get(ConditionType::SpecApplied).filter(|one| !one.is_true() || one.message.contains(';'))
    {
        exit::note(&format!("warning: {}", applied.message));
    }
    if let Some(joined) = status.joining() {
        exit::note(&joined.message);
    } else if wanted.is_some_and(|(_, manifest)| manifest.spec.asleep) {
        admin.down(&survey.replica.register, true).await?;
        return exit::print(
            "the cluster is asleep; to wake it up, remove spec.asleep and run `quorate up -f FILE`\n",
        );
    }
    exit::print(&format!("the cluster is ready: {}\n", etcdctl(&status, &admin.folder)))
}

/// Runs `quorate restore -f` on hosts that have no cluster yet.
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
            "cannot create a cluster: these hosts already have one; to restore its data, run the command without \
             -f, with its cluster directory or on one of the hosts",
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
        // The agent is reachable at the new address, so SSH is not needed.
        Ok(known) if admin.answers(&known).await => enter(vec![known]).await?,
        _ => {
            let installation =
                Installation::inspect(admin.folder.clone(), std::slice::from_ref(&host)).await?;
            // The host must be reachable over SSH, even if it is already part of the cluster.
            installation.check(None)?;
            let entries = install(&installation, &register.cluster, Some(&register), &args.etcd).await?;
            if let Err(error) = enter(entries).await {
                installation.withdraw(&exit::note).await;
                return Err(error.into());
            }
        }
    }
    exit::print(&format!(
        "host {} ({}) is part of cluster {}\n",
        host.name, host.address, register.cluster.name
    ))
}

/// Inspects the hosts in the manifest, or else the hosts of the existing cluster.
async fn inspect(
    dir: &Dir,
    wanted: Option<(&str, &Path)>,
) -> Result<(Installation, Vec<HostSpec>), CommandError> {
    let folder = match dir.place() {
        Place::Hosts(folder) => folder,
        _ => HostFolder(Folder::new(&dir.dir)),
    };
    if folder.record().exists() {
        return Err(refused(format!(
            "directory {} already holds a local mode cluster; choose another directory with --dir",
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
        Some(from) => {
            let cluster = Receiver { name: &manifest.name, spec: &manifest.spec, current: (None, None) };
            restore::find_optional(from, cluster).await?
        }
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
    let first = register.hosts.first().cloned().ok_or_else(|| refused("the manifest lists no hosts"))?;
    match origin {
        Some(origin) => {
            data::HostsRestorer { admin, replica: register.into(), etcd }
                .replace(data::Data::Backup(origin))
                .await
        }
        None => Ok(admin.found(&register.into(), &first).await?),
    }
}

/// Starts a migration. Nothing is written to the source cluster until the hosts are ready.
async fn join(
    installation: &Installation,
    manifest: &Manifest,
    etcd: &[PathBuf],
) -> Result<(), CommandError> {
    let admin = &installation.admin;
    let (joiner, old, access) = inspect_source(manifest, &admin.folder, false).await?;
    let cluster = RecordFile::of_join(manifest, joiner.check(&old, &access)?.join);
    let hosts = install(installation, &cluster, None, etcd).await?;
    let mut replica = Replica::from(Register::new(cluster, hosts.clone()));
    admin.check_ports(&replica.register, &hosts).await?;
    for (side, entries) in joiner.begin(&old, &access).await?.authorities {
        replica.change_authorities(side, entries);
    }
    Ok(admin.found(&replica, hosts.first().ok_or_else(|| refused("the manifest lists no hosts"))?).await?)
}

async fn update(
    installation: &Installation,
    wanted: Option<&(String, Manifest)>,
    file: &Path,
    etcd: &[PathBuf],
) -> Result<(), CommandError> {
    let admin = &installation.admin;
    if admin.survey().await.is_err() {
        // No agent is running that could return the cluster state, so start the agents first.
        installation.check(None)?;
        installation.install(&admin.folder.binaries(), &BTreeSet::new(), &exit::note).await?;
        installation.entries(None).await?;
    }
    let register = admin.survey().await?.replica.register;
    let mut cluster = register.cluster.clone();
    if let Some((text, manifest)) = wanted {
        if manifest.name != cluster.name {
            return Err(refused(format!(
                "these hosts run cluster {}, but the manifest is for cluster {}",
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
                "host {name} is not listed in {} but remains in the cluster; to remove it, run \
                 `quorate host remove {name}`",
                file.display()
            ));
        }
    }
    // Skip unchanged hosts, so that a pending removal is not canceled.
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
    // Apply the users before the spec, which may enable authentication.
    if let Some((_, manifest)) = wanted.filter(|(_, manifest)| manifest.users != cluster.users) {
        admin.wish(Wish::Users(manifest.users.clone())).await?;
    }
    admin.wish(Wish::Apply(wanted.map(|_| Box::new(cluster.spec)), entries)).await?;
    Ok(())
}

/// Installs and starts the agents, with the desired etcd version and every version that a member still runs.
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
