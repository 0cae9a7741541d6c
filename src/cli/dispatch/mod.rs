//! Dispatches each command to its implementation for the cluster's platform.

mod backup;
pub(crate) mod linux;

use std::{env::args_os, path::Path, process};

use clap::CommandFactory;
use quorate_plan::{ClusterSize, MemberName, join::JoinRequest, status::ClusterStatus};
use quorate_standalone::{hosts::admin::Admin, supervisor::cluster_dir::ClusterDir};
use quorate_telemetry::logs::LogFormat;

use super::{
    Build, Cli, ClusterArgs, Command, CommandError, Dir, JoinCommand, MemberCommand, ReplaceArgs,
    RestartArgs, UpArgs, WaitArgs,
    args::target::Location::{Hosts, Kubernetes, Local},
    become_etcdctl,
    client::Request,
    cluster_dir::{self, existing},
    commands::{
        backup::{
            local_restorer::LocalRestorer,
            recover,
            restore::{self, RestoreArgs},
        },
        down, explain, export,
        hosts::{self, data::HostsRestorer},
        inspect,
        keys::{self, KeyCommand, access::Direct},
        kubernetes::{self, KubernetesKeys, KubernetesRestorer},
        manual, report, requests, scratch, up, version,
    },
    entrypoints::{guard, operator},
    manifest,
    ui::{exit, progress::WaitNotice, status},
};

/// Runs the command line of this process as the `quorate` binary does, prints any error, and returns the exit code.
/// The binary passes in `build`, so that a new commit does not recompile the library.
pub async fn main(build: Build) -> process::ExitCode {
    let result = match become_etcdctl(args_os()) {
        Ok(()) => {
            let cli = Cli::parse_words(args_os()).unwrap_or_else(|error| error.exit());
            Box::pin(run(cli, build)).await
        }
        Err(error) => Err(error),
    };
    let Err(error) = result else {
        return process::ExitCode::SUCCESS;
    };

    error.to_string().lines().for_each(exit::note);
    process::ExitCode::from(error.code as u8)
}

