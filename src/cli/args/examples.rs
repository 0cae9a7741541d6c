//! The "Examples:" section in the help of each command.
//!
//! An example is a `# comment` line followed by a command, both indented by two spaces. Blank lines separate
//! the examples. Lines are at most 80 columns wide, because clap wraps longer lines to the width of the
//! terminal.

use clap::Command;

const HEADING: &str = "Examples:\n";

pub(crate) const UP: &str = "\
Examples:
  # Create or update a cluster from a manifest
  quorate up -f cluster.yaml

  # Show what a manifest would change
  quorate up -f cluster.yaml --dry-run

  # Start the existing cluster in ./demo
  quorate up --dir ./demo

  # Upgrade etcd: change spec.version, then provide both binaries
  quorate up -f cluster.yaml --etcd ./v3.5/etcd --etcd ./v3.6/etcd

  # Serve metrics and health checks in local mode
  quorate up -f cluster.yaml --http 127.0.0.1:9180";

pub(crate) const DOWN: &str = "\
Examples:
  # Stop the cluster and keep its data
  quorate down

  # Stop the cluster in ./demo and, after a confirmation, delete all of its data
  quorate down --dir ./demo --wipe";

pub(crate) const STATUS: &str = "\
Examples:
  # Show the cluster in ./demo
  quorate status --dir ./demo

  # Show the cluster demo in the namespace prod, with a message for each member
  quorate status demo -n prod -o wide

  # List the clusters in all namespaces
  quorate status -A

  # Print the status as JSON
  quorate status -o json";

pub(crate) const EXPLAIN: &str = "\
Examples:
  # Find out what the cluster in ./demo is waiting for
  quorate explain --dir ./demo

  # Explain a cluster on Kubernetes, as JSON
  quorate explain demo -n prod -o json";

pub(crate) const MEMBER_LIST: &str = "\
Examples:
  # List the members of the cluster in ./demo
  quorate member list --dir ./demo

  # List the members of a cluster on Kubernetes as a table
  quorate member list demo -n prod -w table";

pub(crate) const SCALE: &str = "\
Examples:
  # Scale to five members and wait until they are ready
  quorate scale 5 --wait

  # Scale a cluster on Kubernetes to three members
  quorate scale demo 3 -n prod";

pub(crate) const REPLACE: &str = "\
Examples:
  # Replace a member and wait until the cluster is ready
  quorate replace demo-x7k2q --wait

  # Replace a member on Kubernetes
  quorate replace demo-x7k2q -n prod";

pub(crate) const RESTART: &str = "\
Examples:
  # Restart one member
  quorate restart demo-x7k2q

  # Perform a rolling restart and wait for it to complete
  quorate restart --all --wait

  # Restart one member on Kubernetes
  quorate restart demo-x7k2q -n prod

  # Perform a rolling restart of the cluster demo on Kubernetes
  quorate restart demo --all -n prod";

pub(crate) const ROTATE_CERTIFICATES: &str = "\
Examples:
  # Rotate the CAs of the cluster in ./demo
  quorate rotate-certificates --dir ./demo

  # Rotate the CAs of a cluster on Kubernetes
  quorate rotate-certificates demo -n prod

  # Wait up to half an hour until the old CAs are gone
  quorate rotate-certificates demo -n prod --wait --timeout 30m";

pub(crate) const BACKUP: &str = "\
Examples:
  # Back up to a directory
  quorate backup --store /mnt/backups

  # Back up to S3 and delete backups that are older than 14 days
  quorate backup --store s3://my-bucket/etcd --keep 14d

  # Back up a cluster on Kubernetes to the store in its spec.backup
  quorate backup demo -n prod

  # Back up to S3 with the credentials in a Secret
  quorate backup demo -n prod --store s3://my-bucket/etcd --secret backup-keys";

pub(crate) const BACKUP_LIST: &str = "\
Examples:
  # List the backups of the cluster demo, in the store of its spec.backup
  quorate backup list demo -n prod

  # List all backups in a store
  quorate backup list --store s3://my-bucket/etcd

  # List the backups of a cluster that no longer exists
  quorate backup list --store s3://my-bucket/etcd --of prod/demo";

pub(crate) const RESTORE: &str = "\
Examples:
  # Restore the latest data from the store in spec.backup
  quorate restore demo -n prod

  # Show what that restore would use and lose
  quorate restore demo -n prod --dry-run

  # Restore to a point in time
  quorate restore demo -n prod --at 2026-12-19T10:00:00Z

  # Restore the state of an hour ago, or else the nearest earlier state
  quorate restore demo -n prod --at=-1h --nearest

  # Restore a backup of prod/demo into the cluster demo in the namespace test
  quorate restore demo -n test --of prod/demo --store s3://my-bucket/etcd

  # Restore the cluster in ./demo from a directory of backups
  quorate restore --dir ./demo --store /mnt/backups

  # Undo the last ten minutes of changes to one prefix
  quorate restore demo -n prod --prefix /app/ --at=-10m

  # List what a restore of one prefix to revision 4711 would change
  quorate restore --dir ./demo --prefix /app/ --at 4711 --dry-run

  # Create a cluster from a file written by `etcdctl snapshot save`
  quorate restore -f cluster.yaml --store ./snapshot.db";

