//! Selects the cluster that a command acts on: in local mode, on hosts or on Kubernetes.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};

use clap::{
    ArgMatches, Args, CommandFactory, FromArgMatches, builder::NonEmptyStringValueParser, error::ErrorKind,
    parser::ValueSource,
};
use quorate_kubernetes::admin::{Connection, Server};
use quorate_standalone::{
    hosts::host_dir::{AGENT, HostDir},
    supervisor::cluster_dir::ClusterDir,
};

use super::{examples, mistakes};
use crate::cli::{Cli, Command, CommandError, DEFAULT_DIR, Dir, JoinArgs, JoinCommand, MemberCommand};

/// The heading of the Kubernetes flags in `--help`.
pub(crate) const HEADING: &str = "Kubernetes options";
/// The binary name under which kubectl finds Quorate as a plugin.
const PLUGIN: &str = "kubectl-quorate";

/// The flags that locate a cluster.
///
/// The cluster is on Kubernetes if any Kubernetes flag is given, or if the binary runs as a kubectl plugin.
#[derive(Debug, Clone, Args)]
pub(crate) struct Target {
    #[command(flatten)]
    pub(crate) dir: Dir,
    /// The namespace of the cluster. With --context, --kubeconfig or `kubectl quorate`, it defaults to the namespace of
    /// the context.
    #[arg(short, long, help_heading = HEADING, value_parser = NonEmptyStringValueParser::new())]
    pub(crate) namespace: Option<String>,
    /// The kubeconfig context to use. Defaults to the current context.
    #[arg(long, help_heading = HEADING, value_name = "NAME")]
    pub(crate) context: Option<String>,
    /// The kubeconfig file to use. Defaults to KUBECONFIG, or ~/.kube/config.
    #[arg(long, help_heading = HEADING, value_name = "FILE")]
    pub(crate) kubeconfig: Option<PathBuf>,
    #[arg(skip)]
    on_kubernetes: bool,
    /// Whether the binary runs as `kubectl quorate`.
    #[arg(skip)]
    pub(crate) is_plugin: bool,
}

/// Where a cluster is.
pub(crate) enum Location {
    Local(ClusterDir),
    Hosts(HostDir),
    Kubernetes,
}

impl Location {
    /// Describes what a slow command is waiting for.
    pub(crate) fn awaited(&self) -> String {
        match self {
            Self::Local(dir) => format!("the members or the disk that holds {}", dir.root().display()),
            Self::Hosts(_) => "the hosts to respond".to_owned(),
            Self::Kubernetes => "the API server to respond".to_owned(),
        }
    }
}

impl Dir {
    /// Returns whether the directory is for local mode or for hosts. It may not hold a cluster yet.
    ///
    /// If the default directory does not exist, the agent's directory is tried, so that commands work on a
    /// host.
    pub(crate) fn location(&self) -> Location {
        let is_missing_default =
            self.dir == Path::new(DEFAULT_DIR) && matches!(quorate_util::files::is_dir(&self.dir), Ok(false));
        let path = if is_missing_default {
            Path::new(AGENT)
        } else {
            &self.dir
        };

        match HostDir::at(path) {
            Some(dir) => Location::Hosts(dir),
            None => Location::Local(ClusterDir::new(&self.dir)),
        }
    }
}

impl Target {
    /// Returns where the cluster is.
    pub(crate) fn location(&self) -> Location {
        if self.on_kubernetes {
            Location::Kubernetes
        } else {
            self.dir.location()
        }
    }

    /// Returns a client for the API server that the flags select. Makes no API call.
    pub(crate) async fn server(&self) -> Result<Server, CommandError> {
        let connection = Connection {
            kubeconfig: self.kubeconfig.as_deref(),
            context: self.context.as_deref(),
            namespace: self.namespace.as_deref(),
        };
        Ok(Server::connect(connection).await?)
    }

