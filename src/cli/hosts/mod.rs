//! The commands for a cluster over several hosts. Those that only look at it are the same as on one machine: see `site`.

mod agent;
pub(super) mod data;
pub(super) mod requests;
mod setup;

use std::path::PathBuf;

use clap::{Args, Subcommand};

pub(super) use self::setup::{restore_new, up};
use super::{
    Dir, WaitArgs,
    exit::{self, CommandError, ExitCode},
    table,
};
use crate::{
    api::manifest::hosts::HostSpec,
    hosts::{Wish, admin::Admin},
    telemetry::logs::LogFormat,
};

/// `quorate host`.
#[derive(Debug, Subcommand)]
pub enum HostCommand {
    /// List the hosts, each with its member.
    List(Dir),
    /// Install the agent on a host by ssh and add that as a spare; or give a host that is there its new address.
    Add(AddArgs),
    /// Move a host's member to a spare, then let the host go.
    Remove(HostArgs),
    /// Give up a host that died for good: its member is replaced on a spare.
    Forget(HostArgs),
    /// Give the agents a new authority by ssh, which shuts out forgotten hosts and other admins' folders.
    Rekey(Dir),
    /// Be the agent of this host; systemd or a container runs this.
    Run(agent::RunArgs),
}

/// `quorate host add`.
#[derive(Debug, Args)]
pub struct AddArgs {
    #[command(flatten)]
    dir: Dir,
    /// The host, such as host4=10.9.17.204.
    #[arg(value_name = "NAME=ADDRESS")]
    host: HostSpec,
    /// What ssh takes as its destination, such as admin@10.9.17.204; without it, the address.
    #[arg(long, value_name = "DESTINATION")]
    ssh: Option<String>,
    /// What fails together with it, such as a rack.
    #[arg(long)]
    zone: Option<String>,
    /// An etcd binary to install; without it, the one that `up` was given.
    #[arg(long, env = "QUORATE_ETCD", value_delimiter = ':', value_name = "PATH")]
    etcd: Vec<PathBuf>,
}

/// `quorate host remove` and `quorate host forget`.
#[derive(Debug, Args)]
pub struct HostArgs {
    #[command(flatten)]
    dir: Dir,
    /// The host.
    name: String,
    #[command(flatten)]
    wait: WaitArgs,
}

pub(super) async fn run(command: HostCommand, format: LogFormat) -> Result<(), CommandError> {
    match command {
        HostCommand::List(dir) => list(&open(&dir)?).await,
        HostCommand::Add(args) => setup::add(open(&args.dir)?, args).await,
        HostCommand::Remove(args) => take_out(&open(&args.dir)?, &args, false).await,
        HostCommand::Forget(args) => take_out(&open(&args.dir)?, &args, true).await,
        HostCommand::Rekey(dir) => {
            open(&dir)?.rekey().await?;
            exit::print(
                "the agents have a new authority; `quorate rotate-certificates` replaces those of etcd\n",
            )
        }
        HostCommand::Run(args) => agent::run(args, format).await,
    }
}

fn open(dir: &Dir) -> Result<Admin, CommandError> {
    let folder = dir.hosts().ok_or_else(|| {
        let message = format!(
            "{} is not the folder of a cluster over hosts: name that with --dir, run this as root on a host, or get a folder with \
             `quorate up -f FILE`",
            dir.dir.display()
        );
        CommandError::new(ExitCode::NotFound, message)
    })?;
    Ok(Admin::open(folder)?)
}

async fn list(admin: &Admin) -> Result<(), CommandError> {
    let survey = admin.survey().await?;
    let register = &survey.replica.register;
    let rows = register.hosts.iter().zip(admin.glance(&survey.replica).await?.hosts).map(|(host, seen)| {
        let leads = survey.engine.as_ref().is_ok_and(|(engine, _)| engine.address == host.spec.address);
        let state = if seen.leaving {
            "leaves"
        } else if seen.occupied {
            "well"
        } else {
            "spare"
        };
        vec![
            seen.name,
            host.spec.address.to_string(),
            host.spec.zone.clone().unwrap_or("-".into()),
            register.member_on(host).map_or("-".into(), |member| member.name.0.clone()),
            leads.to_string(),
            seen.trouble.unwrap_or(state.into()),
        ]
    });
    exit::print(&table::columns(
        &["NAME", "ADDRESS", "ZONE", "MEMBER", "ENGINE", "STATE"],
        &rows.collect::<Vec<_>>(),
    ))
}

async fn take_out(
    admin: &Admin,
    HostArgs { name, wait, .. }: &HostArgs,
    dead: bool,
) -> Result<(), CommandError> {
    let register = admin.survey().await?.replica.register;
    let host = register.host(name)?;
    let refused = |why: String| Err(CommandError::new(ExitCode::Refused, why));
    let wish = match (dead, admin.answers(host).await) {
        (true, false) => Wish::ForgetHost(name.clone()),
        (false, true) => Wish::RemoveHost(name.clone()),
        (true, true) => {
            return refused(format!(
                "{name} answers, so it is not dead: `quorate host remove {name}` takes it out"
            ));
        }
        (false, false) => {
            return refused(format!(
                "{name} does not answer: wait for it, or `quorate host forget {name}` if it is dead for good"
            ));
        }
    };
    admin.wish(wish).await?;
    let member = register
        .member_on(host)
        .map(|one| format!(", and a new member on a spare takes the place of {}", one.name));
    exit::print(&format!("{name} goes{}\n", member.unwrap_or_default()))?;
    requests::until(admin, wait, |register, status| register.host(name).is_err() && status.is("Ready")).await
}
