//! Finds the command that was meant by a command line that is refused.
//!
//! A corrected command is only suggested, never run: the same name may exist locally and in the current Kubernetes context.

use std::{ffi::OsString, path::Path};

use quorate_standalone::{hosts::host_dir::HostDir, supervisor::cluster_dir::ClusterDir};
use quorate_util::subprocess::quoted;

use crate::cli::cluster_dir::is_unused;

/// Returns advice for a command that etcdctl or another tool has, and Quorate does not.
pub(crate) fn unknown_command(words: &[OsString]) -> Option<String> {
    let command = words.get(1)?.to_str()?;
    if matches!(command, "upgrade" | "downgrade") {
        return Some(format!("there is no `{command}`: set spec.version in the manifest, and apply it"));
    }
    if command == "scale" {
        return size_as_flag(words);
    }

    let verb = words.get(2)?.to_str()?;
    let advice = match (command, verb) {
        ("backup", verb) => return backup_verb(verb),
        ("member", "add" | "promote") => {
            "Quorate adds and promotes members itself\n\n  \
             to add members:       quorate scale 5\n  \
             to replace a member:  quorate replace MEMBER"
        }
        ("member", "remove" | "rm" | "delete") => {
            "Quorate removes members itself\n\n  \
             to have fewer members:  quorate scale 3\n  \
             to replace a member:    quorate replace MEMBER"
        }
        ("member", "ls") => "use `quorate member list`",
        ("snapshot", "save") => "use `quorate backup --store DIR`",
        ("snapshot", "restore") => "use `quorate restore --store FILE`",
        ("endpoint", "health" | "status") => "use `quorate status`",
        _ => return None,
    };
    Some(format!("there is no `{command} {verb}`: {advice}"))
}

/// Returns the command line of `scale` without kubectl's flag for the size.
fn size_as_flag(words: &[OsString]) -> Option<String> {
    let mut arguments = words.iter().filter_map(|word| word.to_str());
    let flag = arguments.find(|word| word.split('=').next() == Some("--replicas"))?;
    let size = Vec::from_iter(flag.strip_prefix("--replicas="));
    Some(format!("the size needs no flag\n\n  {}", replace(words, flag, &size)))
}

/// Returns advice for a word after `backup` that is no subcommand, but looks like one.
pub(crate) fn backup_verb(verb: &str) -> Option<String> {
    let advice = match verb {
        "create" | "take" | "new" | "now" | "run" | "save" => "`quorate backup` alone takes a backup",
        "ls" | "get" | "show" => "use `quorate backup list`",
        "restore" => "use `quorate restore`",
        "delete" | "rm" | "prune" => {
            "retention deletes backups; set spec.backup.keep, or use `quorate backup --keep 14d`"
        }
        _ => return None,
    };
    Some(format!("there is no `backup {verb}`: {advice}"))
}

/// Returns an error message if `name`, which was parsed as the name of an EtcdCluster, cannot be one.
pub(crate) fn misplaced_name(words: &[OsString], name: &str, on_kubernetes: bool) -> Option<String> {
    let command = words.get(1).and_then(|word| word.to_str()).unwrap_or_default();
    let takes_store = matches!(command, "backup" | "restore");
    let is_location = name.starts_with(['.', '/']) || name.contains("://");
    if on_kubernetes {
        return (takes_store && is_location).then(|| missing_store_flag(words, name));
    }

    if command == "backup"
        && words.get(2).is_some_and(|word| word == name)
        && let Some(advice) = backup_verb(name)
    {
        return Some(advice);
    }

    let is_cluster_dir = is_cluster_dir(Path::new(name));
    let is_path = is_location || name.contains('/') || Path::new(name).exists();
    if takes_store && is_path && !is_cluster_dir {
        return Some(missing_store_flag(words, name));
    }

    let with_dir = replace(words, name, &["--dir", name]);
    if is_location || name.contains('/') {
        return Some(format!("a cluster directory needs --dir\n\n  {with_dir}"));
    }

    let local = if is_cluster_dir {
        with_dir
    } else {
        replace(words, name, &[])
    };
    Some(format!(
        "a cluster name needs a Kubernetes namespace\n\n  \
         on Kubernetes:         {} -n NAMESPACE\n  \
         local mode and hosts:  {local}",
        replace(words, name, &[name])
    ))
}