    fn has_flags(&self) -> bool {
        self.namespace.is_some() || self.context.is_some() || self.kubeconfig.is_some()
    }
}

impl Cli {
    /// Parses a command line. The first element, the binary name, determines whether this is the kubectl
    /// plugin.
    ///
    /// # Errors
    /// Returns an error if the command line is invalid, or if it requests help or the version.
    pub(crate) fn parse_words(words: impl IntoIterator<Item = OsString>) -> Result<Self, clap::Error> {
        let words = with_target_flags_last(words.into_iter().collect());
        let binary = words.first().and_then(|binary| Path::new(binary).file_stem());
        let is_plugin = binary.is_some_and(|name| name == PLUGIN);

        let mut command = definition(is_plugin);
        let matches = match command.try_get_matches_from_mut(&words) {
            Ok(matches) => matches,
            Err(error) => match with_scale_name(definition(is_plugin)).try_get_matches_from(&words) {
                Ok(matches) => matches,
                Err(retry_error) if retry_error.kind() == ErrorKind::ValueValidation => {
                    return Err(retry_error);
                }
                Err(_) if !error.use_stderr() => return Err(error),
                Err(_) => return Err(mistakes::unknown_command(&words).map_or(error, usage_error)),
            },
        };

        let mut cli = Self::from_arg_matches(&matches).map_err(|error| error.format(&mut command))?;
        select_platform(&mut cli.command, is_plugin, &matches, &words).map_err(usage_error)?;
        Ok(cli)
    }
}

fn usage_error(message: String) -> clap::Error {
    clap::Error::raw(ErrorKind::ArgumentConflict, message + "\n")
}

fn definition(is_plugin: bool) -> clap::Command {
    if is_plugin {
        as_plugin(Cli::command())
    } else {
        Cli::command()
    }
}

/// Moves the Kubernetes flags that precede the command behind it, because kubectl accepts them in both places.
fn with_target_flags_last(mut words: Vec<OsString>) -> Vec<OsString> {
    const FLAGS: [&str; 4] = ["-n", "--namespace", "--context", "--kubeconfig"];

    let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
    let Some(arguments) = words.get_mut(1..end) else {
        return words;
    };

    let mut leading = 0;
    while let Some(word) = arguments.get(leading).and_then(|word| word.to_str()) {
        leading += match word.split_once('=') {
            None if FLAGS.contains(&word) => 2,
            Some((flag, _)) if FLAGS.contains(&flag) => 1,
            _ if word.starts_with("-n") => 1,
            _ => break,
        };
    }

    if leading < arguments.len() {
        arguments.rotate_left(leading);
    }
    words
}

/// Makes the cluster name of `scale` required. While it is optional, clap takes a name that is followed by a
/// flag for the size.
fn with_scale_name(command: clap::Command) -> clap::Command {
    command.mut_subcommand("scale", |scale| {
        scale.allow_missing_positional(false).mut_args(|arg| {
            if arg.get_id() == "cluster" {
                arg.required(true)
            } else {
                arg
            }
        })
    })
}

/// Adapts the help to `kubectl quorate` by hiding everything that only applies to local mode and hosts.
fn as_plugin(command: clap::Command) -> clap::Command {
    examples::for_plugin(hide_local_flags(command.name(PLUGIN).bin_name("kubectl quorate")))
        .mut_subcommand("up", |up| up.hide(true))
        .mut_subcommand("host", |host| host.hide(true))
        .mut_subcommand("down", |down| down.hide(true))
}

fn hide_local_flags(command: clap::Command) -> clap::Command {
    command.mut_subcommands(hide_local_flags).mut_args(|arg| {
        let hidden = arg.is_hide_set() || ["dir", "etcd", "port"].iter().any(|local| arg.get_id() == local);
        arg.hide(hidden)
    })
}

