//! The counters of the operator's leading replica.

use std::collections::BTreeMap;

use crate::kubectl::Namespace;

/// The namespace of the operator.
const SYSTEM: &str = "quorate-system";

/// Returns the leading replica's API server calls since it started, by verb and resource.
pub fn calls(kubectl: &Namespace) -> BTreeMap<(String, String), u64> {
    calls_in(&metrics(kubectl))
}

/// Like [`calls`], for the operator with these metrics.
pub fn calls_in(metrics: &str) -> BTreeMap<(String, String), u64> {
    let mut calls = BTreeMap::new();
    for line in lines(metrics, "quorate_kubernetes_calls_total{") {
        let verb = label(line, "verb").unwrap();
        let kind = label(line, "kind").unwrap();
        *calls.entry((verb, kind)).or_default() += count(line);
    }
    calls
}

/// Returns how many etcd requests of this kind the operator with these metrics has sent since it started.
pub fn call_count(metrics: &str, call: &str) -> u64 {
    lines(metrics, "quorate_etcd_request_duration_seconds_count{")
        .filter(|line| label(line, "call").as_deref() == Some(call))
        .map(count)
        .sum()
}

fn lines<'m>(metrics: &'m str, beginning: &'m str) -> impl Iterator<Item = &'m str> {
    metrics.lines().filter(move |line| line.starts_with(beginning))
}

fn label(line: &str, name: &str) -> Option<String> {
    let rest = line.split(&format!("{name}=\"")).nth(1)?;
    rest.split('"').next().map(str::to_owned)
}

fn count(line: &str) -> u64 {
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

/// Returns the increase of each counter that changed.
pub fn increases(
    before: &BTreeMap<(String, String), u64>,
    after: &BTreeMap<(String, String), u64>,
) -> BTreeMap<(String, String), u64> {
    after
        .iter()
        .map(|(key, count)| (key.clone(), count - before.get(key).copied().unwrap_or_default()))
        .filter(|(_, increase)| *increase > 0)
        .collect()
}

/// Returns the number of writes among the calls, excluding Lease renewals.
pub fn mutating(calls: &BTreeMap<(String, String), u64>) -> u64 {
    calls
        .iter()
        .filter(|((verb, kind), _)| !["get", "list", "watch"].contains(&verb.as_str()) && kind != "leases")
        .map(|(_, count)| count)
        .sum()
}

/// Returns the metrics of the leading replica.
pub fn metrics(kubectl: &Namespace) -> String {
    let pods = kubectl.must(
        &["get", "pods", "--namespace", SYSTEM, "--selector=app.kubernetes.io/name=quorate", "--output=name"],
        "",
    );

    for pod in pods.lines() {
        let pod = pod.trim_start_matches("pod/");
        let path = format!("/api/v1/namespaces/{SYSTEM}/pods/{pod}:9180/proxy/metrics");
        let output = kubectl.run(&["get", "--raw", &path], "");
        if output.ok && output.out.contains("\nquorate_leader 1") {
            return output.out;
        }
    }

    panic!("no operator replica is the leader: {pods}");
}