fn missing_store_flag(words: &[OsString], name: &str) -> String {
    format!("a backup store or a snapshot needs --store\n\n  {}", replace(words, name, &["--store", name]))
}

fn is_cluster_dir(path: &Path) -> bool {
    path.is_dir() && (HostDir::at(path).is_some() || !is_unused(&ClusterDir::new(path)))
}

/// Returns the command line with `replacement` in the place of the argument `name`. Every other argument stays, because
/// the command may be destructive without one, such as `--dry-run`.
fn replace(words: &[OsString], name: &str, replacement: &[&str]) -> String {
    let mut arguments = Vec::from_iter(words.iter().skip(1).map(|word| word.to_string_lossy().into_owned()));
    if let Some(index) = position(&arguments, name) {
        arguments.splice(index..=index, replacement.iter().map(|word| (*word).to_owned()));
    }

    let arguments = Vec::from_iter(arguments.iter().map(|argument| shown(argument)));
    format!("quorate {}", arguments.join(" "))
}

/// Finds the positional argument `name`. The same text may also be the value of a flag, as in `--dir demo demo`.
fn position(arguments: &[String], name: &str) -> Option<usize> {
    let follows_flag = |index: usize| {
        let previous = index.checked_sub(1).and_then(|previous| arguments.get(previous));
        previous.is_some_and(|argument| argument.starts_with('-'))
    };

    let matches = arguments.iter().enumerate().filter(|(_, argument)| *argument == name);
    matches.map(|(index, _)| index).min_by_key(|index| follows_flag(*index))
}

/// Quotes an argument for a shell. A URL that may hold a password is not repeated.
fn shown(argument: &str) -> String {
    match argument.split_once("://") {
        Some((scheme, rest)) if rest.contains(['@', '?']) => format!("{scheme}://..."),
        _ => quoted(argument),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;

    fn parse(line: &str) -> Result<Cli, clap::Error> {
        Cli::parse_words(line.split(' ').map(OsString::from))
    }

    #[test]
    fn a_mistake_gets_the_command_that_was_meant() {
        for (line, advice) in [
            ("quorate status prod", "quorate status prod -n NAMESPACE\n"),
            ("quorate scale prod 5 --wait", "local mode and hosts:  quorate scale 5 --wait\n"),
            ("quorate status --dir prod prod", "local mode and hosts:  quorate status --dir prod\n"),
            ("quorate status ./prod", "  quorate status --dir ./prod\n"),
            ("quorate backup create", "`quorate backup` alone takes a backup"),
            ("quorate backup create prod -n a", "`quorate backup` alone takes a backup"),
            ("quorate backup ls", "use `quorate backup list`"),
            ("quorate backup list ./bk", "  quorate backup list --store ./bk\n"),
            ("quorate restore ./bk --dry-run", "  quorate restore --store ./bk --dry-run\n"),
            ("quorate restore s3://bucket -n a", "  quorate restore --store s3://bucket -n a\n"),
            ("quorate restore s3://me:secret@bucket", "  quorate restore --store s3://...\n"),
            ("quorate member add a --peer-urls=http://a:2380", "quorate scale 5"),
            ("quorate -n a member remove 8e9e05c52164694d", "quorate replace MEMBER"),
            ("quorate scale --replicas=5", "  quorate scale 5\n"),
            ("quorate scale prod --replicas 5 -n a", "  quorate scale prod 5 -n a\n"),
            ("quorate upgrade 3.7", "set spec.version"),
            ("quorate snapshot save a.db", "quorate backup --store DIR"),
        ] {
            let error = parse(line).unwrap_err();
            assert!(error.to_string().contains(advice), "{line}: {error}");
            assert_eq!(error.exit_code(), 2, "{line}");
        }
    }

    #[test]
    fn a_cluster_on_kubernetes_may_have_the_name_of_a_verb() {
        assert!(parse("quorate backup new -n a").is_ok());
        assert_eq!(parse("quorate backup new --help").unwrap_err().exit_code(), 0);
    }
}
