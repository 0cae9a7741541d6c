//! The commands that are specific to a cluster on several hosts.

mod agent;
pub(super) mod data;
mod down;
mod setup;

use std::path::PathBuf;

use clap::{Args, Subcommand};

pub(super) use self::{
    down::down,
    setup::{restore_new, up},
};
use super::{
    Dir, WaitArgs,
    client::hosts::until,
    examples,
    exit::{self, CommandError, ExitCode},
    table,
    target::Place,
};
use crate::{
    api::manifest::hosts::HostSpec,
    hosts::{Wish, admin::Admin},
    telemetry::logs::LogFormat,
};

/// The subcommands of `quorate host`.
#[derive(Debug, Subcommand)]
pub enum HostCommand {
    /// List the hosts and their members.
    ///
    /// The LEADING column shows which host runs the leading agent, which reconciles the cluster.
    #[command(after_help = examples::HOST_LIST)]
    List(Dir),
    /// Add a spare host, or change the address of a host.
    ///
    /// Installs the agent over SSH and adds the host as a spare. This needs key-based SSH access as root or
    /// as a user with sudo. If the cluster already has a host with this name, its address is updated.
    #[command(after_help = examples::HOST_ADD)]
    Add(AddArgs),
    /// Remove a reachable host from the cluster.
    ///
    /// The host's member is replaced by a new member on a spare host. For a host that has failed permanently,
    /// use `quorate host forget`.
    #[command(after_help = examples::HOST_REMOVE)]
    Remove(HostArgs),
    /// Remove a host that has failed permanently.
    ///
    /// The host's member is replaced by a new member on a spare host. The command is refused if the host is
    /// still reachable.
    #[command(after_help = examples::HOST_FORGET)]
    Forget(HostArgs),
    /// Replace the CA that the agents use.
    ///
    /// Installs a new agent CA on every host over SSH. Forgotten hosts and other administrators' cluster
    /// directories lose access to the agents. To replace the CAs of etcd, use `quorate rotate-certificates`.
    #[command(after_help = examples::HOST_REKEY)]
    Rekey(Dir),
    /// Run the agent on this host.
    ///
    /// The agent keeps this host's member running. It is normally started by systemd or as a container.
    #[command(after_help = examples::HOST_RUN)]
    Run(agent::RunArgs),
}

/// The arguments of `quorate host add`.
#[derive(Debug, Args)]
pub struct AddArgs {
    #[command(flatten)]
    dir: Dir,
    /// The name and IP address of the host, such as host4=10.9.17.204.
    #[arg(value_name = "NAME=ADDRESS")]
    host: HostSpec,
    /// The SSH destination, such as admin@10.9.17.204. Defaults to the host's address.
    #[arg(long, value_name = "DESTINATION")]
    ssh: Option<String>,
    /// The failure domain of the host, such as a rack.
    #[arg(long)]
    zone: Option<String>,
    /// An etcd binary to install. Defaults to the binary that was passed to `quorate up`.
    #[arg(long, env = "QUORATE_ETCD", value_delimiter = ':', value_name = "PATH")]
    etcd: Vec<PathBuf>,
}

/// The arguments of `quorate host remove` and `quorate host forget`.
#[derive(Debug, Args)]
pub struct HostArgs {
    #[command(flatten)]
    dir: Dir,
    /// The name of the host.
    name: String,
    #[command(flatten)]
    wait: WaitArgs,
}

pub(super) async fn run(command: HostCommand, format: LogFormat) -> Result<(), CommandError> {
    match command {
        HostCommand::List(dir) => list(&open(&dir)?).await,
        HostCommand::Add(args) => setup::add(open(&args.dir)?, args).await,
        HostCommand::Remove(args) => remove_host(&open(&args.dir)?, &args, false).await,
        HostCommand::Forget(args) => remove_host(&open(&args.dir)?, &args, true).await,
        HostCommand::Rekey(dir) => {
            open(&dir)?.rekey().await?;
            exit::print(
                "replaced the agent CA; to replace the CAs of etcd too, run `quorate rotate-certificates`\n",
            )
        }
        HostCommand::Run(args) => agent::run(args, format).await,
    }
}

fn open(dir: &Dir) -> Result<Admin, CommandError> {
    let Place::Hosts(folder) = dir.place() else {
        let message = format!(
            "{} is not the directory of a cluster on hosts; specify the directory with --dir, run this command as \
             root on a host, or create the directory with `quorate up -f FILE`",
            dir.dir.display()
        );
        return Err(CommandError::new(ExitCode::NotFound, message));
    };
    Ok(Admin::open(folder)?)
}

async fn list(admin: &Admin) -> Result<(), CommandError> {
    let survey = admin.survey().await?;
    let register = &survey.replica.register;
    let rows = register.hosts.iter().zip(admin.glance(&survey.replica).await?.hosts).map(|(host, seen)| {
        let leads = survey.engine.as_ref().is_ok_and(|(engine, _)| engine.address == host.spec.address);
        let state = if seen.leaving {
            "leaving"
        } else if seen.occupied {
            "healthy"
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
        &["NAME", "ADDRESS", "ZONE", "MEMBER", "LEADING", "STATE"],
        &rows.collect::<Vec<_>>(),
    ))
}

async fn remove_host(
    admin: &Admin,
    HostArgs { name, wait, .. }: &HostArgs,
    dead: bool,
) -> Result<(), CommandError> {
    let register = admin.survey().await?.replica.register;
    let host = register.host(name)?;
    let refused = |why: String| Err(CommandError::new(ExitCode::Refused, why));
    let request = match (dead, admin.answers(host).await) {
        (true, false) => Wish::ForgetHost(name.clone()),
        (false, true) => Wish::RemoveHost(name.clone()),
        (true, true) => {
            return refused(format!(
                "cannot forget host {name}: it is still reachable; use `quorate host remove {name}` instead"
            ));
        }
        (false, false) => {
            return refused(format!(
                "cannot remove host {name}: it is unreachable; wait for it to return, or run \
                 `quorate host forget {name}` if it has failed permanently"
            ));
        }
    };
    admin.wish(request).await?;
    let member = register
        .member_on(host)
        .map(|member| format!("; member {} will be replaced on a spare host", member.name));
    exit::print(&format!("host {name} will be removed{}\n", member.unwrap_or_default()))?;
    until(admin, wait, |register, status| register.host(name).is_err() && status.members_are_ready()).await
}
