//! Applies a manifest to an existing cluster on hosts.

use std::{
    io::{IsTerminal, stdin},
    path::Path,
    time::Duration,
};

use quorate_api::manifest::{
    Manifest,
    hosts::{self, HostSettings, HostSpec},
};
use quorate_hosts::{
    hosts::{
        ChangeRequest,
        admin::Admin,
        changes,
        own_ca::NewCas,
        stored_state::{HostEntry, StoredState},
    },
    process::{logins::Logins, manifest::follow, state::RecordFile},
};
use quorate_join::Access;
use quorate_plan::quorum;

use super::{
    refused,
    setup::{self, Inspected, Install},
};
use crate::commands::{
    UpArgs,
    backup::restore::confirm,
    exit::{self, CommandError},
    manifest,
};

/// How long the agents may take to elect a leader after they have learned new addresses.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(15);

/// Shows what the manifest changes and, unless this is a dry run, installs the agents and applies it.
pub(super) async fn update(
    inspected: &Inspected,
    desired: Option<&(String, Manifest)>,
    file: &Path,
    args: &UpArgs,
) -> Result<(), CommandError> {
    let Inspected { installation, settings, .. } = inspected;
    let (state, leads) = installation.cluster_state().await?;
    let cluster = match desired {
        Some((text, manifest)) => accept(&state, text, manifest, settings.as_ref(), file)?,
        None => state.cluster.clone(),
    };
    let logins = match desired {
        Some((text, _)) => {
            installation.admin.seal(&Logins::of_manifest(text, &cluster.name).map_err(refused)?).await?
        }
        None => state.logins().clone(),
    };
    let hosts = checked_hosts(inspected, &state, leads, file).await?;
    let added = match desired {
        Some((text, _)) => state.complete_added_fields(manifest::added_fields(text, file)?, &hosts),
        None => state.added_fields().clone(),
    };
    // The agents have a copy of the CA, so its files may have been locked away.
    let only_tls = desired.and(settings.clone()).map(|mut settings| {
        settings.login = None;
        settings
    });
    let cas = match only_tls.as_ref().map(Access::of_hosts) {
        Some(Ok(access)) => NewCas::of(&access, &state, jiff::Timestamp::now(), &exit::note)?,
        Some(Err(error)) => {
            exit::note(&format!("the cluster keeps its CAs, because tls.folder cannot be used: {error}"));
            NewCas::default()
        }
        None => NewCas::default(),
    };
    if desired.is_some() {
        let mut changes = changes::of_spec(&state.cluster, &cluster.spec, &cluster.users);
        changes.extend(changes::of_added(state.added_fields(), &added));
        changes.extend(settings.iter().flat_map(|settings| changes::of_hosts(&state, &hosts, settings)));
        changes.extend(changes::of_logins(state.logins(), &logins));
        changes.extend(cas.changes());
        manifest::show_changes(&cluster.name, &changes)?;
        let mut risks: Vec<_> = changes.iter().filter_map(|change| change.risk).collect();
        risks.dedup();
        // Scripts keep working without --yes.
        let skip_prompt = risks.is_empty() || args.yes || args.dry_run || !stdin().is_terminal();
        confirm(&format!("{} {}", file.display(), risks.join(" and ")), skip_prompt)?;
    }
    let credential_groups = settings.as_ref().map(|settings| &settings.credential_groups);
    let install = Install {
        hosts: &hosts,
        cluster: &cluster,
        state: Some(&state),
        credential_groups,
        from_manifest: desired.is_some(),
        etcd: &args.etcd,
    };
    if args.dry_run {
        installation.check_kept(&state)?;
        return install.preview(installation).await;
    }
    if let Err(error) = installation.check_kept(&state) {
        installation.withdraw(&exit::note).await;
        return Err(error.into());
    }
    let mut entries = install.run(installation).await?;
    // Skip unchanged hosts, so that a pending removal is not canceled.
    entries.retain(|new| !state.hosts.iter().any(|old| (&old.spec, &old.agent) == (&new.spec, &new.agent)));
    let admin = &installation.admin;
    if !entries.is_empty()
        && let Err(error) = admin.check_ports(&state, &entries).await
    {
        installation.withdraw(&exit::note).await;
        return Err(error.into());
    }
    let state = restore_quorum(admin, state, &entries, &cluster).await?;
    if let Some(settings) = settings {
        admin.apply_settings(&state, settings).await?;
    }
    admin.replace_cas(cas).await?;
    // Apply the logins before the users that they belong to, and the users before the spec, which may enable
    // authentication.
    admin.apply_logins(&state, logins).await?;
    if cluster.users != state.cluster.users && desired.is_some() {
        admin.request_change(ChangeRequest::Users(cluster.users)).await?;
    }
    match desired {
        Some(_) => admin.apply_spec(&state, cluster.spec, added, entries).await?,
        None => admin.request_change(ChangeRequest::Apply(None, entries)).await?,
    };
    Ok(())
}