/// Runs a parsed command.
///
/// # Errors
/// Returns an error with the exit code to use if the command fails.
async fn run(cli: Cli, build: Build) -> Result<(), CommandError> {
    linux::require_for(&cli.command, std::env::consts::OS)?;

    match &cli.command {
        Command::Backup(args) => scratch::clear(args.target()),
        Command::Restore(args) => scratch::clear(&args.which.target),
        Command::Recover(args) => scratch::clear(&args.which.target),
        Command::Diff(args) => scratch::clear(&args.which.target),
        _ => {}
    }

    // The other commands that contact a cluster show their own progress.
    let _notice = match &cli.command {
        Command::Status { which, .. }
        | Command::Member(MemberCommand::List { which, .. })
        | Command::Explain { which, .. }
        | Command::Export { which, .. } => Some(WaitNotice::start(which.target.location().awaited())),
        _ => None,
    };

    match cli.command {
        Command::Up(args) => Box::pin(up(args, cli.log_format)).await,
        Command::Host(command) => Box::pin(hosts::run(command, cli.log_format)).await,
        Command::Status { which: cluster_args, all_namespaces: true, output } => {
            kubernetes::status_of_all(&cluster_args.target, output).await
        }
        Command::Status { which: cluster_args, output, .. } => {
            exit::print(&status::status_text(&read_status(&cluster_args).await?, output)?)
        }
        Command::Member(MemberCommand::List { which: cluster_args, output }) => {
            exit::print(&status::list_text(&read_status(&cluster_args).await?, output)?)
        }
        Command::Member(MemberCommand::Run(args)) => guard::run(*args, cli.log_format).await,
        Command::Member(MemberCommand::Install(args)) => guard::install(&args),
        Command::Scale { which: cluster_args, size, wait } => {
            let size = ClusterSize::new(size)
                .map_err(|error| CommandError::refused(&[format!("spec.size: {error}")]))?;
            request(&cluster_args, Request::Scale(size), &wait).await
        }
        Command::Replace(ReplaceArgs { target, name, wait }) => {
            requests::run(&target, None, Request::Replace(MemberName(name)), &wait).await
        }
        Command::Restart(RestartArgs { target, name: cluster, all: true, wait }) => {
            requests::run(&target, cluster.as_deref(), Request::Restart(None), &wait).await
        }
        Command::Restart(RestartArgs { target, name, wait, .. }) => {
            requests::run(&target, None, Request::Restart(name.map(MemberName)), &wait).await
        }
        Command::RotateCertificates { which: cluster_args, wait } => {
            request(&cluster_args, Request::RotateCertificates, &wait).await
        }
        Command::Join(JoinCommand::Finish(args)) => {
            request(&args.which, Request::Join(JoinRequest::Finish), &args.wait).await
        }
        Command::Join(JoinCommand::Abandon(args)) => {
            request(&args.which, Request::Join(JoinRequest::Abandon), &args.wait).await
        }
        Command::Backup(args) => Box::pin(backup::run(&args, cli.log_format)).await,
        Command::Restore(args) => match (args.prefix.prefix(), args.which.target.location()) {
            (Some(prefix), _) => Box::pin(on_keys(KeyCommand::Restore(&args, prefix))).await,
            (None, Local(_) | Hosts(_)) => Box::pin(restore(&args.which.target.dir, &args)).await,
            (None, Kubernetes) => {
                Box::pin(restore::run(KubernetesRestorer::open(&args.which).await?, &args)).await
            }
        },
        Command::Usage(args) => Box::pin(on_keys(KeyCommand::Usage(&args))).await,
        Command::Diff(args) => Box::pin(on_keys(KeyCommand::Diff(&args))).await,
        Command::ReadBackup(args) => Box::pin(keys::pod::run(&args)).await,
        Command::Recover(args) => match args.which.target.location() {
            Local(dir) => {
                let desired = cluster_dir::read_manifest(existing(&dir)?, None)?;
                Box::pin(recover::run(LocalRestorer::new(dir, desired, None, &args.first_member), &args))
                    .await
            }
            Hosts(dir) => {
                let admin = Admin::open(dir)?;
                Box::pin(recover::run(HostsRestorer::open(&admin, &args.first_member.etcd).await?, &args))
                    .await
            }
            Kubernetes => Box::pin(recover::run(KubernetesRestorer::open(&args.which).await?, &args)).await,
        },
        Command::Explain { which: cluster_args, output } => match cluster_args.target.location() {
            Local(dir) => explain::run(existing(&dir)?, output).await,
            Hosts(dir) => explain::run(&Admin::open(dir)?, output).await,
            Kubernetes => {
                kubernetes::explain(&cluster_args.target, cluster_args.cluster.as_deref(), output).await
            }
        },
        Command::Report(args) => Box::pin(report::run(&args, build)).await,
        Command::Inspect(args) => Box::pin(inspect::run(&args)).await,
        Command::Export { which: cluster_args, to } => match cluster_args.target.location() {
            Local(dir) => Box::pin(export::for_local(existing(&dir)?)).await?.write(&to),
            Hosts(dir) => Box::pin(export::for_hosts(&Admin::open(dir)?)).await?.write(&to),
            Kubernetes => Box::pin(kubernetes::export(&cluster_args.target, cluster_args.cluster.as_deref()))
                .await?
                .write(&to),
        },
        Command::Validate { file, output } => manifest::validate(&file, output),
        Command::Crds { plural } => crds(plural.as_deref()),
        Command::Operator(args) => Box::pin(operator::run(args, cli.log_format)).await,
        Command::Down { dir, wipe, yes } => match dir.location() {
            Hosts(directory) => hosts::down(&Admin::open(directory)?, wipe, yes).await,
            _ => down::run(&dir, wipe, yes).await,
        },
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "quorate", &mut script);
            exit::print(&String::from_utf8_lossy(&script))
        }
        Command::Man { page } => {
            let text = match page {
                Some(text) => text,
                None => manual::page("quorate").map_err(CommandError::failed)?,
            };
            exit::print(&text)
        }
        Command::Version { output } => exit::print(&version::text(build, output)?),
    }
}

