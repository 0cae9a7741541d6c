//! How etcd and the programs that come with it are run, in a Pod and on one machine.

use std::{path::Path, process::Stdio};

use tokio::process::Command;

/// One of these programs with these flags, to be run.
pub fn command(program: &Path, flags: &[String]) -> Command {
    let mut command = Command::new(program);
    // A group of its own: Ctrl-C at the terminal is for who started etcd, and then stops it in order.
    command.args(flags).stdin(Stdio::null()).process_group(0);
    // etcd ends with an error when a variable and a flag name the same thing, and a Service named etcd makes variables.
    for (variable, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("ETCD_")) {
        command.env_remove(variable);
    }
    command
}

/// A text as one word of a shell.
pub fn quoted(text: impl ToString) -> String {
    let text = text.to_string();
    let plain = !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:=,@".contains(c));
    if plain { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}
