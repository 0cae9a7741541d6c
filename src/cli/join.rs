//! `quorate join finish` and `abandon`, and the look with which `quorate up` begins a join.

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
    let (JoinArgs { which, wait }, request, words) = match command {
        JoinCommand::Finish(args) => {
            (args, JoinRequest::Finish, "the old members will be removed once all new ones serve\n")
        }
        JoinCommand::Abandon(args) => (args, JoinRequest::Abandon, "the new members will be removed\n"),
    };
    let (place, name) = (which.target.place()?, which.cluster.as_deref());
    let look = async || {
        let status = match &place {
            Machine(dir) => wait::check(&Folder::new(&dir.dir), &wait)
                .and_then(|()| status::read(&Folder::new(&dir.dir)))?,
            Hosts(admin) => admin.status(&admin.survey().await?).await?,
            Kubernetes => kubernetes::status_of(&which.target, name).await?,
        };
        is_done(&status, request).map(|done| (status, done))
    };
    if look().await?.1 {
        return exit::print("that is done already\n");
    }
    match &place {
        Machine(dir) => files::write_yaml(&Folder::new(&dir.dir).join_request(), &request)?,
        Hosts(admin) => _ = admin.wish(Wish::Join(request)).await?,
        Kubernetes => kubernetes::end_join(&which.target, name, request).await?,
    }
    exit::print(words)?;
    if wait.wait {
        wait::follow(&Actor { name: "Quorate", look: Duration::from_millis(500) }, &wait, look).await
    } else {
        Ok(())
    }
}

fn is_done(status: &ClusterStatus, request: JoinRequest) -> Result<bool, CommandError> {
    let refused = |why: String| CommandError::new(ExitCode::Refused, why);
    let joined = status.condition(JOINED).ok_or_else(|| refused("this cluster has begun no join".into()))?;
    match (request, joined.reason.as_str()) {
        (JoinRequest::Finish, "Finished") | (JoinRequest::Abandon, "Abandoned") => Ok(true),
        (JoinRequest::Finish, "Abandoned")
        | (JoinRequest::Abandon, "NoWayBack" | "Retiring" | "Finished") => {
            Err(refused(format!("it is too late: {}", joined.message)))
        }
        _ => Ok(false),
    }
}

/// Looks at the cluster that a manifest names. `local` is [`Joiner::local`].
pub(super) async fn look_before_join<'m>(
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
