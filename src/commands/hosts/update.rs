//! Applies a manifest to an existing cluster on hosts.

use std::{
    io::{IsTerminal, stdin},
    path::Path,
};

use quorate_api::manifest::Manifest;
use quorate_hosts::{
    hosts::admin::{
        setup::Inspected,
        update::{Documents, Update, UpdateError},
    },
    process::logins::Logins,
    restorer::on_hosts::binaries,
};

use super::refused;
use crate::commands::{
    UpArgs,
    backup::restore::confirm,
    client::hosts::until_observed,
    exit::{self, CommandError},
    manifest,
    timeout::Deadline,
};

/// Parses the rest of a manifest.
fn documents<'m>(
    (text, manifest): &'m (String, Manifest),
    file: &Path,
) -> Result<Documents<'m>, CommandError> {
    let logins = Logins::of_manifest(text, &manifest.name).map_err(refused)?;
    Ok(Documents { manifest, logins, added: manifest::added_fields(text, file)? })
}

/// Checks a manifest against the cluster.
pub(super) async fn plan<'a>(
    inspected: &'a Inspected,
    desired: Option<&(String, Manifest)>,
    file: &Path,
) -> Result<Update<'a>, CommandError> {
    let documents = desired.map(|desired| documents(desired, file)).transpose()?;
    Update::plan(inspected, documents, file, &exit::note).await.map_err(|error| match error {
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
        let changes = update.changes();
        manifest::show_changes(name, &changes)?;
        let mut risks: Vec<_> = changes.iter().filter_map(|change| change.risk).collect();
        risks.dedup();
        // Scripts keep working without --yes.
        let skip_prompt = risks.is_empty() || args.yes || args.dry_run || !stdin().is_terminal();
        confirm(&format!("{} {}", file.display(), risks.join(" and ")), skip_prompt)?;
    }

    let admin = &inspected.installation.admin;
    let binaries = binaries(admin, &args.etcd).await?;
    if args.dry_run {
        update.preview(&binaries).await?;
        return Ok(Deadline::after(args.timeout));
    }

    let awaits_election = update.begin(&binaries).await?;
    let deadline = Deadline::after(args.timeout);
    if awaits_election {
        Box::pin(until_observed(admin, args.timeout, async |survey| survey.engine.is_ok())).await?;
    }

    update.finish().await?;
    Ok(deadline)
}
