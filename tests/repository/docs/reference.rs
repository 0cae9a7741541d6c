//! The reference pages match the source. `make docs` regenerates them, by running the tests named `the_page…` with
//! `QUORATE_WRITE_DOCS` set.

use std::{fmt::Write, path::Path, process::Command};

use clap::{Arg, ArgAction};
use quorate_api::crds;
use quorate_plan::{RULES, advisories::ADVISORIES};
use quorate_test::pages::ROOT;
use serde_json::{Value, json};

use super::{
    monitoring::file,
    series::{self, Families},
};

/// Compares a page with its generated text, or writes the page.
fn check(path: &str, text: &str) {
    if std::env::var_os("QUORATE_WRITE_DOCS").is_some() {
        let full_path = Path::new(ROOT).join(path);
        std::fs::create_dir_all(full_path.parent().unwrap()).unwrap();
        std::fs::write(full_path, text).unwrap();
    }
    assert!(file(path) == text, "{path} is out of date: run make docs");
}

/// Like [`check`], for the generated part between two comments of a page.
fn check_part(path: &str, name: &str, text: &str) {
    let page = file(path);
    let (begin, end) = (format!("<!-- {name}: written by `make docs`"), format!("<!-- end of {name} -->"));
    let start = page
        .find(&begin)
        .and_then(|at| Some(at + page[at..].find("-->\n")? + 4))
        .unwrap();
    let (before, rest) = page.split_at(start);
    let after = &rest[rest.find(&end).unwrap()..];
    check(path, &format!("{before}\n{text}\n{after}"));
}

/// Escapes text for a table cell.
fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace('<', "&lt;").replace('\n', " ")
}

#[test]
fn the_resource_pages_match_the_types() {
    let intro = [
        "An EtcdBackup requests one backup on Kubernetes. See [Back up a cluster](../guides/backup.md).",
        "An EtcdCluster describes an etcd cluster, on every platform. Outside Kubernetes, fields that apply only to Kubernetes \
         are validated and reported as not applied. For the status, see also [Conditions and Events](conditions.md).",
        "An EtcdMember represents one member on Kubernetes. The operator manages these objects. You can annotate one to \
         [restart or replace the member](../guides/members.md#using-only-kubectl).",
        "An EtcdUser describes an etcd user and its permissions, on every platform. See \
         [Manage users and authentication](../guides/users.md).",
    ];
    assert_eq!(intro.len(), crds::PLURALS.len());
    let mut resources = Vec::from_iter(crds::all_crds().unwrap().into_iter().zip(intro));
    // The page of EtcdCluster describes the objects that several resources have.
    resources.sort_by_key(|(crd, _)| crd.spec.names.kind != "EtcdCluster");
    let mut printed = Vec::new();
    for (crd, intro) in resources {
        let names = &crd.spec.names;
        let version = &crd.spec.versions[0];
        let schema =
            serde_json::to_value(version.schema.as_ref().unwrap().open_api_v3_schema.as_ref()).unwrap();
        let kind = &names.kind;
        let mut page = format!(
            "# {kind}\n\n<!-- Written by `make docs` from crates/quorate-api and crates/quorate-plan/src/status. Edit those files. -->\n\n{intro}\n\n"
        );
        let (group, plural) = (&crd.spec.group, &names.plural);
        let short = names.short_names.clone().unwrap_or_default();
        let also: String = short.iter().map(|item| format!(" or `{item}`")).collect();
        writeln!(
            page,
            "`apiVersion: {group}/{}`, `kind: {kind}`; `kubectl get {plural}.{group}`{also}.",
            version.name
        )
        .unwrap();
        let file_name = format!("{}.md", kind.to_lowercase());
        for part in ["spec", "status"] {
            section(&mut page, &file_name, &mut printed, part, &schema["properties"][part]);
        }
        check(&format!("docs/reference/{file_name}"), &page);
    }
}

