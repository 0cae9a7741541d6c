//! The `quorate` command line: argument definitions, help texts and the implementation of each command.

mod args;
mod client;
mod cluster_dir;
mod commands;
mod dispatch;
mod entrypoints;
mod manifest;
mod metrics_server;
mod ui;

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use clap::{Args, CommandFactory, Parser, Subcommand};
use quorate_telemetry::logs::LogFormat;

use self::{
    args::target::Target,
    commands::{
        backup::{recover::RecoverArgs, restore::RestoreArgs, take::BackupArgs},
        hosts::HostCommand,
        inspect::InspectArgs,
        keys::{DiffArgs, UsageArgs, pod::ReadBackupArgs},
        report::ReportArgs,
    },
    entrypoints::{
        etcdctl::become_etcdctl,
        guard::{InstallArgs, RunArgs},
        operator::OperatorArgs,
    },
    ui::{
        exit::{CommandError, ExitCode},
        output::{ExplainOutput, ListOutput, Output, TextFormat, VersionOutput},
        timeout::{AlwaysWaits, WaitArgs, duration},
    },
};
pub use self::{commands::version::Build, dispatch::main};

const DEFAULT_DIR: &str = "./quorate";

/// Run etcd clusters: scale, replace and repair members without losing a write.
///
/// Quorate runs etcd on Kubernetes, on several Linux hosts, or on this machine (local mode). A command acts
/// on Kubernetes if you pass -n, --context or --kubeconfig, or run it as `kubectl quorate`. Otherwise it acts
/// on the cluster in the cluster directory.
#[derive(Debug, Parser)]
#[command(name = "quorate", version, arg_required_else_help = true, after_long_help = ui::exit::HELP)]
pub(crate) struct Cli {
    /// The log format.
    #[arg(long, global = true, value_enum, default_value = "text", value_name = "FORMAT")]
    pub log_format: LogFormat,
    /// The command to run.
    #[command(subcommand)]
    pub command: Command,
}

/// Returns the definition of the command line.
pub fn command() -> clap::Command {
    Cli::command()
}

/// The directory of a cluster in local mode or on hosts.
#[derive(Debug, Clone, Args)]
pub(crate) struct Dir {
    /// The cluster directory (local mode and hosts).
    #[arg(long, env = "QUORATE_DIR", default_value = DEFAULT_DIR, value_name = "DIR")]
    pub dir: PathBuf,
}

/// The arguments that select a cluster on any platform.
#[derive(Debug, Clone, Args)]
pub(crate) struct ClusterArgs {
    #[command(flatten)]
    target: Target,
    /// The name of the EtcdCluster, with -n, --context or --kubeconfig. Optional if the namespace has only one.
    // Negative numbers are allowed so that `quorate scale -3` reaches the size validation.
    #[arg(value_name = "CLUSTER", allow_negative_numbers = true)]
    cluster: Option<String>,
}

