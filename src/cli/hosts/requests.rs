//! Queries the agents for the status, sends them requests and waits for the result.

use std::time::Duration;

use futures::future::join_all;

use crate::{
    cli::{
        AskArgs, RestartArgs, WaitArgs,
        backup::restore::confirm,
        down::DURING_MIGRATION,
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
        exit::note(&format!("{why}; showing the status as observed from this machine"));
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
    exit::print(&format!("member {name} will be replaced by a new member\n"))?;
    until(admin, wait, |_, status| {
        status.is("Ready") && status.members.iter().all(|member| member.name != *name)
    })
    .await
}

pub async fn restart(admin: &Admin, args: &RestartArgs) -> Result<(), CommandError> {
    let names: Vec<_> = match &args.name {
        Some(name) => vec![MemberName(name.clone())],
        None => {
            admin.survey().await?.replica.register.members.into_iter().map(|member| member.name).collect()
        }
    };
    admin.wish(Wish::Restart(names.clone())).await?;
    exit::print(&restart_text(&names, args.all))?;
    until(admin, &args.wait, |register, status| {
        let ready =
            |name: &MemberName| status.members.iter().any(|member| member.name == name.0 && member.ready);
        register
            .members
            .iter()
            .filter(|member| names.contains(&member.name))
            .all(|member| !member.restart && ready(&member.name))
    })
    .await
}

pub async fn rotate_certificates(admin: &Admin) -> Result<(), CommandError> {
    admin.wish(Wish::Rotate).await?;
    exit::print(ROTATION)
}

/// Stops the members on all hosts. Always asks for confirmation, because on a host the command could be
/// mistaken for one that affects only that host.
pub async fn down(admin: &Admin, wipe: bool, yes: bool) -> Result<(), CommandError> {
    let mut register = admin.survey().await?.replica.register;
    let what = if wipe { "stopped, and their data will be DELETED" } else { "stopped" };
    let mut question =
        format!("the members of cluster {} on ALL hosts will be {what}", register.cluster.name);
    if register.cluster.record.open_join().is_some() {
        question += &format!("\n{DURING_MIGRATION}");
    }
    confirm(&question, yes)?;
    if wipe {
        skip_unreachable_hosts(admin, &mut register).await?;
    }
    admin.down(&register, true).await?;
    if wipe {
        admin.wipe(&register).await?;
        return exit::print(
            "stopped all members and deleted their data; the agents are ready for a new cluster\n",
        );
    }
    exit::print("stopped all members and kept their data; run `quorate up` to start them again\n")
}

/// Excludes unreachable hosts from a wipe, or refuses the wipe if the cluster has already formed.
///
/// A host that misses the wipe would keep its data. Before the cluster forms, a host has no data and cannot
/// be forgotten, so it is skipped.
async fn skip_unreachable_hosts(admin: &Admin, register: &mut Register) -> Result<(), CommandError> {
    let silent = join_all(
        register.hosts.iter().map(async |host| (!admin.answers(host).await).then(|| host.spec.name.clone())),
    );
    let silent: Vec<_> = silent.await.into_iter().flatten().collect();
    for name in &silent {
        if register.cluster.record.cluster_id.is_some() {
            let why = format!(
                "cannot wipe the cluster: host {name} is unreachable, so no member was stopped; wait for the host \
                 to return, or run `quorate host forget {name}`"
            );
            return Err(CommandError::new(ExitCode::Refused, why));
        }
        exit::note(&format!("host {name} is unreachable; delete {AGENT} on it before you reuse it"));
    }
    register.hosts.retain(|host| !silent.contains(&host.spec.name));
    Ok(())
}

/// With `--wait`, polls the status until it reflects the latest spec and `done` returns true.
pub(super) async fn until(
    admin: &Admin,
    args: &WaitArgs,
    done: impl Fn(&Register, &ClusterStatus) -> bool,
) -> Result<(), CommandError> {
    if !args.wait {
        return Ok(());
    }
    wait::follow(&Actor { name: "the agents", poll_interval: POLL_INTERVAL }, args, async || {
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
