//! Tests of the chart `etcd-cluster`.

mod dependency;
mod objects;
mod refusals;

use std::fs;

use quorate_test::tree::{Objects, objects, output_text, run, tool};
use serde_json::Value;

const CHART: &str = "charts/etcd-cluster";

/// Runs helm with a values file, in the namespace `prod`.
fn helm(arguments: &[&str], values: &Value) -> Result<String, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, values.to_string()).unwrap();
    let rest = ["--namespace", "prod", "--values", file.path().to_str().unwrap()];
    output_text(&run(&tool("helm"), &[arguments, &rest].concat()))
}

/// Renders the release `demo`, without its hooks.
fn render(values: &Value) -> Result<Objects, String> {
    helm(&["template", "demo", CHART, "--no-hooks"], values).map(|text| objects(&text))
}

/// Returns the objects as `KIND/NAME`.
fn names(objects: &Objects) -> Vec<String> {
    objects.keys().map(|(kind, _, name)| format!("{kind}/{name}")).collect()
}