/// The commands of `quorate`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create, start or update a cluster in local mode or on hosts.
    ///
    /// In local mode, the command runs the members on this machine and reconciles them with the manifest. It
    /// stays in the foreground until you press Ctrl-C or run `quorate down`.
    ///
    /// If the manifest contains an EtcdHosts document, the command installs an agent on each host over SSH,
    /// applies the manifest, and returns when the manifest is in effect. It prints what the manifest changes.
    /// On a terminal, it asks before a risky change, such as a smaller size, a downgrade or a deleted user.
    #[command(after_help = args::examples::UP)]
    Up(UpArgs),
    /// Manage the hosts of a cluster that runs on several hosts.
    #[command(subcommand, after_help = args::examples::HOST)]
    Host(HostCommand),
    /// Show the status of a cluster.
    ///
    /// Prints the members, certificates, conditions and the operation in progress. A terminal gets the columns that
    /// fit and the conditions that need attention, and -o wide has the rest. The json and yaml formats have the
    /// same fields as the status of the EtcdCluster resource.
    #[command(after_help = args::examples::STATUS)]
    Status {
        /// The cluster to show.
        #[command(flatten)]
        which: ClusterArgs,
        /// List the clusters in all namespaces.
        #[arg(short = 'A', long, conflicts_with_all = ["namespace", "cluster"], help_heading = args::target::HEADING)]
        all_namespaces: bool,
        /// The output format.
        #[arg(short, long, value_enum, default_value = "table")]
        output: Output,
    },
    /// Show the members of a cluster.
    #[command(subcommand, after_help = args::examples::MEMBER_LIST)]
    Member(MemberCommand),
    /// Change the number of members.
    ///
    /// Members are added or removed one at a time while the cluster stays available.
    #[command(allow_missing_positional = true, after_help = args::examples::SCALE)]
    Scale {
        /// The cluster to scale.
        #[command(flatten)]
        which: ClusterArgs,
        /// The desired number of members: 3, 5, 7 or 9.
        #[arg(allow_negative_numbers = true, value_parser = parse_size)]
        size: i64,
        /// Whether and how long to wait for the new size.
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Replace a member with a new member.
    ///
    /// The new member gets a new name and ID, and receives its data from the leader. A healthy member is removed
    /// only after the new member has joined, unless the new member needs its host, node or quota.
    #[command(after_help = args::examples::REPLACE)]
    Replace(ReplaceArgs),
    /// Restart one member, or all members one at a time.
    ///
    /// Members keep their data. A healthy member is stopped only if the other members form a quorum without
    /// it.
    #[command(after_help = args::examples::RESTART)]
    Restart(RestartArgs),
    /// Replace the CAs and certificates of a cluster without downtime.
    ///
    /// A rolling restart makes the members trust the new CAs. Then all certificates are reissued, and a
    /// second rolling restart removes the old CAs. Without --wait, the command returns immediately: follow the
    /// progress with `quorate status`.
    #[command(after_help = args::examples::ROTATE_CERTIFICATES)]
    RotateCertificates {
        /// The cluster whose CAs to replace.
        #[command(flatten)]
        which: ClusterArgs,
        /// Whether and how long to wait until the old CAs are gone.
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Back up a cluster and verify the backup.
    ///
    /// Takes a snapshot while the cluster keeps serving and writes it to a backup store. The backup is then
    /// verified with a test restore, which must match the cluster's data. On Kubernetes, the command creates
    /// an EtcdBackup and waits for it.
    #[command(after_help = args::examples::BACKUP)]
    Backup(BackupArgs),
    /// Restore a cluster from a backup, or restore one prefix.
    ///
    /// Replaces ALL data in the cluster with a backup, an etcd snapshot file or an etcd data directory. With
    /// spec.backup.continuous, --at performs point-in-time recovery to any time or revision. The command asks
    /// for confirmation before it replaces data. The old data is kept until you delete it, unless it is in
    /// emptyDir volumes.
    ///
    /// A running cluster keeps serving its current data until the new data has been loaded and checked.
    ///
    /// With --prefix, only the keys under that prefix are put back, as ordinary writes while the cluster serves. The
    /// command shows a preview, never overwrites a key that changed after the preview, and prints the command that
    /// undoes it. A revision that is still in etcd's history needs no backup.
    ///
    /// If a majority of the members is lost but one still has its data, consider `quorate recover`: a
    /// surviving member usually has more recent data than a backup.
    #[command(after_help = args::examples::RESTORE)]
    Restore(RestoreArgs),
    /// Show the keys, bytes and write rate of each prefix.
    ///
    /// Watches the cluster for a few seconds to measure the write rate, and then reads all keys and values to measure
    /// their size. No values are printed. The cluster is not changed.
    #[command(after_help = args::examples::USAGE)]
    Usage(UsageArgs),
    /// Show which keys were created, changed and deleted.
    ///
    /// Compares the keys at a past revision or time with the current keys, or with another past state. A revision
    /// that is still in etcd's history needs no backup. Older revisions and all times need a backup store, usually
    /// with spec.backup.continuous. Values are printed only with --values. The cluster is not changed.
    #[command(after_help = args::examples::DIFF)]
    Diff(Box<DiffArgs>),
    /// Send the keys in a backup to one client (entry point of a Pod).
    #[command(hide = true)]
    ReadBackup(ReadBackupArgs),
    /// Recover a cluster from a permanent loss of quorum.
    ///
    /// Rebuilds the cluster from the data of one surviving member. You lose every write that had not reached
    /// that member, so use this command only if a majority of the members is permanently lost. If their
    /// volumes or hosts can be brought back, do that instead: no writes are lost then.
    ///
    /// The command shows which member it will use and asks for confirmation. It refuses to run while the
    /// cluster has a quorum. The old data is kept until you delete it.
    ///
    /// In local mode, stop the cluster with `quorate down` first and start it with `quorate up` afterwards.
    /// On hosts, make sure that the lost hosts stay powered off.
    #[command(after_help = args::examples::RECOVER)]
    Recover(RecoverArgs),
    /// Check whether an existing etcd cluster can be migrated.
    ///
    /// Describes an etcd cluster that Quorate does not manage: its members, client traffic, TLS,
    /// authentication and key prefixes. Exits with code 3 if anything blocks a migration. The cluster is not
    /// changed.
    #[command(after_help = args::examples::INSPECT)]
    Inspect(Box<InspectArgs>),
    /// Finish or abandon the migration of an existing etcd cluster.
    ///
    /// A migration starts when you create a cluster with spec.bootstrap.join. New members then join the
    /// source cluster and serve alongside its members until you finish or abandon the migration.
    #[command(subcommand, after_help = args::examples::JOIN)]
    Join(JoinCommand),
    /// Export the files needed to run a cluster without Quorate.
    ///
    /// Writes each member's etcd flags, the CAs with their private keys, and a script, steps.sh, that
    /// detaches the cluster from Quorate. The cluster is not changed until you run those steps.
    #[command(after_help = args::examples::EXPORT)]
    Export {
        /// The cluster to export.
        #[command(flatten)]
        which: ClusterArgs,
        /// The directory to write to. It must not exist yet.
        #[arg(long, value_name = "DIR")]
        to: PathBuf,
    },
    /// Show what Quorate will do next and why.
    ///
    /// Prints the reconciler's current decision with its reason, rule and steps. In a pipe, a file or JSON, the output
    /// also has the exact etcd flags of each member. The cluster is not changed.
    #[command(after_help = args::examples::EXPLAIN)]
    Explain {
        /// The cluster to explain.
        #[command(flatten)]
        which: ClusterArgs,
        /// The output format.
        #[arg(short, long, value_enum, default_value = "text")]
        output: ExplainOutput,
    },
    /// Write an archive for a bug report.
    ///
    /// The archive contains the spec, the status, the output of `quorate explain`, events, and the logs and metrics
    /// of the members. It contains no private keys, passwords or etcd values. The cluster is not changed.
    #[command(after_help = commands::report::EXAMPLES)]
    Report(ReportArgs),
    /// Validate a manifest offline.
    ///
    /// Applies the validation rules of the CRD, and warns about settings that would not be applied. No
    /// cluster is needed.
    #[command(after_help = args::examples::VALIDATE)]
    Validate {
        /// The manifest to validate, or `-` for standard input.
        #[arg(short = 'f', long = "filename", value_name = "FILE")]
        file: PathBuf,
        /// The output format.
        #[arg(short, long, value_enum, default_value = "text")]
        output: TextFormat,
    },
    /// Print the CustomResourceDefinitions (CRDs).
    #[command(after_help = args::examples::CRDS)]
    Crds {
        /// Print only the CRD of this resource.
        #[arg(value_name = "PLURAL", value_parser = quorate_api::crds::PLURALS)]
        plural: Option<String>,
    },
    /// Run the Kubernetes operator.
    ///
    /// The operator reconciles EtcdClusters and their related resources. It normally runs in a Pod that the
    /// Helm chart or deploy/quorate.yaml creates.
    #[command(after_help = args::examples::OPERATOR)]
    Operator(OperatorArgs),
    /// Stop a cluster in local mode or on hosts.
    ///
    /// Stops all members and keeps their data, so that `quorate up` can start them again. On hosts, the
    /// command stops the members on ALL hosts and asks for confirmation. In local mode, it asks only before
    /// --wipe.
    #[command(after_help = args::examples::DOWN)]
    Down {
        /// The cluster to stop.
        #[command(flatten)]
        dir: Dir,
        /// Also delete the members and all their data. The manifest is kept.
        #[arg(long)]
        wipe: bool,
        /// Skip the confirmation prompt.
        #[arg(long)]
        yes: bool,
    },
    /// Print a shell completion script.
    #[command(after_help = args::examples::COMPLETIONS)]
    Completions {
        /// The shell to generate the script for.
        shell: clap_complete::Shell,
    },
    /// Print a man page.
    #[command(after_help = args::examples::MAN)]
    Man {
        /// The command to document, such as `up` or `member-list`. Defaults to the main page.
        #[arg(value_name = "COMMAND", value_parser = commands::manual::page)]
        page: Option<String>,
    },
    /// Print the version, the commit and the supported etcd versions.
    #[command(after_help = args::examples::VERSION)]
    Version {
        /// The output format.
        #[arg(short, long, value_enum, default_value = "text")]
        output: VersionOutput,
    },
}

/// The arguments of `quorate up`.
#[derive(Debug, Args)]
pub(crate) struct UpArgs {
    #[command(flatten)]
    dir: Dir,
    /// The EtcdCluster manifest, in the same format as for kubectl. Defaults to cluster.yaml in the cluster
    /// directory.
    #[arg(short = 'f', long = "filename", value_name = "FILE")]
    file: Option<PathBuf>,
    /// An etcd binary. Repeat for each version. Defaults to `etcd` in PATH.
    #[arg(long, env = "QUORATE_ETCD", value_delimiter = ':', value_name = "PATH")]
    etcd: Vec<PathBuf>,
    /// The address to serve /metrics, /healthz and /readyz on, such as 127.0.0.1:9180 (local mode).
    #[arg(long, value_name = "ADDRESS")]
    http: Option<SocketAddr>,
    /// The first port to try for members (local mode). Each member uses five ports from a block of ten.
    #[arg(long, default_value_t = 2379, value_name = "PORT")]
    port: u16,
    /// How long to wait for a cluster on hosts, such as 90s or 5m. The agents continue after a timeout.
    #[arg(long, default_value = "10m", value_name = "DURATION", value_parser = duration)]
    timeout: Duration,
    #[command(flatten)]
    always_waits: AlwaysWaits,
    /// Check the manifest and print what it would change, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation prompt.
    #[arg(long)]
    yes: bool,
}

/// The arguments of `quorate restart`.
#[derive(Debug, Args)]
pub(crate) struct RestartArgs {
    #[command(flatten)]
    target: Target,
    /// The member to restart, or its host. With --all, the name of the EtcdCluster (Kubernetes only, optional if the
    /// namespace has only one).
    #[arg(required_unless_present = "all")]
    name: Option<String>,
    /// Perform a rolling restart of all members.
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    wait: WaitArgs,
}

/// The arguments of `quorate replace`.
#[derive(Debug, Args)]
pub(crate) struct ReplaceArgs {
    #[command(flatten)]
    target: Target,
    /// The member to replace, or its host.
    name: String,
    #[command(flatten)]
    wait: WaitArgs,
}

/// The subcommands of `quorate join`.
#[derive(Debug, Subcommand)]
pub(crate) enum JoinCommand {
    /// Finish a migration and remove the source members.
    ///
    /// Run this command after all clients use the new members. The source members are removed permanently,
    /// and a client that only knows their addresses loses its connection to the cluster.
    #[command(after_help = args::examples::JOIN_FINISH)]
    Finish(JoinArgs),
    /// Abandon a migration and remove the new members.
    ///
    /// The source members continue on their own. This is possible until the removal of the first source
    /// member begins.
    #[command(after_help = args::examples::JOIN_ABANDON)]
    Abandon(JoinArgs),
}

/// The arguments of `quorate join finish` and `quorate join abandon`.
#[derive(Debug, Args)]
pub(crate) struct JoinArgs {
    #[command(flatten)]
    which: ClusterArgs,
    #[command(flatten)]
    wait: WaitArgs,
}

fn parse_size(text: &str) -> Result<i64, &'static str> {
    text.parse().map_err(|_| "expected a whole number: 3, 5, 7 or 9")
}

