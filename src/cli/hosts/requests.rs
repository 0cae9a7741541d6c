//! Asking the agents for a status or a change, and waiting for it.

use std::time::Duration;

use futures::future::join_all;

use crate::{
    cli::{
        AskArgs, RestartArgs, WaitArgs,
        backup::restore::confirm,
        down::DURING_A_JOIN,
        exit::{self, CommandError, ExitCode},
        requests::{ROTATION, restart_text},
        wait::{self, Actor},
    },
    hosts::{Wish, admin::Admin, folder::AGENT, register::Register},
    plan::{MemberName, status::ClusterStatus},
};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub async fn status(admin: &Admin) -> Result<ClusterStatus, CommandError> {
    let survey = admin.survey().await?;
    if let Err(why) = &survey.engine {
        exit::note(&format!("{why}: this is how the cluster looks from here"));
    }
    Ok(admin.status(&survey).await?)
}

pub async fn scale(admin: &Admin, size: i64, args: &WaitArgs) -> Result<(), CommandError> {
    let before = admin.survey().await?.replica.register.cluster;
    admin.wish(Wish::Scale(size)).await?;
    exit::print(&format!("cluster {}: size {} → {size}\n", before.name, before.spec.size))?;
    until(admin, args, |_, status| status.is("Ready")).await
}

pub async fn replace(admin: &Admin, AskArgs { name, wait, .. }: &AskArgs) -> Result<(), CommandError> {
    admin.wish(Wish::Replace(MemberName(name.clone()))).await?;
    exit::print(&format!("{name} will be replaced by a new member\n"))?;
    until(admin, wait, |_, status| status.is("Ready") && status.members.iter().all(|one| one.name != *name))
        .await
}

pub async fn restart(admin: &Admin, args: &RestartArgs) -> Result<(), CommandError> {
    let names: Vec<_> = match &args.name {
        Some(name) => vec![MemberName(name.clone())],
        None => admin.survey().await?.replica.register.members.into_iter().map(|one| one.name).collect(),
    };
    admin.wish(Wish::Restart(names.clone())).await?;
    exit::print(&restart_text(&names, args.all))?;
    until(admin, &args.wait, |register, status| {
        let ready = |name: &MemberName| status.members.iter().any(|one| one.name == name.0 && one.ready);
        register
            .members
            .iter()
            .filter(|one| names.contains(&one.name))
            .all(|one| !one.restart && ready(&one.name))
    })
    .await
}

pub async fn rotate_certificates(admin: &Admin) -> Result<(), CommandError> {
    admin.wish(Wish::Rotate).await?;
    exit::print(ROTATION)
}

/// It asks first: on a host, a person may take it for a command about that host alone.
pub async fn down(admin: &Admin, wipe: bool, yes: bool) -> Result<(), CommandError> {
    let mut register = admin.survey().await?.replica.register;
    let what = if wipe { "stopped and deleted with their data" } else { "stopped" };
    let mut question =
        format!("the members of cluster {} on ALL hosts will be {what}", register.cluster.name);
    if register.cluster.record.open_join().is_some() {
        question += &format!(". {DURING_A_JOIN}");
    }
    confirm(&question, yes)?;
    if wipe {
        leave_silent_out(admin, &mut register).await?;
    }
    admin.down(&register, true).await?;
    if wipe {
        admin.wipe(&register).await?;
        return exit::print(&format!("the members are {what}; the agents wait for another cluster\n"));
    }
    exit::print("the members are stopped; their data stays, and `quorate up` starts them again\n")
}

/// A host that missed a wipe would keep its data. Before the cluster formed it has none, and can't be forgotten either.
async fn leave_silent_out(admin: &Admin, register: &mut Register) -> Result<(), CommandError> {
    let silent = join_all(
        register.hosts.iter().map(async |host| (!admin.answers(host).await).then(|| host.spec.name.clone())),
    );
    let silent: Vec<_> = silent.await.into_iter().flatten().collect();
    for name in &silent {
        if register.cluster.record.cluster_id.is_some() {
            let why = format!(
                "{name} does not answer, so nothing was stopped: wait for it, or `quorate host forget {name}`"
            );
            return Err(CommandError::new(ExitCode::Refused, why));
        }
        exit::note(&format!("{name} does not answer: delete {AGENT} there before it is used again"));
    }
    register.hosts.retain(|host| !silent.contains(&host.spec.name));
    Ok(())
}

/// Follows the engine's status until `done` says so of the newest spec, if that was asked for.
pub(super) async fn until(
    admin: &Admin,
    args: &WaitArgs,
    done: impl Fn(&Register, &ClusterStatus) -> bool,
) -> Result<(), CommandError> {
    if !args.wait {
        return Ok(());
    }
    wait::follow(&Actor { name: "the agents", look: POLL_INTERVAL }, args, async || {
        let survey = admin.survey_patiently().await?;
        let (register, status) = (&survey.replica.register, admin.status(&survey).await?);
        let cluster_id = register.cluster.record.cluster_id.map(|id| id.to_string());
        let noticed = status.observed_generation == Some(register.cluster.generation)
            && status.cluster_id == cluster_id;
        let done = noticed && done(register, &status);
        Ok((status, done))
    })
    .await
}
