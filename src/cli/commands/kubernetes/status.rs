//! `quorate status -A`, and the checks on the status that the operator published.

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_kubernetes::admin::{Cluster, OperatorHealth, Server};
use quorate_plan::status::{ClusterStatus, ConditionType, unobserved};
use quorate_util::yaml;
use serde_json::{Value, json};

use crate::cli::{
    Output, Target,
    ui::{
        exit::{self, CommandError},
        layout::Layout,
    },
};

/// Runs `quorate status -A`.
pub(crate) async fn status_of_all(target: &Target, output: Output) -> Result<(), CommandError> {
    let server = target.server().await?;
    let mut all = server.all_clusters().await?;
    mark_outdated(&server, &mut all).await;
    all.sort_by_key(|cluster| (cluster.namespace(), cluster.name_any()));

    let text = match output {
        Output::Json => serde_json::to_string_pretty(&list(&all))? + "\n",
        Output::Yaml => yaml::to_string(&list(&all))?,
        Output::Table | Output::Wide if all.is_empty() => {
            exit::note("no EtcdClusters found in any namespace");
            return Ok(());
        }
        Output::Table => lines(&all, false, Layout::for_stdout(), Timestamp::now()),
        Output::Wide => lines(&all, true, Layout::Full, Timestamp::now()),
    };
    exit::print(&text)
}

/// Returns the cluster's status, and warns on standard error if it does not reflect the latest spec.
pub(super) fn current_status(cluster: &Cluster) -> Result<&ClusterStatus, CommandError> {
    // The CRD gives a new cluster a status with the generation -1.
    let Some(status) = cluster.status.as_ref().filter(|status| status.observed_generation != Some(-1)) else {
        let namespace = cluster.namespace().unwrap_or_default();
        let name = cluster.name_any();
        return Err(CommandError::failed(format!(
            "EtcdCluster {name} in namespace {namespace} has no status yet; check that the operator is running with \
             `kubectl -n quorate-system get pods`. With watchNamespaces, the operator's chart must list this \
             namespace, and needs `helm upgrade --reset-then-reuse-values` after the namespace was recreated"
        )));
    };

    if let Some(warning) = stale_status_warning(cluster, status) {
        exit::note(&warning);
    }
    Ok(status)
}

/// Marks the statuses that no operator keeps up to date as unobserved, because they may still look healthy.
pub(super) async fn mark_outdated(server: &Server, clusters: impl IntoIterator<Item = &mut Cluster>) {
    let operator = OperatorHealth::read(server).await;
    for cluster in clusters {
        if let Some(status) = &mut cluster.status
            && let Some(reason) = operator.why_outdated(&cluster.metadata)
        {
            *status = unobserved(Some(status), &reason, Timestamp::now());
        }
    }

    if operator.outage().is_none()
        && let Some(warning) = operator.caveat()
    {
        exit::warn(&warning);
    }
}

/// Returns a warning if the operator has not observed the latest spec.
fn stale_status_warning(cluster: &Cluster, status: &ClusterStatus) -> Option<String> {
    let newest = cluster.metadata.generation?;
    let seen = status.observed_generation.unwrap_or_default();
    if seen >= newest {
        return None;
    }

    Some(format!(
        "the status may be out of date: the operator has not observed the latest spec of EtcdCluster {} yet \
         (generation {newest}, observed {seen})",
        cluster.name_any()
    ))
}

fn list(all: &[Cluster]) -> Vec<Value> {
    all.iter().map(list_entry).collect()
}

fn list_entry(cluster: &Cluster) -> Value {
    json!({
        "namespace": cluster.namespace(),
        "name": cluster.name_any(),
        "status": cluster.status.as_ref(),
    })
}

/// Formats clusters with the columns of `kubectl get etcdcluster -A`.
fn lines(all: &[Cluster], wide: bool, layout: Layout, now: Timestamp) -> String {
    let mut header = vec!["NAMESPACE", "NAME", "READY", "VERSION", "LEADER", "STATUS", "DB", "BACKUP", "AGE"];
    if wide {
        header.insert(3, "SIZE");
    }
    let rows: Vec<_> = all.iter().map(|cluster| line(cluster, wide, now)).collect();
    layout.table(&header, &rows, &["BACKUP", "VERSION", "DB", "AGE", "LEADER"])
}

