//! Shows what a manifest changes in an existing cluster, and asks before a risky change.

use std::{
    io::{IsTerminal, stdin},
    path::Path,
};

use quorate_standalone::hosts::changes::Change;

use super::backup::restore::confirm;
use crate::cli::{manifest, ui::exit::CommandError};

/// Prints the changes from `file`. Asks for confirmation if one of them is risky, unless `yes` is set.
pub(super) fn confirm_changes(
    cluster: &str,
    changes: &[Change],
    file: &Path,
    yes: bool,
) -> Result<(), CommandError> {
    manifest::show_changes(cluster, changes)?;

    let risks = distinct(changes.iter().filter_map(|change| change.risk));
    // Scripts keep working without --yes.
    let skip_prompt = risks.is_empty() || yes || !stdin().is_terminal();
    confirm(&format!("{} {}", file.display(), risks.join(" and ")), skip_prompt)
}

/// Returns each risk once, in the order of its first occurrence.
fn distinct<'a>(risks: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    let mut distinct = Vec::new();
    for risk in risks {
        if !distinct.contains(&risk) {
            distinct.push(risk);
        }
    }

    distinct
}

#[cfg(test)]
#[test]
fn a_risk_of_several_hosts_is_named_once() {
    let returns = "brings back a removed host";
    let listens = "listens on all addresses";
    assert_eq!(distinct([returns, listens, returns]), [returns, listens]);
}