/// Appends the fields of an object, the required ones first, followed by the sections of its nested objects. An object with the same fields
/// as one in `printed` gets the link to that one instead.
fn section(
    page: &mut String,
    file_name: &str,
    printed: &mut Vec<(String, Value)>,
    path: &str,
    schema: &Value,
) {
    let Some(fields) = schema["properties"].as_object() else {
        return;
    };
    write!(page, "\n## {path}\n\n").unwrap();
    let shape = json!([fields, schema["required"]]);
    if let Some((link, _)) = printed.iter().find(|(_, other)| *other == shape) {
        writeln!(page, "Has the same fields as {link}.").unwrap();
        return;
    }
    printed.push((format!("[`{path}`]({file_name}#{})", anchor(path)), shape));
    page.push_str("| Field | Type | Description |\n| --- | --- | --- |\n");
    let required: Vec<_> = schema["required"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .collect();
    let mut fields = Vec::from_iter(fields);
    fields.sort_by_key(|(name, _)| !required.contains(&name.as_str()));
    for &(name, field) in &fields {
        let mut meaning = cell(field["description"].as_str().unwrap_or_default());
        // Users do not write the status, so its defaults tell them nothing.
        if path.starts_with("spec") && !field["default"].is_null() {
            write!(meaning, " Default: `{}`.", field["default"]).unwrap();
        }
        let must = if required.contains(&name.as_str()) {
            ", required"
        } else {
            ""
        };
        let label = if field["properties"].is_object() || field["items"]["properties"].is_object() {
            format!("[`{name}`](#{})", anchor(&format!("{path}.{name}")))
        } else {
            format!("`{name}`")
        };
        writeln!(page, "| {label} | {}{must} | {} |", kind(field), meaning.trim()).unwrap();
    }
    for (name, field) in fields {
        section(page, file_name, printed, &format!("{path}.{name}"), field);
        section(page, file_name, printed, &format!("{path}.{name}[]"), &field["items"]);
    }
}

fn anchor(path: &str) -> String {
    path.to_lowercase().replace(['.', '[', ']'], "")
}

fn kind(field: &Value) -> String {
    if field["x-kubernetes-int-or-string"] == true {
        return "quantity".to_owned();
    }
    match field["type"].as_str() {
        Some("array") => format!("list of {}", kind(&field["items"])),
        Some("object") if field.get("additionalProperties").is_some() => "map of strings".to_owned(),
        Some(other) => other.to_owned(),
        None => "any".to_owned(),
    }
}

#[test]
fn the_command_page_matches_the_command_lines() {
    let mut page =
        "# Commands\n\n<!-- Written by `make docs` from src/cli and crates/quorate-registrator/src/cli. Edit those files. -->\n\n\
                    `quorate help COMMAND` prints the same descriptions, with examples.\n\n\
         A command acts on the cluster in the cluster directory, unless you pass `-n`, `--context` or `--kubeconfig`, which \
         select a cluster on Kubernetes. The `kubectl quorate` plugin uses Kubernetes by default.\n"
            .to_owned();
    let mut root = quorate::command();
    root.build();
    let log: String = root
        .get_arguments()
        .filter(|argument| argument.get_id() == "log_format")
        .map(row)
        .collect();
    write!(page, "\n## Global options\n\n{HEADER}{log}").unwrap();
    let shared = shared_rows(&root);
    let table = shared.concat();
    write!(page, "\n## Shared arguments\n\nEach command lists those that it accepts.\n\n{HEADER}{table}")
        .unwrap();
    let after = root.get_after_long_help().or(root.get_after_help()).unwrap().to_string();
    let (_, codes) = after.split_once("Exit codes:\n").unwrap();
    write!(page, "\n## Exit codes\n\n```text\n{}\n```\n", codes.split("\n\n").next().unwrap()).unwrap();
    for command in root.get_subcommands() {
        commands(&mut page, &shared, "quorate", command);
    }
    let output = Command::new(env!("CARGO_BIN_EXE_quorate-registrator"))
        .arg("-h")
        .output()
        .unwrap();
    let help = String::from_utf8(output.stdout).unwrap();
    write!(page, "\n## quorate-registrator\n\n```text\n{}\n```\n", help.trim()).unwrap();
    check("docs/reference/commands.md", &page);
}

const HEADER: &str = "| Argument | Description |\n| --- | --- |\n";

/// The arguments that many commands have, which the page describes once.
const SHARED: [&str; 13] = [
    "CLUSTER",
    "--dir",
    "--namespace",
    "--context",
    "--kubeconfig",
    "--wait",
    "--timeout",
    "--yes",
    "--output",
    "--secret",
    "--claim",
    "--identity",
    "--identity-secret",
];

/// Returns the most frequent table row of each shared argument. A command with another description keeps its own row.
fn shared_rows(root: &clap::Command) -> Vec<String> {
    let (mut pending, mut rows) = (vec![root], Vec::new());
    while let Some(command) = pending.pop() {
        pending.extend(command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()));
        rows.extend(command.get_arguments().map(|arg| (label(arg), row(arg))));
    }
    let most_frequent = |name: &str| {
        let named = rows.iter().filter(|entry| entry.0 == name);
        named
            .max_by_key(|entry| rows.iter().filter(|other| other == entry).count())
            .unwrap()
            .1
            .clone()
    };
    SHARED.into_iter().map(most_frequent).collect()
}

