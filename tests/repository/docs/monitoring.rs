//! Alerts and the dashboard use metrics and labels that exist, and every alert has a runbook and tests.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use quorate_test::{
    etcd::binaries,
    pages::{Page, ROOT},
};
use quorate_util::yaml;
use serde_json::Value;

use super::{
    dashboard,
    expressions::{Selected, grouped, selected},
    series::{self, Families},
};

/// Labels that Prometheus or its configuration adds.
const TARGET_LABELS: [&str; 5] = ["instance", "job", "etcd_namespace", "etcd_cluster", "etcd_member"];

/// An alert of the rule file.
pub struct Alert {
    pub name: String,
    pub expression: String,
    pub severity: String,
    pub annotations: BTreeMap<String, String>,
}

/// All alerts of the rule file.
pub fn alerts() -> Vec<Alert> {
    let rules: Value = yaml::from_str(&file("charts/quorate/files/rules.yaml")).unwrap();
    let groups = rules["groups"].as_array().unwrap().iter();
    let rules = groups.flat_map(|group| group["rules"].as_array().unwrap());
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    rules
        .map(|rule| Alert {
            name: text(&rule["alert"]),
            expression: text(&rule["expr"]),
            severity: text(&rule["labels"]["severity"]),
            annotations: rule["annotations"]
                .as_object()
                .into_iter()
                .flatten()
                .map(|(name, value)| (name.clone(), text(value)))
                .collect(),
        })
        .collect()
}

pub fn file(path: &str) -> String {
    std::fs::read_to_string(Path::new(ROOT).join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Returns the problem with a selector, or `None` if `known` has its metric and labels.
fn problem(object: &Selected, known: &Families) -> Option<String> {
    let suffixes = ["", "_bucket", "_sum", "_count"];
    let base = suffixes.iter().filter_map(|suffix| object.metric.strip_suffix(suffix));
    let Some(family) = base.into_iter().find_map(|base| known.get(base)) else {
        return Some(format!("{} does not exist", object.metric));
    };
    let foreign =
        |label: &&String| !family.labels.contains(*label) && !TARGET_LABELS.contains(&label.as_str());
    object
        .labels
        .iter()
        .find(foreign)
        .map(|label| format!("{} has no label {label}", object.metric))
}

#[test]
fn alerts_and_dashboard_use_metrics_that_exist() {
    let mut known = series::operator_metrics();
    known.extend(series::agent_metrics());
    known.extend(series::registrator_metrics());
    // Every supported etcd version must have the metrics.
    let members: Vec<Families> = binaries().iter().map(series::etcd_member_metrics).collect();
    assert!(
        members.len() >= 3,
        "only {} versions of etcd are installed: `make test` fetches them",
        members.len()
    );
    let expressions = alerts()
        .into_iter()
        .map(|alert| (alert.name, alert.expression))
        .chain(dashboard::expressions());
    let queries = quorate_test::pages::all_under("docs/runbooks").into_iter().flat_map(|page| {
        let blocks = page.blocks().into_iter().filter(|block| block.info == "promql");
        blocks.map(move |block| (page.path.display().to_string(), block.text))
    });
    let mut wrong = Vec::new();
    for (location, expression) in expressions.chain(queries) {
        let all = selected(&expression);
        assert!(
            !all.is_empty() || expression.contains("label_values"),
            "{location}: {expression} has no metric"
        );
        for item in all {
            let is_own = item.metric.starts_with("quorate_") || item.metric.starts_with("registrator_");
            let problems = if is_own {
                vec![problem(&item, &known)]
            } else {
                members.iter().map(|member| problem(&item, member)).collect()
            };
            wrong.extend(problems.into_iter().flatten().map(|problem| format!("{location}: {problem}")));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_metric_that_does_not_exist_is_found() {
    let known = series::operator_metrics();
    for wrong in ["quorate_nothing", "quorate_members{nothing=\"x\"}"] {
        assert!(problem(&selected(wrong)[0], &known).is_some(), "{wrong}");
    }
    assert_eq!(problem(&selected("quorate_members{state=\"ready\"}")[0], &known), None);
}

#[test]
fn every_alert_has_annotations_and_a_runbook() {
    let all = alerts();
    let names: BTreeSet<_> = all.iter().map(|alert| alert.name.clone()).collect();
    assert!(names.len() == all.len() && all.len() >= 20, "{names:?}");
    for alert in &all {
        let name = &alert.name;
        assert!(
            ["critical", "warning", "info"].contains(&alert.severity.as_str()),
            "{name}: {}",
            alert.severity
        );
        for expected in ["summary", "description", "runbook_url"] {
            assert!(
                alert.annotations.get(expected).is_some_and(|text| text.len() > 10),
                "{name} has no {expected}"
            );
        }
        let path = format!("docs/runbooks/{name}.md");
        assert_eq!(alert.annotations["runbook_url"], path);
        let page = Page::read(&path);
        let parts = ["meaning", "impact", "diagnosis", "automatic-recovery", "mitigation"];
        let anchors = page.anchors();
        for part in parts {
            assert!(
                anchors.iter().any(|anchor| anchor == part),
                "{path} has no part {part}, only {anchors:?}"
            );
        }
        assert!(
            page.text.contains(&format!("`{}`", alert.severity)),
            "{path} does not say {}",
            alert.severity
        );
    }
    let pages = quorate_test::pages::all_under("docs/runbooks");
    let orphans: Vec<_> = pages
        .iter()
        .filter_map(|page| page.path.file_stem())
        .map(|stem| stem.to_string_lossy().into_owned())
        .filter(|stem| stem != "README" && !names.contains(stem))
        .collect();
    assert!(orphans.is_empty(), "pages without an alert: {orphans:?}");
}

#[test]
fn annotations_use_only_labels_of_the_query_result() {
    for alert in alerts() {
        let grouped = grouped(&alert.expression);
        for text in alert.annotations.values() {
            for label in text.split("$labels.").skip(1) {
                let label: String = label.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
                // The registrator's alerts keep all labels of a target.
                let target = alert.name.starts_with("Registrator") && label == "instance";
                assert!(grouped.contains(&label) || target, "{}: {label} is not in the result", alert.name);
            }
        }
    }
}

#[test]
fn every_alert_is_tested_to_fire_and_to_stay_silent() {
    let (mut fires, mut silent) = (BTreeSet::new(), BTreeSet::new());
    for entry in std::fs::read_dir(Path::new(ROOT).join("tests/repository/alerts"))
        .unwrap()
        .flatten()
    {
        let text = std::fs::read_to_string(entry.path()).unwrap();
        let tests: Value = yaml::from_str(&text).unwrap();
        for check in tests["tests"]
            .as_array()
            .unwrap()
            .iter()
            .flat_map(|test| test["alert_rule_test"].as_array().into_iter().flatten())
        {
            let name = check["alertname"].as_str().unwrap().to_owned();
            if check["exp_alerts"].as_array().is_some_and(|all| !all.is_empty()) {
                fires.insert(name);
            } else {
                silent.insert(name);
            }
        }
    }
    let names: BTreeSet<_> = alerts().into_iter().map(|alert| alert.name).collect();
    assert_eq!(fires, names);
    assert_eq!(silent, names);
}
