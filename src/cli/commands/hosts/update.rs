//! Applies a manifest to an existing cluster on hosts.

use std::{path::Path, time::Duration};

use quorate_api::manifest::Manifest;
use quorate_standalone::{
    hosts::admin::{
        Admin, Survey,
        setup::Inspected,
        update::{Documents, Update, UpdateError},
    },
    restorer::on_hosts::binaries,
    supervisor::logins::Logins,
};

use super::refused;
use crate::cli::{
    UpArgs,
    client::{hosts::until_observed, wait::not_in_effect},
    commands::{confirmation::confirm_changes, dry_run},
    manifest,
    ui::{
        exit::{self, CommandError},
        timeout::Deadline,
    },
};

/// Parses the rest of a manifest.
fn documents((text, manifest): &(String, Manifest)) -> Result<Documents<'_>, CommandError> {
    let logins = Logins::from_manifest(text, &manifest.name).map_err(refused)?;
    Ok(Documents { manifest, logins })
}

/// Checks a manifest against the cluster.
pub(super) async fn plan<'a>(
    inspected: &'a Inspected,
    desired: Option<&(String, Manifest)>,
    file: &Path,
) -> Result<Update<'a>, CommandError> {
    let documents = desired.map(documents).transpose()?;
    Update::plan(inspected, documents, file, &exit::note)
        .await
        .map_err(|error| match error {
            UpdateError::Spec(problems) => {
                manifest::refused(desired.map_or("", |(text, _)| text), file, &problems)
            }
            UpdateError::Hosts(error) => error.into(),
        })
}

/// Shows what the manifest changes and, unless this is a dry run, installs the agents and applies it. Returns the
/// deadline of the command's waits.
pub(super) async fn update(
    inspected: &Inspected,
    desired: Option<&(String, Manifest)>,
    file: &Path,
    args: &UpArgs,
) -> Result<Deadline, CommandError> {
    let mut update = plan(inspected, desired, file).await?;
    if let Some((_, Manifest { name, .. })) = desired {
        confirm_changes(name, &update.changes(), file, args.yes || args.dry_run)?;
    }

    let admin = &inspected.installation.admin;
    let binaries = binaries(admin, &args.etcd).await?;
    if args.dry_run {
        update.preview(&binaries).await?;

        let observed = async { admin.observe(&admin.survey().await?.replica).await };
        dry_run::check_edit(update.cluster(), Box::pin(observed).await)?;
        return Ok(Deadline::after(args.timeout));
    }

    let awaits_election = update.begin(&binaries).await?;
    let deadline = Deadline::after(args.timeout);
    if awaits_election {
        until_or_rejected(admin, args.timeout, |survey| survey.leader.is_ok()).await?;
    }

    update.finish().await?;

    let state = admin.survey_with_retries().await?.replica.state;
    if state.cluster.record.cluster_id.is_none() && !state.cluster.spec.paused {
        until_or_rejected(admin, args.timeout, |survey| {
            survey.replica.state.cluster.record.cluster_id.is_some()
        })
        .await?;
    }

    Ok(deadline)
}

/// Waits for a result that needs a quorum, unless a trial shows that none can run with the stored spec.
async fn until_or_rejected(
    admin: &Admin,
    timeout: Duration,
    done: fn(&Survey) -> bool,
) -> Result<(), CommandError> {
    let state = admin.survey_with_retries().await?.replica.state;
    let wait = until_observed(admin, timeout, async |survey| done(survey));

    tokio::select! {
        result = Box::pin(wait) => result,
        Some(cause) = Box::pin(admin.rejection(&state)) => Err(not_in_effect(&cause)),
    }
}