/// Returns an option's long name, or the placeholder of a positional argument.
fn label(arg: &Arg) -> String {
    match (arg.get_long(), arg.get_value_names()) {
        (Some(long), _) => format!("--{long}"),
        (None, Some(names)) => names.join(" "),
        (None, None) => arg.get_id().as_str().to_uppercase(),
    }
}

fn commands(page: &mut String, shared: &[String], before: &str, command: &clap::Command) {
    if command.is_hide_set() || command.get_name() == "help" {
        return;
    }
    let name = format!("{before} {}", command.get_name());
    let inner: Vec<_> = command
        .get_subcommands()
        .filter(|subcommand| !subcommand.is_hide_set())
        .collect();
    if inner.is_empty() || !command.is_subcommand_required_set() {
        section_of(page, shared, &name, command);
    }
    for item in inner {
        commands(page, shared, &name, item);
    }
}

/// Appends a command's description and options.
fn section_of(page: &mut String, shared: &[String], name: &str, command: &clap::Command) {
    let about = command
        .get_long_about()
        .or(command.get_about())
        .map(ToString::to_string)
        .unwrap_or_default();
    write!(page, "\n## {name}\n\n{}.\n\n", about.trim_end_matches('.')).unwrap();
    let usage = command.clone().render_usage().to_string();
    write!(page, "```text\n{}\n```\n", usage.trim_start_matches("Usage: ").trim()).unwrap();
    let shown = |one: &&Arg| {
        !one.is_hide_set() && !["help", "version", "log_format"].contains(&one.get_id().as_str())
    };
    let (common, own): (Vec<&Arg>, Vec<&Arg>) = command
        .get_arguments()
        .filter(shown)
        .partition(|arg| shared.contains(&row(arg)));
    if !common.is_empty() {
        let labels: Vec<_> = common.into_iter().map(label).collect();
        write!(page, "\n[Shared arguments](#shared-arguments): `{}`.\n", labels.join("`, `")).unwrap();
    }
    let rows: String = own.into_iter().map(row).collect();
    if !rows.is_empty() {
        write!(page, "\n{HEADER}{rows}").unwrap();
    }
}

fn row(arg: &Arg) -> String {
    let mut name = String::new();
    if let Some(short) = arg.get_short() {
        write!(name, "-{short}").unwrap();
    }
    if let Some(long) = arg.get_long() {
        write!(name, "{}--{long}", if name.is_empty() { "" } else { ", " }).unwrap();
    }
    let takes = matches!(arg.get_action(), ArgAction::Set | ArgAction::Append);
    let value = arg.get_value_names().unwrap_or_default().join(" ");
    if takes && name.is_empty() {
        name = if value.is_empty() {
            arg.get_id().as_str().to_uppercase()
        } else {
            value
        };
    } else if takes {
        write!(name, " {value}").unwrap();
    }
    let help = arg
        .get_long_help()
        .or(arg.get_help())
        .map(ToString::to_string)
        .unwrap_or_default();
    // clap removes the final period.
    let mut meaning = format!("{}.", cell(help.trim_end_matches('.')));
    let values: Vec<_> = arg
        .get_possible_values()
        .iter()
        .map(|item| format!("`{}`", item.get_name()))
        .collect();
    if takes && !values.is_empty() && values.len() < 10 {
        write!(meaning, " One of {}.", values.join(", ")).unwrap();
    }
    let defaults: Vec<_> = arg.get_default_values().iter().map(|item| item.to_string_lossy()).collect();
    if takes && !defaults.is_empty() {
        write!(meaning, " Default: `{}`.", defaults.join(" ")).unwrap();
    }
    for alias in arg.get_visible_aliases().unwrap_or_default() {
        write!(meaning, " Also accepted as `--{alias}`.").unwrap();
    }
    if let Some(variable) = arg.get_env() {
        write!(meaning, " Environment variable: `{}`.", variable.to_string_lossy()).unwrap();
    }
    format!("| `{}` | {meaning} |\n", name.replace('|', "\\|"))
}