pub(crate) const USAGE: &str = "\
Examples:
  # Show the largest prefixes of the cluster in ./demo
  quorate usage --dir ./demo

  # Show the prefixes under /registry/ with the most writes
  quorate usage demo -n prod --prefix /registry/ --depth 1 --sort-by writes";

pub(crate) const DIFF: &str = "\
Examples:
  # Show what changed in the last hour
  quorate diff demo -n prod --from=-1h

  # Show the old and new values of one prefix between two revisions
  quorate diff --dir ./demo --from 4711 --to 4720 --prefix /app/ --values

  # Compare the latest backup with the current keys, as JSON
  quorate diff demo -n prod --from latest -o json";

pub(crate) const RECOVER: &str = "\
Examples:
  # Recover from the surviving member with the most recent data
  quorate recover demo -n prod

  # Recover from a specific member
  quorate recover demo -n prod --member demo-x7k2q

  # Recover the cluster in ./demo
  quorate recover --dir ./demo";

pub(crate) const INSPECT: &str = "\
Examples:
  # Inspect a cluster without TLS
  quorate inspect http://10.9.17.201:2379

  # Inspect a cluster with TLS, including the CA key that a migration needs
  quorate inspect https://10.9.17.201:2379 --cacert ca.crt --ca-key ca.key";

pub(crate) const JOIN: &str = "\
Examples:
  # Finish the migration after all clients have moved
  quorate join finish demo -n prod --wait

  # Go back to the source cluster
  quorate join abandon demo -n prod --wait";

pub(crate) const JOIN_FINISH: &str = "\
Examples:
  # Finish the migration and wait until the source members are removed
  quorate join finish --wait

  # Finish a migration to Kubernetes
  quorate join finish demo -n prod --wait";

pub(crate) const JOIN_ABANDON: &str = "\
Examples:
  # Abandon the migration and wait until the new members are removed
  quorate join abandon --wait

  # Abandon a migration to Kubernetes
  quorate join abandon demo -n prod --wait";

pub(crate) const EXPORT: &str = "\
Examples:
  # Export the cluster in ./demo to the new directory ./out
  quorate export --dir ./demo --to ./out

  # Export a cluster on Kubernetes as one Deployment for each member
  quorate export demo -n prod --to ./out";

pub(crate) const HOST: &str = "\
Examples:
  # List the hosts
  quorate host list

  # Add a spare host
  quorate host add host4=10.9.17.204";

pub(crate) const HOST_LIST: &str = "\
Examples:
  # List the hosts of the cluster in ./demo
  quorate host list --dir ./demo";

pub(crate) const HOST_ADD: &str = "\
Examples:
  # Add a spare host
  quorate host add host4=10.9.17.204

  # Add a host in another rack, logging in as admin
  quorate host add host5=10.9.18.205 --zone rack2 --ssh admin@10.9.18.205

  # Update the cluster after the address of host2 has changed
  quorate host add host2=10.9.17.212";

pub(crate) const HOST_DRAIN: &str = "\
Examples:
  # Stop the member on host2 before a reboot
  quorate host drain host2";

pub(crate) const HOST_UNDRAIN: &str = "\
Examples:
  # Start the member on host2 again and wait until it is ready
  quorate host undrain host2 --wait";

pub(crate) const HOST_UNINSTALL: &str = "\
Examples:
  # Uninstall from a host that has been removed from the cluster
  quorate host uninstall host2=10.9.17.202

  # Delete the cluster with all its data, and uninstall from all hosts
  quorate host uninstall -f cluster.yaml --wipe";

pub(crate) const HOST_REMOVE: &str = "\
Examples:
  # Remove host2 and wait until its member is replaced
  quorate host remove host2 --wait";

pub(crate) const HOST_FORGET: &str = "\
Examples:
  # Remove the failed host3 and wait until its member is replaced
  quorate host forget host3 --wait";

pub(crate) const HOST_REKEY: &str = "\
Examples:
  # Replace the agent CA, for example after forgetting a compromised host
  quorate host rekey";

pub(crate) const HOST_RUN: &str = "\
Examples:
  # Run the agent and serve its metrics
  quorate host run --http 0.0.0.0:9180

  # Run the agent in a container
  quorate host run --stop-member";

pub(crate) const VALIDATE: &str = "\
Examples:
  # Validate a manifest
  quorate validate -f cluster.yaml

  # Validate a manifest from standard input
  quorate validate -f - < cluster.yaml";

