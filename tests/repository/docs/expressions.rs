//! Extracts the metrics and labels from a PromQL expression.

use std::collections::BTreeSet;

/// A metric in an expression, with the labels that its selector names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Selected {
    /// The name, including a suffix such as `_bucket`.
    pub metric: String,
    pub labels: BTreeSet<String>,
}

/// The prefixes of all metric names.
const PREFIXES: [&str; 5] = ["quorate_", "registrator_", "etcd_", "grpc_server_", "process_"];
/// Labels that have one of those prefixes.
const LABELS: [&str; 3] = ["etcd_namespace", "etcd_cluster", "etcd_member"];

/// Returns all metrics of an expression.
pub fn selected(expression: &str) -> Vec<Selected> {
    let mut found = Vec::new();
    let mut rest = expression;
    while !rest.is_empty() {
        let word: String = rest.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
        if word.is_empty() {
            // A quoted string contains no metric.
            let skipped = match rest.strip_prefix('"') {
                Some(text) => text.find('"').map_or(rest.len(), |end| end + 2),
                None => rest.chars().next().map_or(0, char::len_utf8),
            };
            rest = &rest[skipped..];
            continue;
        }
        rest = &rest[word.len()..];
        let is_metric =
            PREFIXES.iter().any(|prefix| word.starts_with(prefix)) && !LABELS.contains(&word.as_str());
        if is_metric {
            let selector = rest
                .strip_prefix('{')
                .and_then(|item| item.split_once('}'))
                .map_or("", |item| item.0);
            found.push(Selected { metric: word, labels: labels(selector) });
        }
    }
    found
}

/// The labels of a selector such as `a="x", b=~"y,z"`.
fn labels(selector: &str) -> BTreeSet<String> {
    let outside: String = selector.split('"').step_by(2).collect();
    let names = outside
        .split(',')
        .map(|item| item.trim().trim_end_matches(['=', '~', '!']).trim().to_owned());
    names.filter(|name| !name.is_empty()).collect()
}

/// Returns the labels of the expression's `by` clauses.
pub fn grouped(expression: &str) -> BTreeSet<String> {
    let groups = expression.split("by (").skip(1).filter_map(|item| item.split(')').next());
    groups
        .flat_map(|group| group.split(',').map(|label| label.trim().to_owned()))
        .collect()
}

#[test]
fn metrics_and_labels_of_an_expression_are_found() {
    let of = |text: &str| {
        selected(text)
            .into_iter()
            .map(|object| (object.metric, object.labels.into_iter().collect::<Vec<_>>().join(" ")))
            .collect::<Vec<_>>()
    };
    let text = r#"sum by (etcd_cluster) (rate(grpc_server_handled_total{a="x, quorate_y", b!~"z"}[5m])) > on (etcd_member) quorate_leader"#;
    assert_eq!(
        of(text),
        [
            ("grpc_server_handled_total".to_owned(), "a b".to_owned()),
            ("quorate_leader".to_owned(), String::new())
        ]
    );
    assert_eq!(grouped(text).into_iter().collect::<Vec<_>>(), ["etcd_cluster"]);
}