async fn read_status(cluster_args: &ClusterArgs) -> Result<ClusterStatus, CommandError> {
    let mut client = cluster_args.target.client(cluster_args.cluster.as_deref()).await?;
    client.status().await
}

async fn request(cluster_args: &ClusterArgs, request: Request, wait: &WaitArgs) -> Result<(), CommandError> {
    requests::run(&cluster_args.target, cluster_args.cluster.as_deref(), request, wait).await
}

async fn on_keys(command: KeyCommand<'_>) -> Result<(), CommandError> {
    let which = command.cluster_args();
    match which.target.location() {
        Local(dir) => keys::run(Direct::new(existing(&dir)?, dir.root()), command).await,
        Hosts(dir) => {
            let admin = Admin::open(dir)?;
            keys::run(Direct::new(&admin, admin.dir.root()), command).await
        }
        Kubernetes => {
            let server = which.target.server().await?;
            keys::run(KubernetesKeys::open(&server, which).await?, command).await
        }
    }
}

/// Runs `quorate up`. A new cluster has no directory yet, so its manifest selects local mode or hosts.
async fn up(args: UpArgs, format: LogFormat) -> Result<(), CommandError> {
    let file = args.file.as_deref();
    let on_hosts = matches!(args.dir.location(), Hosts(_));
    if on_hosts && file.is_none() {
        return hosts::up(&args, None).await;
    }

    let dir = ClusterDir::new(&args.dir.dir);
    let desired = match file {
        // A dry run checks the manifest itself, so it never falls back to the last accepted spec.
        None if args.dry_run => cluster_dir::read_own_manifest(&dir)?,
        file => cluster_dir::read_manifest(&dir, file)?,
    };

    let file = file.unwrap_or(Path::new("cluster.yaml"));
    if on_hosts || manifest::hosts(&desired.0, file)?.is_some() {
        hosts::up(&args, Some(desired)).await
    } else if args.dry_run {
        Box::pin(up::dry_run(&args, &desired)).await
    } else {
        up::run(args, desired, format).await
    }
}

/// Runs `quorate restore` in local mode or on hosts. For a new cluster, the manifest selects the platform.
async fn restore(dir: &Dir, args: &RestoreArgs) -> Result<(), CommandError> {
    if let Hosts(directory) = dir.location()
        && args.file.is_none()
    {
        let admin = Admin::open(directory)?;
        return restore::run(HostsRestorer::open(&admin, &args.first_member.etcd).await?, args).await;
    }

    let local = ClusterDir::new(&dir.dir);
    if args.file.is_none() && cluster_dir::is_unused(&local) {
        let missing = CommandError::no_cluster(&local);
        let message = format!("{missing}; for a new cluster, specify a manifest with -f");
        return Err(CommandError::new(missing.code, message));
    }

    let desired = cluster_dir::read_manifest(&local, args.file.as_deref())?;
    let file = args.file.as_deref().unwrap_or(Path::new("cluster.yaml"));
    if matches!(dir.location(), Hosts(_)) || manifest::hosts(&desired.0, file)?.is_some() {
        return hosts::restore_with_manifest(dir, args, file, &desired).await;
    }

    let restorer =
        LocalRestorer::new(ClusterDir::new(&dir.dir), desired, args.file.as_deref(), &args.first_member);
    restore::run(restorer, args).await
}

/// Runs `quorate crds`.
fn crds(plural: Option<&str>) -> Result<(), CommandError> {
    use quorate_api::crds;

    let text = match plural {
        Some(plural) => crds::render_one(plural)?.unwrap_or_default(),
        None => crds::render()?,
    };
    exit::print(&text)
}
