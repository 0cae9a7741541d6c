//! `quorate explain` on Kubernetes: the operator's last published decision and each member's etcd flags.

use std::{collections::BTreeMap, path::Path};

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use quorate_api::EtcdMember;
use quorate_kubernetes::{cache::cached::MemberView, platform::incarnation, render};
use quorate_member::{
    Addresses,
    guard::{
        self,
        protocol::{CERTIFICATES, VOLUME},
    },
};
use quorate_plan::status::{ClusterStatus, ConditionType, Reason};

use super::{
    server::{Cluster, Server},
    status::shown,
};
use crate::cli::{
    ExplainOutput, Target,
    exit::{self, CommandError},
    explain::{Explanation, Member},
};

/// Runs `quorate explain`.
pub(in crate::cli) async fn explain(
    target: &Target,
    name: Option<&str>,
    output: ExplainOutput,
) -> Result<(), CommandError> {
    let server = Server::of(target).await?;
    let cluster = server.cluster(name).await?;
    exit::print(&explained(&server, &cluster).await?.text(output))
}

/// Reads the members of a cluster and explains the decision in its status.
pub(in crate::cli) async fn explained(
    server: &Server,
    cluster: &Cluster,
) -> Result<Explanation, CommandError> {
    let status = shown(cluster)?;
    let members = server.members(cluster).await?;
    let mut pods = BTreeMap::new();
    for one in &members {
        // Pods only determine the listen addresses, so a user who cannot read Pods still gets the flags.
        match server.pod(&one.name_any()).await {
            Ok(pod) => pods.extend(pod.map(|pod| (one.name_any(), pod))),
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
    let progressing = status.get(ConditionType::Progressing);
    let (decision, reason) = match (&status.operation, progressing) {
        (Some(operation), _) => ("InProgress", operation.reason.clone()),
        (None, Some(condition)) if condition.reason() == Some(Reason::Settled) => {
            ("Settled", condition.message.clone())
        }
        (None, Some(condition)) => ("Wait", condition.message.clone()),
        (None, None) => ("Wait", "the operator has not reported a decision yet".to_owned()),
    };
    let applied = status.get(ConditionType::SpecApplied).filter(|condition| condition.is_false());
    let mut members: Vec<_> =
        members.iter().map(|one| member(one, status, pods.get(&one.name_any()))).collect();
    members.sort_by(|a, b| a.name.cmp(&b.name));
    Explanation {
        cluster: cluster.name_any(),
        as_of: Some(as_of(cluster)),
        decision,
        operation: status.operation.as_ref().map(|operation| operation.kind.clone()),
        reason,
        rule: None,
        // The status contains the reason for the decision, but not its steps.
        steps: Vec::new(),
        not_applied: applied.map(|condition| condition.message.clone()).into_iter().collect(),
        members,
    }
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

/// Returns a member with the flags that its guard would pass to etcd at the next start.
pub(super) fn member(object: &EtcdMember, status: &ClusterStatus, pod: Option<&Pod>) -> Member {
    let name = object.name_any();
    let admitted = object.spec.admission.as_ref().filter(|_| !object.spec.discarded);
    let flags = domain(object, status).zip(admitted).map(|(domain, admission)| {
        let started =
            incarnation::started(&MemberView::of(object.clone()), status.cluster_id.is_some(), None);
        let assignment = render::assignment(object, started, domain);
        let pod_ip = pod.and_then(|pod| pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok());
        let usual = guard::addresses(&assignment, pod_ip);
        let told = render::told_client_listen(object, pod);
        let addresses = Addresses { listen_client_url: told.unwrap_or(usual.listen_client_url), ..usual };
        // The guard skips the initial corruption check if it cannot reach a quorum of its peers.
        let check = !started || status.holds(ConditionType::Available);
        let data = Path::new(VOLUME).join("data");
        let certificates = Path::new(CERTIFICATES);
        guard::flags(&assignment, Some(admission.clone()), &addresses, &data, certificates, !started, check)
    });
    Member { name, version: object.spec.version.to_string(), flags }
}

/// Extracts the members' DNS domain from their peer URLs, since only the operator knows the cluster domain.
fn domain(object: &EtcdMember, status: &ClusterStatus) -> Option<String> {
    let listed = status.members.iter().map(|one| (&one.name, &one.peer_url));
    let told = object.spec.admission.iter().flat_map(|told| &told.initial_cluster);
    let mut urls = listed.chain(told.map(|peer| (&peer.name, &peer.url)));
    urls.find_map(|(name, url)| {
        let (_, host) = url.split_once("://")?;
        let host = host.strip_prefix(name.as_str())?.strip_prefix('.')?;
        Some(host.rsplit_once(':')?.0.to_owned())
    })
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
        let founder = json!({
            "state": "new", "token": "demo-u",
            "initialCluster": [{"name": "demo-a", "url": format!("http://demo-a.{DOMAIN}:2380")}],
        });
        let mut members = [object("demo-b", Value::Null), object("demo-a", founder)];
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
                "\ndemo-b, etcd 3.6.16: flags unavailable (the member is not admitted yet or cannot be read)\n"
            ),
            "{text}"
        );
    }

    #[test]
    fn the_json_has_the_local_mode_fields_and_the_status_time() {
        let pod = json!({"status": {"podIP": "fd00::3"}});
        let value: Value =
            serde_json::from_str(&explained(Some(pod), Listen::Plain).text(ExplainOutput::Json)).unwrap();
        assert_eq!(value["decision"], "InProgress");
        assert_eq!(value["operation"], "ScaleOut");
        assert_eq!(value["steps"], json!([]));
        assert_eq!(value["notApplied"][0], "spec.podTemplate.spec.hostname is not applied");
        assert!(value["asOf"].as_str().unwrap().contains("2026-11-22T15:04:05Z"));
        assert_eq!(value["members"][1]["flags"], Value::Null);
        let flags = value["members"][0]["flags"].as_array().unwrap();
        assert!(flags.contains(&json!("--listen-peer-urls=http://[::]:2380")), "{flags:?}");
    }

    #[test]
    fn a_member_listens_where_its_pod_says() {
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