pub(crate) const CRDS: &str = "\
Examples:
  # Install or update the CRDs
  quorate crds | kubectl apply --server-side -f -

  # Print only the EtcdCluster CRD
  quorate crds etcdclusters";

pub(crate) const OPERATOR: &str = "\
Examples:
  # Manage the clusters in all namespaces
  quorate operator --image quorate:0.1.0

  # Manage the clusters in two namespaces
  quorate operator --image quorate:0.1.0 --namespace prod --namespace test";

pub(crate) const COMPLETIONS: &str = "\
Examples:
  # Install completions for bash
  quorate completions bash > ~/.local/share/bash-completion/completions/quorate

  # Install completions for fish
  quorate completions fish > ~/.config/fish/completions/quorate.fish";

pub(crate) const MAN: &str = "\
Examples:
  # Read the main page
  quorate man | man -l -

  # Read the page of `quorate member list`
  quorate man member-list | man -l -";

pub(crate) const VERSION: &str = "\
Examples:
  # Print the version
  quorate version

  # Print the version as JSON
  quorate version -o json";

/// Rewrites the examples of `command` and its subcommands for `kubectl quorate`.
///
/// If a command has Kubernetes examples, its other examples are dropped, since they are for local mode or
/// hosts.
pub(crate) fn for_plugin(command: Command) -> Command {
    let command = command.mut_subcommands(for_plugin);
    let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    let Some(body) = help.strip_prefix(HEADING) else {
        return command;
    };

    let mut examples: Vec<_> = body.split("\n\n").collect();
    if selects_kubernetes(body) {
        examples.retain(|example| selects_kubernetes(example));
    }

    let body = examples.join("\n\n").replace("\n  quorate ", "\n  kubectl quorate ");
    command.after_help(format!("{HEADING}{body}"))
}

fn selects_kubernetes(text: &str) -> bool {
    text.split_whitespace().any(|word| word == "-n" || word == "-A")
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;

    /// Returns all commands below `parent`, each with its full name. Hidden commands are included.
    fn descendants(parent: &Command, path: &str) -> Vec<(String, Command)> {
        let mut all = Vec::new();
        for command in parent.get_subcommands() {
            let path = format!("{path} {}", command.get_name());
            all.extend(descendants(command, &path));
            all.push((path, command.clone()));
        }
        all
    }

    /// Returns the command line of each example, after checking the layout of the section.
    fn examples(command: &Command) -> Vec<String> {
        let Some(help) = command.get_after_help().map(ToString::to_string) else {
            return Vec::new();
        };
        let line = |example: &str| {
            let (comment, line) = example.split_once('\n').unwrap();
            assert!(comment.starts_with("  # ") && !line.contains('\n'), "{example}");
            line.strip_prefix("  ").unwrap().to_owned()
        };
        help.strip_prefix(HEADING).unwrap().split("\n\n").map(line).collect()
    }

    /// Parses a command line up to the first pipe or redirection.
    fn assert_parses(line: &str) {
        let args = line.split(' ').take_while(|arg| !["|", "<", ">"].contains(arg));
        if let Err(error) = Cli::parse_words(args.map(OsString::from)) {
            panic!("{line}: {error}");
        }
    }

    #[test]
    fn every_visible_command_has_examples_that_parse() {
        let commands = descendants(&Cli::command(), "quorate");
        assert!(commands.len() > 25, "{}", commands.len());
        for (path, command) in commands {
            let lines = examples(&command);
            assert!(command.is_hide_set() || !lines.is_empty(), "{path} has no examples");
            for line in lines {
                assert!(format!("{line} ").starts_with(&format!("{path} ")), "{path}: {line}");
                assert_parses(&line);
            }
            let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            assert!(help.lines().all(|line| line.len() <= 80), "{path}: an example is too wide");
        }
    }

    #[test]
    fn every_example_of_the_kubectl_plugin_parses() {
        for (path, command) in descendants(&for_plugin(Cli::command()), "kubectl quorate") {
            let lines = examples(&command);
            assert!(command.is_hide_set() || !lines.is_empty(), "{path} has no examples");
            for line in lines {
                assert!(line.starts_with(&path), "{path}: {line}");
                assert_parses(&line.replacen("kubectl quorate", "kubectl-quorate", 1));
            }
        }
    }

    #[test]
    fn every_summary_is_one_short_line() {
        for (path, command) in descendants(&Cli::command(), "quorate") {
            let summary = command.get_about().map(ToString::to_string).unwrap_or_default();
            assert!((1..=70).contains(&summary.len()), "{path}: {summary}");
            assert!(!summary.contains('\n') && !summary.contains(". "), "{path}: {summary}");
        }
    }

    #[test]
    fn every_argument_has_a_description() {
        for (path, command) in descendants(&Cli::command(), "quorate") {
            for arg in command.get_arguments() {
                assert!(arg.get_help().is_some(), "{path}: {}", arg.get_id());
            }
        }
    }
}
