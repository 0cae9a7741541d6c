//! Every command that changes a cluster or a backup store has a row in the table of exit codes.

use clap::Command;
use quorate_test::scenario::exit_codes::ROWS;

/// The commands that change neither, or that run until they are stopped.
const EXEMPT: &str = "backup credentials, backup list, backup verify, completions, crds, diff, explain, export, \
                      host list, host run, inspect, man, member list, operator, report, status, usage, validate, version";

/// Returns the full names of the visible commands below `parent` that can run.
fn names(parent: &Command) -> Vec<String> {
    let mut all = Vec::new();
    for command in parent.get_subcommands().filter(|command| !command.is_hide_set()) {
        let name = command.get_name();
        all.extend((!command.is_subcommand_required_set()).then(|| name.to_owned()));
        all.extend(names(command).iter().map(|inner| format!("{name} {inner}")));
    }
    all
}

#[test]
fn every_changing_command_has_a_row() {
    let all = names(&quorate::command());
    let command_of = |line: &str| {
        all.iter()
            .filter(|name| format!("{line} ").starts_with(&format!("{name} ")))
            .max_by_key(|name| name.len())
    };
    let tested = Vec::from_iter(ROWS.iter().filter_map(|&(_, line, ..)| command_of(line)));
    let mut others = Vec::from_iter(all.iter().filter(|name| !tested.contains(name)).map(String::as_str));
    others.sort_unstable();
    assert_eq!(others.join(", "), EXEMPT, "add a row to crates/quorate-test/src/scenario/exit_codes.rs");
}
