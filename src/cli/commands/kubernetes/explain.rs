//! `quorate explain` on Kubernetes: the operator's last published decision and each member's etcd flags.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use quorate_api::EtcdMember;
use quorate_kubernetes::admin::{Cluster, OperatorHealth, Server, flags};
use quorate_plan::status::{ClusterStatus, ConditionType, Reason};

use super::status::current_status;
use crate::cli::{
    ExplainOutput, Target,
    commands::explain::{Explanation, Member},
    ui::exit::{self, CommandError},
};

/// Runs `quorate explain`.
pub(crate) async fn explain(
    target: &Target,
    name: Option<&str>,
    output: ExplainOutput,
) -> Result<(), CommandError> {
    let server = target.server().await?;
    let cluster = server.cluster(name).await?;

    let operator = OperatorHealth::read(&server).await;
    if let Some(warning) = operator.why_outdated(&cluster.metadata).or_else(|| operator.caveat()) {
        exit::warn(&warning);
    }

    read_explanation(&server, &cluster).await?.print(output)
}

/// Reads the members of a cluster and explains the operator's last decision.
pub(crate) async fn read_explanation(
    server: &Server,
    cluster: &Cluster,
) -> Result<Explanation, CommandError> {
    let status = current_status(cluster)?;
    let members = server.members(cluster).await?;

    let mut pods = BTreeMap::new();
    for object in &members {
        // Pods only determine the listen addresses, so a user who cannot read Pods still gets the flags.
        match server.pod(&object.name_any()).await {
            Ok(pod) => pods.extend(pod.map(|pod| (object.name_any(), pod))),
            Err(error) => {
                exit::note(&format!("warning: {error}; assuming IPv4 listen addresses"));
                break;
            }
        }
    }

    Ok(explanation(cluster, status, &members, &pods))
}

fn explanation(
    cluster: &Cluster,
    status: &ClusterStatus,
    members: &[EtcdMember],
    pods: &BTreeMap<String, Pod>,
) -> Explanation {
    let mut members: Vec<_> = members
        .iter()
        .map(|object| Member {
            name: object.name_any(),
            version: object.spec.version.to_string(),
            flags: flags::for_member(object, status, pods.get(&object.name_any())),
        })
        .collect();
    members.sort_by(|a, b| a.name.cmp(&b.name));

    // A cluster that the operator has not reconciled yet has no decision either.
    let is_settled = status.reason(ConditionType::Progressing) == Some(Reason::Settled);
    let decision = if is_settled {
        None
    } else {
        Some(status.decision.clone().unwrap_or_default())
    };

    let explanation = Explanation::new(cluster.name_any(), status, decision, members);
    Explanation { as_of: Some(as_of(cluster)), ..explanation }
}