/// The subcommands of `quorate member`.
#[derive(Debug, Subcommand)]
pub(crate) enum MemberCommand {
    /// List the members in the format of `etcdctl member list`.
    #[command(after_help = args::examples::MEMBER_LIST)]
    List {
        /// The cluster whose members to list.
        #[command(flatten)]
        which: ClusterArgs,
        /// The output format, as in etcdctl.
        #[arg(
            short = 'w',
            short_alias = 'o',
            long = "write-out",
            alias = "output",
            value_enum,
            default_value = "simple"
        )]
        output: ListOutput,
    },
    /// Run and supervise etcd (entry point of a member's Pod).
    #[command(hide = true)]
    Run(Box<RunArgs>),
    /// Copy this binary to a directory (init container of a member's Pod).
    #[command(hide = true)]
    Install(InstallArgs),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_well_formed() {
        Cli::command().debug_assert();
    }

    #[test]
    fn a_negative_size_reaches_the_rule_that_explains_it() {
        let cli = Cli::try_parse_from(["quorate", "scale", "-3"]).unwrap();
        assert!(matches!(cli.command, Command::Scale { size: -3, .. }));
    }

    #[test]
    fn the_operator_needs_its_image_and_some_workers() {
        let parse = |args: &[&str]| {
            let start = ["quorate", "operator"];
            Cli::try_parse_from(start.iter().chain(args)).map_err(|error| error.to_string())
        };
        assert!(parse(&["--image", "quorate:1", "--namespace", "a", "--namespace", "b,c"]).is_ok());
        assert!(parse(&["--image", "quorate:1", "--no-leader-election", "--http", "[::]:9180"]).is_ok());
        assert!(parse(&[]).is_err_and(|error| error.contains("--image <IMAGE>")));
        for wrong in ["0", "-1", "many"] {
            let error = parse(&["--image", "quorate:1", &format!("--workers={wrong}")]).unwrap_err();
            assert!(error.contains("expected a whole number of at least 1"), "{error}");
        }
    }
}
