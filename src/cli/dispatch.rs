//! Dispatches each command to its implementation for the cluster's platform.

use std::path::Path;

use clap::CommandFactory;

use super::{
    Build, Cli, Command, CommandError, Dir, MemberCommand, UpArgs,
    backup::{
        pod, recover,
        restore::{self, RestoreArgs},
        take::{self, BackupCommand},
    },
    cluster_dir, down, exit, explain, export, guard, hosts, inspect, join, kubernetes, manifest, manual,
    operator, requests, scale, status,
    target::Place::{Hosts, Kubernetes, Machine},
    up, version,
};
use crate::{hosts::admin::Admin, process::folder::Folder, telemetry::logs::LogFormat};

/// Runs a parsed command. The binary passes in `build`, so that a new commit does not recompile the library.
///
/// # Errors
/// Returns an error with the exit code to use if the command fails.
pub async fn run(cli: Cli, build: Build) -> Result<(), CommandError> {
    match cli.command {
        Command::Up(args) => Box::pin(up(args, cli.log_format)).await,
        Command::Host(command) => Box::pin(hosts::run(command, cli.log_format)).await,
        Command::Status { which, all_namespaces, output } => match which.target.place()? {
            Machine(dir) => status::status(dir, output),
            Hosts(admin) => {
                exit::print(&status::status_text(&hosts::requests::status(&admin).await?, output)?)
            }
            Kubernetes if all_namespaces => kubernetes::status_of_all(&which.target, output).await,
            Kubernetes => kubernetes::status(&which.target, which.cluster.as_deref(), output).await,
        },
        Command::Member(MemberCommand::List { which, output }) => match which.target.place()? {
            Machine(dir) => status::member_list(dir, output),
            Hosts(admin) => exit::print(&status::list_text(&hosts::requests::status(&admin).await?, output)?),
            Kubernetes => kubernetes::member_list(&which.target, which.cluster.as_deref(), output).await,
        },
        Command::Member(MemberCommand::Run(args)) => guard::run(*args, cli.log_format).await,
        Command::Member(MemberCommand::Install(args)) => guard::install(&args),
        Command::Scale { which, size, wait } => match which.target.place()? {
            Machine(dir) => scale::run(dir, size, &wait).await,
            Hosts(admin) => hosts::requests::scale(&admin, size, &wait).await,
            Kubernetes => kubernetes::scale(&which.target, which.cluster.as_deref(), size, &wait).await,
        },
        Command::Replace(args) => match args.target.place()? {
            Machine(dir) => requests::replace(dir, &args).await,
            Hosts(admin) => hosts::requests::replace(&admin, &args).await,
            Kubernetes => kubernetes::replace(&args).await,
        },
        Command::Restart(args) => match args.target.place()? {
            Machine(dir) => requests::restart(dir, &args).await,
            Hosts(admin) => hosts::requests::restart(&admin, &args).await,
            Kubernetes => kubernetes::restart(&args).await,
        },
        Command::RotateCertificates(which) => match which.target.place()? {
            Machine(dir) => requests::rotate_certificates(dir),
            Hosts(admin) => hosts::requests::rotate_certificates(&admin).await,
            Kubernetes => kubernetes::rotate_certificates(&which.target, which.cluster.as_deref()).await,
        },
        Command::Backup(args) => match (&args.command, args.which.target.folder()) {
            (Some(BackupCommand::List { from }), _) => take::list(from).await,
            (Some(BackupCommand::Pod(args)), _) => pod::run(args).await,
            (Some(BackupCommand::Record(args)), _) => pod::record(args, cli.log_format).await,
            (None, Some(dir)) => take::run(dir, &args).await,
            (None, None) => kubernetes::backup(&args).await,
        },
        Command::Restore(args) => match args.which.target.folder() {
            Some(dir) => Box::pin(restore(dir, &args)).await,
            None => kubernetes::restore(&args).await,
        },
        Command::Recover(args) => match args.which.target.place()? {
            Machine(dir) => recover::run(dir, &args).await,
            Hosts(admin) => hosts::data::recover(&admin, &args).await,
            Kubernetes => kubernetes::recover(&args).await,
        },
        Command::Explain { which, output } => match which.target.folder() {
            Some(dir) => explain::run(dir, output).await,
            None => kubernetes::explain(&which.target, which.cluster.as_deref(), output).await,
        },
        Command::Inspect(args) => Box::pin(inspect::run(&args)).await,
        Command::Join(command) => Box::pin(join::run(command)).await,
        Command::Export { which, to } => match which.target.folder() {
            Some(dir) => Box::pin(export::from_dir(dir)).await?.write(&to),
            None => Box::pin(kubernetes::export(&which.target, which.cluster.as_deref())).await?.write(&to),
        },
        Command::Validate { file } => manifest::validate(&file),
        Command::Crds { plural } => crds(plural.as_deref()),
        Command::Operator(args) => operator::run(args, cli.log_format).await,
        Command::Down { dir, wipe, yes } => match dir.hosts() {
            Some(folder) => hosts::requests::down(&Admin::open(folder)?, wipe, yes).await,
            None => down::run(&dir, wipe, yes).await,
        },
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "quorate", &mut script);
            exit::print(&String::from_utf8_lossy(&script))
        }
        Command::Man { page } => {
            exit::print(&page.map_or_else(|| manual::page("quorate"), Ok).map_err(CommandError::failed)?)
        }
        Command::Version { output } => exit::print(&version::text(build, output)?),
    }
}

/// Runs `quorate up`. A new cluster has no directory yet, so its manifest selects local mode or hosts.
async fn up(args: UpArgs, format: LogFormat) -> Result<(), CommandError> {
    let (file, on_hosts) = (args.file.as_deref(), args.dir.hosts().is_some());
    if on_hosts && file.is_none() {
        return hosts::up(&args, None).await;
    }
    let wanted = cluster_dir::read_manifest(&Folder::new(&args.dir.dir), file)?;
    match on_hosts || manifest::hosts(&wanted.0, file.unwrap_or(Path::new("cluster.yaml")))?.is_some() {
        true => hosts::up(&args, Some(wanted)).await,
        false => up::run(args, wanted, format).await,
    }
}

/// Runs `quorate restore` in local mode or on hosts. For a new cluster, the manifest selects the platform.
async fn restore(dir: &Dir, args: &RestoreArgs) -> Result<(), CommandError> {
    if let (Some(folder), None) = (dir.hosts(), &args.file) {
        return hosts::data::restore(&Admin::open(folder)?, args).await;
    }
    let wanted = cluster_dir::read_manifest(&Folder::new(&dir.dir), args.file.as_deref())?;
    let file = args.file.as_deref().unwrap_or(Path::new("cluster.yaml"));
    match dir.hosts().is_some() || manifest::hosts(&wanted.0, file)?.is_some() {
        true => hosts::restore_new(dir, args, file, &wanted).await,
        false => restore::run(dir, args, &wanted).await,
    }
}

/// Runs `quorate crds`.
fn crds(plural: Option<&str>) -> Result<(), CommandError> {
    use crate::api::crds;

    let text = match plural {
        Some(plural) => crds::render_one(plural)?.unwrap_or_default(),
        None => crds::render()?,
    };
    exit::print(&text)
}