/// Validates a manifest as an update, and returns the cluster record with its spec and users.
fn accept(
    state: &StoredState,
    text: &str,
    manifest: &Manifest,
    settings: Option<&HostSettings>,
    file: &Path,
) -> Result<RecordFile, CommandError> {
    let (before, settings) = (&state.cluster, settings.cloned().unwrap_or_default());
    if manifest.name != before.name {
        return Err(refused(format!(
            "these hosts run cluster {}, but the manifest is for cluster {}: a host runs only one cluster, and \
             each cluster needs its own --dir",
            before.name, manifest.name
        )));
    }
    let spec = follow(before, manifest).map_err(|problems| manifest::refused(text, file, &problems))?;
    changes::check_manifest(manifest, &settings, Some(&before.spec)).map_err(refused)?;
    if state.has_optional_client_certificates() {
        changes::check_users(manifest, &settings).map_err(refused)?;
    }
    Ok(RecordFile { spec, users: manifest.users.clone(), ..before.clone() })
}

/// Checks the listed hosts against the cluster, and returns them with their listen addresses completed.
async fn checked_hosts(
    Inspected { installation, hosts, .. }: &Inspected,
    state: &StoredState,
    leads: bool,
    file: &Path,
) -> Result<Vec<HostSpec>, CommandError> {
    let file = file.display();
    for HostSpec { name, .. } in hosts {
        if state.was_removed(name) && state.host(name).is_err() && !installation.reaches(name) {
            return Err(refused(format!(
                "host {name} was removed from the cluster and is unreachable, but {file} still lists it: delete \
                 it from the file"
            )));
        }
    }
    setup::check(installation, Some(state))?;
    let known: Vec<_> = state.hosts.iter().map(|host| host.spec.clone()).collect();
    let hosts: Result<Vec<_>, _> = hosts.iter().map(|host| host.clone().completed(&known)).collect();
    let hosts = hosts.map_err(refused)?;
    hosts::check(&hosts).and(changes::check_hosts(state, &hosts, leads)).map_err(refused)?;
    installation.check_listen(&hosts).await?;
    for HostSpec { name, .. } in &known {
        if hosts.iter().all(|host| host.name != *name) && !state.was_removed(name) {
            exit::note(&format!(
                "host {name} is not listed in {file} but remains in the cluster; to remove it, run \
                 `quorate host remove {name}`"
            ));
        }
    }
    Ok(hosts)
}

/// Makes the changes that need no leading agent, because no agent may be able to lead without them.
async fn restore_quorum(
    admin: &Admin,
    mut state: StoredState,
    changed: &[HostEntry],
    desired: &RecordFile,
) -> Result<StoredState, CommandError> {
    let has_moved = |new: &&HostEntry| {
        state.hosts.iter().any(|old| old.agent == new.agent && old.spec.host() != new.spec.host())
    };
    let moved: Vec<_> = changed.iter().filter(has_moved).cloned().collect();
    let staying = state.placed().filter(|(_, old)| moved.iter().all(|new| new.agent != old.agent)).count();
    let is_majority = !moved.is_empty() && staying < quorum(state.members.len());
    if !moved.is_empty() {
        state = admin.move_hosts(moved).await?;
    }
    if state.cluster.spec.paused && !desired.spec.paused {
        state = admin.resume(&state).await?;
    }
    if let Err(silent) = admin.down(&state, false).await {
        silent.to_string().lines().for_each(exit::note);
    }
    if is_majority && admin.await_leader(ELECTION_TIMEOUT).await?.engine.is_err() {
        return Err(CommandError::failed(
            "recorded the new addresses, but the members look for each other at the old ones, and etcd needs a \
             quorum to change that: run `quorate recover`, which continues with the newest data of all members, \
             and then run this command again",
        ));
    }
    Ok(state)
}