fn line(cluster: &Cluster, wide: bool, now: Timestamp) -> Vec<String> {
    let text = |text: Option<&str>| text.filter(|text| !text.is_empty()).unwrap_or("-").to_owned();
    let status = cluster.status.as_ref();
    let reason = |kind| status?.get(kind).map(|condition| condition.reason.as_str());
    let created = cluster.metadata.creation_timestamp.as_ref().map(|time| time.0);

    let mut cells = vec![
        cluster.namespace().unwrap_or_default(),
        cluster.name_any(),
        text(status.map(|status| status.ready.as_str())),
        text(status.and_then(|status| status.version.as_deref())),
        text(status.and_then(|status| status.leader.as_deref())),
        text(reason(ConditionType::Ready)),
        text(status.map(|status| status.db.as_str())),
        text(reason(ConditionType::BackedUp)),
        created.map_or_else(|| "-".to_owned(), |created| age(now.as_second() - created.as_second())),
    ];
    if wide {
        cells.insert(3, cluster.spec.get("size").map_or_else(|| "-".to_owned(), Value::to_string));
    }
    cells
}

/// Formats an age in the style of kubectl, using the largest unit that gives a value of at least 2.
fn age(seconds: i64) -> String {
    let seconds = seconds.max(0);
    match seconds {
        0..120 => format!("{seconds}s"),
        120..7_200 => format!("{}m", seconds / 60),
        7_200..172_800 => format!("{}h", seconds / 3_600),
        _ => format!("{}d", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(namespace: &str, name: &str, status: Value) -> Cluster {
        serde_json::from_value(json!({
            "metadata": {
                "namespace": namespace, "name": name, "generation": 4, "creationTimestamp": "2026-11-22T15:00:00Z",
            },
            "spec": { "size": 3 },
            "status": status,
        }))
        .unwrap()
    }

    #[test]
    fn each_cluster_has_one_row() {
        let status = json!({
            "ready": "2/3", "version": "3.6.16", "leader": "demo-x4k2p", "db": "20Ki",
            "conditions": [{"type": "Ready", "status": "False", "reason": "Recover", "message": "", "lastTransitionTime": ""}],
        });
        let all = [cluster("a", "demo", status), cluster("b", "young", Value::Null)];
        let now: Timestamp = "2026-11-22T18:30:00Z".parse().unwrap();
        assert_eq!(
            lines(&all, false, Layout::Full, now),
            "NAMESPACE  NAME   READY  VERSION  LEADER      STATUS   DB    BACKUP  AGE\n\
             a          demo   2/3    3.6.16   demo-x4k2p  Recover  20Ki  -       3h\n\
             b          young  -      -        -           -        -     -       3h\n"
        );
        let wide = lines(&all, true, Layout::Full, now);
        assert!(wide.starts_with("NAMESPACE  NAME   READY  SIZE  VERSION"), "{wide}");
    }

    #[test]
    fn a_small_terminal_omits_the_leader() {
        let condition = |kind, reason| json!({"type": kind, "status": "True", "reason": reason, "message": "", "lastTransitionTime": ""});
        let status = json!({
            "ready": "3/3", "version": "3.6.18", "leader": "payments-x4k2p", "db": "20Mi",
            "conditions": [condition("Ready", "AllMembersReady"), condition("BackedUp", "Verified")],
        });
        let all = [cluster("production", "payments", status)];
        assert_eq!(
            lines(&all, false, Layout::Fitted(80), "2026-11-22T18:30:00Z".parse().unwrap()),
            "NAMESPACE   NAME      READY  VERSION  STATUS           DB    BACKUP    AGE\n\
             production  payments  3/3    3.6.18   AllMembersReady  20Mi  Verified  3h\n"
        );
    }

    #[test]
    fn a_status_of_an_older_spec_causes_a_warning() {
        let old = cluster("a", "demo", json!({ "observedGeneration": 3 }));
        let error = stale_status_warning(&old, old.status.as_ref().unwrap()).unwrap();
        assert!(error.contains("generation 4, observed 3"), "{error}");
        let new = cluster("a", "demo", json!({ "observedGeneration": 4 }));
        assert_eq!(stale_status_warning(&new, new.status.as_ref().unwrap()), None);
        let none = current_status(&cluster("a", "demo", Value::Null)).map(drop).unwrap_err();
        assert!(none.to_string().contains("EtcdCluster demo in namespace a has no status yet"), "{none}");
    }

    #[test]
    fn ages_are_formatted_as_in_kubectl() {
        let written: Vec<_> = [-1, 59, 119, 120, 7_199, 7_200, 172_799, 172_800].map(age).into();
        assert_eq!(written, ["0s", "59s", "119s", "2m", "119m", "2h", "47h", "2d"]);
    }
}