/// Describes when the status was last written, according to the object's managed fields.
///
/// The operator writes the status only when it changes.
fn as_of(cluster: &Cluster) -> String {
    let written = cluster
        .metadata
        .managed_fields
        .iter()
        .flatten()
        .filter(|fields| fields.subresource.as_deref() == Some("status"))
        .filter_map(|fields| fields.time.as_ref())
        .map(|time| time.0)
        .max();
    match written {
        Some(at) => format!("as reported by the operator at {at:.0} (updated only when the status changes)"),
        None => "as last reported by the operator".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use quorate_plan::transport::Listen;
    use serde_json::{Value, json};

    use super::*;

    const DOMAIN: &str = "demo-peers.ns.svc.corp";

    fn cluster() -> Cluster {
        let condition = |kind: &str, status: &str, reason: &str, message: &str| json!({"type": kind, "status": status, "reason": reason, "message": message, "lastTransitionTime": ""});
        let peer = |name: &str| json!({"name": name, "peerURL": format!("http://{name}.{DOMAIN}:2380")});
        serde_json::from_value(json!({
            "metadata": {
                "namespace": "ns", "name": "demo", "uid": "u", "generation": 2,
                "managedFields": [
                    {"manager": "kubectl", "operation": "Apply", "time": "2026-11-22T16:00:00Z"},
                    {"manager": "quorate", "operation": "Update", "subresource": "status", "time": "2026-11-22T15:04:05Z"},
                ],
            },
            "spec": {"size": 3},
            "status": {
                "observedGeneration": 2,
                "clusterId": "9a2f",
                "members": [peer("demo-a"), peer("demo-b")],
                "operation": {"kind": "ScaleOut", "member": "demo-b", "reason": "waiting for demo-b to answer"},
                "conditions": [
                    condition("Available", "True", "QuorumServes", ""),
                    condition("Progressing", "True", "ScaleOut", "waiting for demo-b to answer"),
                    condition("SpecApplied", "False", "NotApplied", "spec.podTemplate.spec.hostname is not applied"),
                ],
            },
        }))
        .unwrap()
    }

    fn object(name: &str, admission: Value) -> EtcdMember {
        serde_json::from_value(json!({
            "apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdMember",
            "metadata": {"namespace": "ns", "name": name, "uid": "m"},
            "spec": {
                "cluster": "demo", "clusterUid": "u", "serial": 1, "version": "3.6.16", "image": "etcd:v3.6.16",
                "options": {"quotaBackendBytes": 1024}, "admission": admission,
            },
        }))
        .unwrap()
    }

    fn explained(pod: Option<Value>, client: Listen) -> Explanation {
        let cluster = cluster();
        let initial_member = json!({
            "state": "new", "token": "demo-u",
            "initialCluster": [{"name": "demo-a", "url": format!("http://demo-a.{DOMAIN}:2380")}],
        });
        let mut members = [object("demo-b", Value::Null), object("demo-a", initial_member)];
        members[1].spec.transport.client.listen = client;
        let pods = pod.map(|pod| ("demo-a".to_owned(), serde_json::from_value(pod).unwrap()));
        explanation(&cluster, cluster.status.as_ref().unwrap(), &members, &pods.into_iter().collect())
    }

    #[test]
    fn the_text_has_the_reason_the_time_and_every_flag() {
        let text = explained(None, Listen::Plain).text(ExplainOutput::Text);
        let start = "cluster demo: waiting for demo-b to answer\n\
                     as reported by the operator at 2026-11-22T15:04:05Z (updated only when the status changes)\n\
                     not applied: spec.podTemplate.spec.hostname is not applied\n\n\
                     demo-a, etcd 3.6.16:\n  etcd --name=demo-a \\\n    --data-dir=/var/lib/etcd/data \\\n";
        assert!(text.starts_with(start), "{text}");
        for flag in [
            "--listen-client-urls=http://0.0.0.0:2379",
            "--advertise-client-urls=http://demo-a.demo-peers.ns.svc.corp:2379",
            // The cluster has formed, so a founding member never bootstraps again.
            "--initial-cluster-state=existing",
            "--quota-backend-bytes=1024",
            "--feature-gates=InitialCorruptCheck=true",
        ] {
            assert!(text.contains(flag), "{flag}\n{text}");
        }
        assert!(
            text.ends_with(
                "\ndemo-b, etcd 3.6.16: flags unavailable (the member is not admitted yet or cannot be read)\n\n\
                 decision: waiting for demo-b to answer\n"
            ),
            "{text}"
        );
    }

    #[test]
    fn the_json_has_the_local_mode_fields_and_the_status_time() {
        let pod = json!({"status": {"podIP": "fd00::3"}});
        let value: Value =
            serde_json::from_str(&explained(Some(pod), Listen::Plain).text(ExplainOutput::Json)).unwrap();
        assert_eq!(value["decision"], "Wait");
        assert_eq!(value["operation"], "ScaleOut");
        assert_eq!(value["steps"], json!([]));
        assert_eq!(value["notApplied"][0], "spec.podTemplate.spec.hostname is not applied");
        assert!(value["asOf"].as_str().unwrap().contains("2026-11-22T15:04:05Z"));
        assert_eq!(value["members"][1]["flags"], Value::Null);
        let flags = value["members"][0]["flags"].as_array().unwrap();
        assert!(flags.contains(&json!("--listen-peer-urls=http://[::]:2380")), "{flags:?}");
    }

    #[test]
    fn a_published_decision_is_shown_with_its_rule_and_steps() {
        let decision = json!({"rule": "promote-learner", "steps": [{"step": "Promote", "member": "demo-b"}]});
        let cluster = cluster();
        let mut status = cluster.status.clone().unwrap();
        status.decision = serde_json::from_value(decision).unwrap();

        let explained = explanation(&cluster, &status, &[], &BTreeMap::new());
        let text = explained.text(ExplainOutput::Text);
        assert!(
            text.contains("\nrule promote-learner: etcd allows") && text.contains("\n  1. Promote demo-b\n"),
            "{text}"
        );
        assert_eq!(explained.decision, "Act");
    }

    #[test]
    fn a_cluster_that_was_never_reconciled_is_not_settled() {
        let explained = explanation(&cluster(), &ClusterStatus::default(), &[], &BTreeMap::new());
        assert_eq!(explained.decision, "Wait");
    }

    #[test]
    fn the_listen_urls_are_read_from_the_pod() {
        let pod = |command: Value| json!({"spec": {"containers": [{"name": "etcd", "command": command}]}});
        let own = "https://0.0.0.0:2384,https://127.0.0.1:2379";
        for (pod, expected) in [
            (None, own),
            (Some(pod(json!(["/quorate/quorate", format!("--client-listen={own}")]))), own),
            (Some(pod(json!(["/quorate/quorate"]))), "https://0.0.0.0:2384"),
        ] {
            let text = explained(pod.clone(), Listen::Tls).text(ExplainOutput::Text);
            assert!(text.contains(&format!("--listen-client-urls={expected} ")), "{pod:?}: {text}");
        }
    }
}