/// Decides whether the command acts on Kubernetes, and rejects arguments that contradict that.
fn select_platform(
    command: &mut Command,
    is_plugin: bool,
    matches: &ArgMatches,
    words: &[OsString],
) -> Result<(), String> {
    let mut innermost = matches;
    while let Some((_, inner)) = innermost.subcommand() {
        innermost = inner;
    }

    let has_file = matches!(command, Command::Restore(args) if args.file.is_some());
    let (target, name) = match command {
        Command::Status { which: cluster_args, all_namespaces, .. } => {
            cluster_args.target.on_kubernetes = *all_namespaces;
            (&mut cluster_args.target, cluster_args.cluster.as_deref())
        }
        Command::Scale { which: cluster_args, .. }
        | Command::Export { which: cluster_args, .. }
        | Command::Join(
            JoinCommand::Finish(JoinArgs { which: cluster_args, .. })
            | JoinCommand::Abandon(JoinArgs { which: cluster_args, .. }),
        )
        | Command::Explain { which: cluster_args, .. }
        | Command::Member(MemberCommand::List { which: cluster_args, .. })
        | Command::RotateCertificates { which: cluster_args, .. } => {
            (&mut cluster_args.target, cluster_args.cluster.as_deref())
        }
        Command::Backup(args) => match args.cluster() {
            Some(which) => (&mut which.target, which.cluster.as_deref()),
            None => return Ok(()),
        },
        Command::Restore(args) => {
            args.prefix.names_history = innermost.contains_id("of") || innermost.contains_id("timeline");
            (&mut args.which.target, args.which.cluster.as_deref())
        }
        Command::Usage(args) => (&mut args.which.target, args.which.cluster.as_deref()),
        Command::Diff(args) => (&mut args.which.target, args.which.cluster.as_deref()),
        Command::Report(args) => (&mut args.which.target, args.which.cluster.as_deref()),
        Command::Recover(args) => (&mut args.which.target, args.which.cluster.as_deref()),
        Command::Replace(args) => (&mut args.target, None),
        Command::Restart(args) if args.all => (&mut args.target, args.name.as_deref()),
        Command::Restart(args) => (&mut args.target, None),
        // No wildcard, so that adding a command forces a decision here.
        Command::Up(_)
        | Command::Host(_)
        | Command::Inspect(_)
        | Command::ReadBackup(_)
        | Command::Member(MemberCommand::Run(_) | MemberCommand::Install(_))
        | Command::Validate { .. }
        | Command::Crds { .. }
        | Command::Operator(_)
        | Command::Down { .. }
        | Command::Completions { .. }
        | Command::Man { .. }
        | Command::Version { .. } => return Ok(()),
    };

    target.on_kubernetes |= is_plugin || target.has_flags();
    target.is_plugin = is_plugin;

    // QUORATE_DIR may be set for other commands in the same shell, so only an explicit --dir is a conflict.
    let has_dir = innermost.value_source("dir") == Some(ValueSource::CommandLine);
    if target.on_kubernetes && has_file {
        return Err(
            "-f cannot be used on Kubernetes: set spec.bootstrap.from in the manifest, and apply it".into()
        );
    }
    if target.on_kubernetes && has_dir {
        return Err(
            "--dir cannot be used for a cluster on Kubernetes: remove either --dir or the Kubernetes options"
                .into(),
        );
    }

    match name.and_then(|name| mistakes::misplaced_name(words, name, target.on_kubernetes)) {
        Some(message) => Err(message),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Cli, clap::Error> {
        Cli::parse_words(line.split_whitespace().map(OsString::from))
    }

    fn target(line: &str) -> Target {
        match parse(line).unwrap().command {
            Command::Status { which: cluster_args, .. }
            | Command::Scale { which: cluster_args, .. }
            | Command::Explain { which: cluster_args, .. }
            | Command::Member(MemberCommand::List { which: cluster_args, .. })
            | Command::RotateCertificates { which: cluster_args, .. } => cluster_args.target,
            Command::Replace(args) => args.target,
            Command::Restart(args) => args.target,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn kubernetes_is_selected_by_its_flags_or_the_plugin_name() {
        for (line, kubernetes) in [
            ("quorate status", false),
            ("quorate status --dir x", false),
            ("quorate status -A", true),
            ("kubectl-quorate -n prod status", true),
            ("quorate --context=c -nprod member list demo", true),
            ("quorate --namespace prod scale demo 5", true),
            ("quorate status -n a", true),
            ("quorate status -n a demo -o json", true),
            ("quorate status --context c", true),
            ("quorate status demo --kubeconfig f", true),
            ("kubectl-quorate status", true),
            ("/usr/bin/kubectl-quorate status demo", true),
            ("quorate member list -n a demo", true),
            ("quorate explain -n a demo", true),
            ("kubectl-quorate explain -n a", true),
            ("quorate replace demo-x", false),
            ("quorate replace -n a demo-x --wait", true),
            ("kubectl-quorate restart demo-x", true),
            ("quorate rotate-certificates", false),
            ("quorate rotate-certificates -n a demo", true),
            ("kubectl-quorate rotate-certificates", true),
            ("quorate scale 5", false),
            ("kubectl-quorate scale 5 --wait", true),
        ] {
            assert_eq!(matches!(target(line).location(), Location::Kubernetes), kubernetes, "{line}");
        }
    }

    #[test]
    fn conflicting_arguments_are_rejected() {
        for (line, words) in [
            ("quorate status demo", "quorate status demo -n NAMESPACE"),
            ("quorate explain demo", "quorate explain demo -n NAMESPACE"),
            ("quorate rotate-certificates demo", "demo -n NAMESPACE"),
            ("quorate scale demo 5", "quorate scale demo 5 -n NAMESPACE"),
            ("quorate status --dir x -n a", "--dir cannot be used for a cluster on Kubernetes"),
            ("kubectl-quorate status --dir x", "--dir cannot be used for a cluster on Kubernetes"),
            ("quorate restore -n a -f x", "-f cannot be used on Kubernetes"),
            ("quorate status -A -n a", "cannot be used with"),
            ("quorate scale three", "invalid value 'three'"),
            ("quorate scale demo -n prod five", "invalid value 'five'"),
            ("quorate -n", "unexpected argument"),
            ("quorate status -n", "a value is required"),
        ] {
            let error = parse(line).map(|cli| cli.command).unwrap_err();
            assert!(error.to_string().contains(words), "{line}: {error}");
            assert_eq!(error.exit_code(), 2);
        }
    }

    #[test]
    fn a_size_may_follow_a_name() {
        for (line, name, desired) in [
            ("quorate scale 5", None, 5),
            ("quorate scale -n a demo 7 --wait", Some("demo"), 7),
            ("quorate scale -n a 7 --wait", None, 7),
            ("quorate scale demo -n prod 5", Some("demo"), 5),
            ("kubectl-quorate scale demo --wait 5 -n prod", Some("demo"), 5),
            ("kubectl-quorate scale demo -3", Some("demo"), -3),
        ] {
            let Command::Scale { which: cluster_args, size, .. } = parse(line).unwrap().command else {
                panic!("{line}")
            };
            assert_eq!((cluster_args.cluster.as_deref(), size), (name, desired), "{line}");
        }
    }

    #[test]
    fn help_uses_the_name_that_the_binary_was_invoked_with() {
        let help = |line: &str| parse(line).unwrap_err().to_string();
        let own = help("quorate status --help");
        assert!(
            own.contains("Usage: quorate status") && own.contains("--dir") && own.contains(HEADING),
            "{own}"
        );
        let plugin = help("kubectl-quorate status --help");
        assert!(plugin.contains("Usage: kubectl quorate status") && !plugin.contains("--dir"), "{plugin}");
        let all = help("kubectl-quorate --help");
        assert!(all.contains("Usage: kubectl quorate") && !all.contains("\n  up "), "{all}");
    }
}
