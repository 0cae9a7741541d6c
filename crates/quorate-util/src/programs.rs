//! Builds commands for etcd and its tools, in a Pod or on a host.

use std::{path::Path, process::Stdio};

use tokio::process::Command;

/// Returns a command that runs `program` in its own process group, without stdin or `ETCD_*` variables.
pub fn command(program: &Path, flags: &[String]) -> Command {
    let mut command = Command::new(program);
    // With a separate process group, Ctrl-C reaches only the parent, which then stops etcd gracefully.
    command.args(flags).stdin(Stdio::null()).process_group(0);
    // etcd exits with an error if a variable and a flag set the same option, and Kubernetes injects ETCD_*
    // variables for a Service named etcd.
    for (variable, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("ETCD_")) {
        command.env_remove(variable);
    }
    command
}

/// Quotes `text` as a single POSIX shell word, if quoting is needed.
pub fn quoted(text: impl ToString) -> String {
    let text = text.to_string();
    let plain = !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:=,@".contains(c));
    if plain { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}
