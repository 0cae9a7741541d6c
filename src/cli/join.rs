//! `quorate join finish` and `quorate join abandon`, and the inspection with which `quorate up` starts a
//! migration.

use std::time::Duration;

use super::{
    JoinArgs, JoinCommand,
    exit::{self, CommandError, ExitCode},
    kubernetes, status,
    target::Place::{Hosts, Kubernetes, Machine},
    wait::{self, Actor},
};
use crate::{
    api::manifest::Manifest,
    files,
    hosts::Wish,
    join::{Access, Inspection, Joiner},
    plan::{
        join::JoinRequest,
        status::{ClusterStatus, JOINED},
    },
    process::{folder::Folder, tls::ensure_password},
};

pub(super) async fn run(command: JoinCommand) -> Result<(), CommandError> {
    let (JoinArgs { which, wait }, request, message) = match command {
        JoinCommand::Finish(args) => {
            (args, JoinRequest::Finish, "the source members will be removed once all new members are ready\n")
        }
        JoinCommand::Abandon(args) => (args, JoinRequest::Abandon, "the new members will be removed\n"),
    };
    let (place, name) = (which.target.place()?, which.cluster.as_deref());
    let poll = async || {
        let status = match &place {
            Machine(dir) => wait::check(&Folder::new(&dir.dir), &wait)
                .and_then(|()| status::read(&Folder::new(&dir.dir)))?,
            Hosts(admin) => admin.status(&admin.survey().await?).await?,
            Kubernetes => kubernetes::status_of(&which.target, name).await?,
        };
        is_done(&status, request).map(|done| (status, done))
    };
    if poll().await?.1 {
        return exit::print("nothing to do: the migration has already ended as requested\n");
    }
    match &place {
        Machine(dir) => files::write_yaml(&Folder::new(&dir.dir).join_request(), &request)?,
        Hosts(admin) => _ = admin.wish(Wish::Join(request)).await?,
        Kubernetes => kubernetes::end_join(&which.target, name, request).await?,
    }
    exit::print(message)?;
    if wait.wait {
        wait::follow(&Actor { name: "Quorate", poll_interval: Duration::from_millis(500) }, &wait, poll).await
    } else {
        Ok(())
    }
}

fn is_done(status: &ClusterStatus, request: JoinRequest) -> Result<bool, CommandError> {
    let refused = |why: String| CommandError::new(ExitCode::Refused, why);
    let joined = status
        .condition(JOINED)
        .ok_or_else(|| refused("no migration has been started for this cluster".into()))?;
    match (request, joined.reason.as_str()) {
        (JoinRequest::Finish, "Finished") | (JoinRequest::Abandon, "Abandoned") => Ok(true),
        (JoinRequest::Finish, "Abandoned")
        | (JoinRequest::Abandon, "NoWayBack" | "Retiring" | "Finished") => {
            let verb = if request == JoinRequest::Finish { "finish" } else { "abandon" };
            Err(refused(format!("too late to {verb} the migration: {}", joined.message)))
        }
        _ => Ok(false),
    }
}

/// Inspects the source cluster that the manifest refers to. `local` sets [`Joiner::local`].
pub(super) async fn inspect_source<'m>(
    manifest: &'m Manifest,
    folder: &Folder,
    local: bool,
) -> Result<(Joiner<'m>, Inspection, Access), CommandError> {
    let spec = manifest.spec.join().cloned().unwrap_or_default();
    let access = Access::from_folders(&spec)?;
    let old = Inspection::of(&spec.endpoints, &access).await?;
    Ok((
        Joiner { name: &manifest.name, spec: &manifest.spec, password: ensure_password(folder)?, local },
        old,
        access,
    ))
}