#[test]
fn the_architecture_page_lists_the_rules() {
    let mut table = "| Phase | Rules, in order |\n| --- | --- |\n".to_owned();
    let rules: Vec<_> = RULES.iter().collect();
    for phase in rules.chunk_by(|one, next| one.phase == next.phase) {
        let names: Vec<_> = phase.iter().map(|rule| rule.name).collect();
        writeln!(table, "| {} | `{}` |", phase[0].phase.name(), names.join("`, `")).unwrap();
    }
    check_part("docs/development/architecture.md", "rules", &table);
}

#[test]
fn the_security_page_lists_the_advisories() {
    let mut table = "| Advisory | Effect | Fixed in |\n| --- | --- | --- |\n".to_owned();
    for advisory in ADVISORIES {
        let fixed = Vec::from_iter(advisory.fixed.iter().map(ToString::to_string)).join(", ");
        writeln!(table, "| {} | {} | {fixed} |", advisory.ids, advisory.effect).unwrap();
    }
    check_part("docs/concepts/security.md", "advisories", &table);
}

#[test]
fn the_metrics_page_matches_the_registries() {
    let mut page = "# Metrics\n\n<!-- Written by `make docs` from crates/quorate-telemetry and crates/quorate-registrator/src/metrics.rs. Edit those files. -->\n\n\
                    This page lists Quorate's own metrics. Each member also serves etcd's metrics. See \
                    [Set up monitoring](../guides/monitoring.md).\n"
        .to_owned();
    let mut local = series::local_mode_metrics();
    let (shared, operator): (Families, Families) = series::operator_metrics()
        .into_iter()
        .partition(|(name, family)| local.get(name) == Some(family));
    local.retain(|name, _| !shared.contains_key(name));
    let location = "Served on port 9180 of the operator's Pods, and with `--http ADDRESS` by `quorate up` and the leading \
                    agent. Outside Kubernetes, `etcd_namespace` is empty.";
    table(&mut page, "All platforms", location, &shared);
    table(&mut page, "quorate operator", "Served only by the operator.", &operator);
    table(&mut page, "quorate up", "Served only by `quorate up` and the leading agent.", &local);
    table(
        &mut page,
        "Agents on hosts",
        "Served by every agent with `--http ADDRESS`.",
        &series::agent_metrics(),
    );
    table(&mut page, "quorate-registrator", "Served with `-listen ADDRESS`.", &series::registrator_metrics());
    check("docs/reference/metrics.md", &page);
}

fn table(page: &mut String, title: &str, location: &str, families: &Families) {
    write!(
        page,
        "\n## {title}\n\n{location}\n\n| Metric | Type | Labels | Description |\n| --- | --- | --- | --- |\n"
    )
    .unwrap();
    for (name, family) in families {
        let labels: Vec<_> = family.labels.iter().map(|label| format!("`{label}`")).collect();
        writeln!(page, "| `{name}` | {} | {} | {} |", family.kind, labels.join(", "), cell(&family.help))
            .unwrap();
    }
}

#[test]
fn every_metric_of_the_source_is_on_its_page() {
    let page = file("docs/reference/metrics.md");
    let mut count = 0;
    let sources = [
        ("quorate", "crates/quorate-telemetry/src/metrics.rs"),
        ("quorate", "crates/quorate-telemetry/src/operator.rs"),
        ("quorate", "crates/quorate-telemetry/src/clusters.rs"),
        ("registrator", "crates/quorate-registrator/src/metrics.rs"),
    ];
    for (prefix, source) in sources {
        let text = file(source);
        let compact: String = text.split_whitespace().collect::<Vec<_>>().join(" ");
        for call in [
            "registry.register(\"",
            ".add(\"",
            ".add_durations(\"",
            ".add_metric(\"",
            ".add_metric( \"",
            "page.gauge(\"",
            "page.cluster(\"",
            "page.certificate(\"",
            "page.member(\"",
        ] {
            for rest in compact.split(call).skip(1) {
                let name = rest.split('"').next().unwrap();
                count += 1;
                assert!(
                    page.contains(&format!("| `{prefix}_{name}")),
                    "{prefix}_{name} of {source} is not on the page"
                );
            }
        }
    }
    assert!(count > 35, "only {count} metrics were found in the source");
}
