//! The commands that are specific to a cluster on several hosts.

mod add;
mod agent;
mod create;
pub(crate) mod data;
mod down;
mod drain;
mod list;
mod password;
mod setup;
mod uninstall;
mod up;
mod update;

use clap::{Args, Subcommand};

pub(crate) use self::{
    down::down,
    up::{restore_with_manifest, up},
};
use quorate_plan::hosts::choose;
use quorate_standalone::hosts::{ChangeRequest, admin::Admin};
use quorate_telemetry::logs::LogFormat;

use crate::cli::{
    Dir, WaitArgs,
    args::{examples, target::Location},
    client::{
        hosts::{check_leader, until_reached},
        outcome::{Baseline, Goal},
    },
    ui::exit::{self, CommandError, ExitCode},
};

/// The subcommands of `quorate host`.
#[derive(Debug, Subcommand)]
pub(crate) enum HostCommand {
    /// List the hosts and their members.
    ///
    /// The LEADING column shows which host runs the leading agent, which reconciles the cluster.
    #[command(after_help = examples::HOST_LIST)]
    List(list::ListArgs),
    /// Add a spare host, or change the address of a host.
    ///
    /// Installs the agent over SSH and adds the host as a spare. This needs key-based SSH access as root or
    /// as a user with sudo. If the cluster already has a host with this name, its address is updated.
    #[command(after_help = examples::HOST_ADD)]
    Add(add::AddArgs),
    /// Stop a host's member safely, for example before a reboot.
    ///
    /// Moves clients and leadership away from the member, stops it, and keeps it stopped, even across reboots,
    /// until you run `quorate host undrain`. The host gets no new member in the meantime. The command returns
    /// once the member has stopped, and is refused if the cluster would lose quorum.
    #[command(after_help = examples::HOST_DRAIN)]
    Drain(drain::DrainArgs),
    /// Start the member of a drained host again.
    #[command(after_help = examples::HOST_UNDRAIN)]
    Undrain(HostArgs),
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
    /// Replace the admin password and all generated user passwords.
    ///
    /// The leading agent generates a new password for the etcd user quorate-admin, and recreates the users whose
    /// passwords are derived from it. Their applications must read the new passwords. No member restarts. If a host
    /// was removed since the last `quorate host rekey`, run that command first.
    #[command(after_help = password::EXAMPLES)]
    RotatePassword(password::RotatePasswordArgs),
    /// Remove Quorate from hosts.
    ///
    /// Stops the agent over SSH, and deletes its service, its user, the binaries and all its files, including the
    /// data of removed members. A spare also leaves its cluster. The command is refused for a host with a member,
    /// unless you pass --wipe.
    #[command(after_help = examples::HOST_UNINSTALL)]
    Uninstall(uninstall::UninstallArgs),
    /// Run the agent on this host.
    ///
    /// The agent keeps this host's member running. It is normally started by systemd or as a container.
    #[command(after_help = examples::HOST_RUN)]
    Run(agent::RunArgs),
}

/// The arguments of `quorate host remove`, `quorate host forget` and `quorate host undrain`.
#[derive(Debug, Args)]
pub(crate) struct HostArgs {
    #[command(flatten)]
    dir: Dir,
    /// The name of the host.
    name: String,
    #[command(flatten)]
    wait: WaitArgs,
}

pub(crate) async fn run(command: HostCommand, format: LogFormat) -> Result<(), CommandError> {
    match command {
        HostCommand::List(args) => {
            let _notice = crate::cli::ui::progress::WaitNotice::start(args.dir.location().awaited());
            list::run(&open(&args.dir)?, args.output).await
        }
        HostCommand::Add(args) => Box::pin(add::run(&open_for_request(&args.dir).await?, &args)).await,
        HostCommand::Drain(args) => drain::drain(&open_for_request(&args.dir).await?, &args).await,
        HostCommand::Undrain(args) => drain::undrain(&open(&args.dir)?, &args).await,
        HostCommand::Uninstall(args) => Box::pin(uninstall::run(&args)).await,
        HostCommand::Remove(args) => remove_host(&open_for_request(&args.dir).await?, &args, false).await,
        HostCommand::Forget(args) => remove_host(&open_for_request(&args.dir).await?, &args, true).await,
        HostCommand::Rekey(dir) => {
            open(&dir)?.rekey().await?;
            exit::print(
                "replaced the agent CA; to replace the CAs of etcd too, run `quorate rotate-certificates`\n\
                 to replace the passwords, run `quorate host rotate-password`\n",
            )
        }
        HostCommand::RotatePassword(args) => {
            Box::pin(password::run(&open_for_request(&args.dir).await?, &args)).await
        }
        HostCommand::Run(args) => agent::run(args, format).await,
    }
}

fn open(dir: &Dir) -> Result<Admin, CommandError> {
    let Location::Hosts(directory) = dir.location() else {
        let message = format!(
            "{} is not the directory of a cluster on hosts; specify the directory with --dir, run this command as \
             root on a host, or create the directory with `quorate up -f FILE`",
            dir.dir.display()
        );
        return Err(CommandError::new(ExitCode::NotFound, message));
    };
    Ok(Admin::open(directory)?)
}

/// Like [`open`], for a command that needs a leading agent.
async fn open_for_request(dir: &Dir) -> Result<Admin, CommandError> {
    let admin = open(dir)?;
    check_leader(&admin).await?;
    Ok(admin)
}

fn refused(reason: impl Into<String>) -> CommandError {
    CommandError::new(ExitCode::Refused, reason)
}

async fn remove_host(
    admin: &Admin,
    HostArgs { name, wait, .. }: &HostArgs,
    is_dead: bool,
) -> Result<(), CommandError> {
    let survey = admin.survey().await?;
    let baseline = Baseline::new(survey.replica.state.cluster.spec.size, &admin.status(&survey).await?);
    let replica = survey.replica;
    let host = replica.state.host(name)?;

    let is_reachable = admin.responds(host).await;
    if is_dead && is_reachable {
        return Err(refused(format!(
            "cannot forget host {name}: it is still reachable; use `quorate host remove {name}` instead"
        )));
    }
    if !is_dead && !is_reachable {
        return Err(refused(format!(
            "cannot remove host {name}: it is unreachable; wait for it to return, run \
             `quorate host add {name}=ADDRESS` if its address has changed, or run \
             `quorate host forget {name}` if it has failed permanently"
        )));
    }

    let request = if is_dead {
        ChangeRequest::ForgetHost(name.clone())
    } else {
        ChangeRequest::RemoveHost(name.clone())
    };
    admin.request_change(request).await?;

    let hosts = admin.probe(&replica).await?.hosts;
    let member = replica.state.member_on(host).map(|member| match choose(&hosts) {
        Ok(_) => format!("; member {} will be replaced on a spare host", member.name),
        Err(error) => format!("; member {} cannot be replaced yet: {error}", member.name),
    });
    exit::print(&format!(
        "host {name} will be removed{}\ndelete it from your manifest too, or the next `quorate up -f` adds it again\n",
        member.unwrap_or_default()
    ))?;

    let Some(deadline) = wait.deadline() else {
        return Ok(());
    };
    until_reached(admin, deadline, Goal::HostRemoval(&baseline), |state| state.host(name).is_ok()).await
}
