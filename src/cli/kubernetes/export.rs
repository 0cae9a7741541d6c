//! `quorate export` on Kubernetes: turns each member into a Deployment of plain etcd that keeps the member's
//! host name, PVC and Secret.

use k8s_openapi::{api::core::v1::Pod, apimachinery::pkg::util::intstr::IntOrString};
use kube::ResourceExt;
use quorate_api::EtcdMember;
use quorate_kubernetes::{labels, render};
use quorate_member::guard::protocol::{ASSIGNMENT, GUARD_PORT, METRICS_PORT};
use quorate_pki::{Authorities, Password};
use quorate_plan::{Side, Sides};
use quorate_util::{programs::quoted, yaml};
use serde_json::{Value, json};

use super::{explain, server::Server, status::shown};
use crate::cli::{
    Target,
    exit::{CommandError, ExitCode},
    export::Export,
};

/// Builds the export of a cluster on Kubernetes.
pub(in crate::cli) async fn export(target: &Target, name: Option<&str>) -> Result<Export, CommandError> {
    let server = Server::of(target).await?;
    let cluster = server.cluster(name).await?;
    let (name, status, members) = (cluster.name_any(), shown(&cluster)?, server.members(&cluster).await?);
    if cluster.spec.pointer("/storage/emptyDir").is_some_and(Value::is_object) {
        return Err(CommandError::new(
            ExitCode::Refused,
            format!(
                "cannot export EtcdCluster {name}: its data is in emptyDir volumes, which are deleted with their \
                 Pods; take a backup instead"
            ),
        ));
    }
    let mut authorities = Sides::default();
    for side in Side::ALL {
        *authorities.get_mut(side) =
            Authorities::of(&server.secret(&labels::authority_secret(&name, side)).await?);
    }
    let login = server.secret(&labels::login_secret(&name)).await?;
    let password = Password::of_login(login.get("username"), login.get("password"));
    let mut export = Export::new(status, &authorities, password.as_ref())?;
    let kubeconfig = target
        .kubeconfig
        .as_ref()
        .and_then(|file| std::path::absolute(file).ok())
        .map(|file| format!(" --kubeconfig {}", quoted(file.display())));
    let context = target.context.as_ref().map(|context| format!(" --context {}", quoted(context)));
    let kubectl = format!(
        "kubectl{} --namespace {}",
        kubeconfig.into_iter().chain(context).collect::<String>(),
        server.namespace
    );
    let own = format!("--selector {}={name}", labels::CLUSTER);
    export.step(
        "Detach the cluster from the operator. The members' Pods, PVCs, Secrets and Services are kept.",
        &[
            format!("{kubectl} delete etcdcluster {name} --cascade=orphan"),
            format!("{kubectl} delete etcdmembers {own} --cascade=orphan"),
            format!("{kubectl} delete pods --selector {}={name}", labels::RECORDS),
        ],
    );
    for name in export.order.clone() {
        let (member, pod) = (members.iter().find(|one| one.name_any() == name), server.pod(&name).await?);
        let made = member.zip(pod).and_then(|(member, pod)| {
            deployment(member, &explain::member(member, status, Some(&pod)).flags?, pod)
        });
        let made = made.ok_or_else(|| {
            CommandError::failed(format!("member {name} changed during the export; try again"))
        })?;
        export.files.insert(format!("{name}.yaml"), yaml::to_string(&made)?);
        let commands = [
            format!("delete pod {name}"),
            format!("apply --filename {name}.yaml"),
            format!("rollout status deployment/{name}"),
        ];
        export.step(
            &format!("Restart {name} as a Deployment."),
            &commands.map(|args| format!("{kubectl} {args}")),
        );
    }
    Ok(export)
}

/// Builds a Deployment from the member's Pod, without the guard and without the fields that the API server
/// and the scheduler added.
fn deployment(member: &EtcdMember, flags: &[String], pod: Pod) -> Option<Value> {
    let (name, mut spec) = (member.name_any(), pod.spec?);
    (spec.node_name, spec.readiness_gates, spec.ephemeral_containers) = (None, None, None);
    spec.init_containers.as_mut()?.retain(|one| one.name != labels::INIT_CONTAINER);
    let etcd = spec.containers.iter_mut().find(|one| one.name == labels::CONTAINER)?;
    etcd.command = Some(vec![render::program(member).unwrap_or("etcd").to_owned()]);
    etcd.args = Some(flags.iter().map(|flag| render::literal(flag)).collect());
    etcd.env.as_mut()?.retain(|one| one.name != ASSIGNMENT);
    etcd.ports.as_mut()?.retain(|one| one.container_port != i32::from(GUARD_PORT));
    etcd.liveness_probe = None;
    let ready = etcd.readiness_probe.as_mut()?.http_get.as_mut()?;
    (ready.path, ready.port) = (Some("/readyz".into()), IntOrString::Int(METRICS_PORT.into()));
    let mut kept = pod.metadata.labels?;
    kept.retain(|label, _| ![labels::APP_MANAGED_BY, labels::CLUSTER_UID].contains(&label.as_str()));
    Some(json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name},
        "spec": {
            "replicas": 1,
            "minReadySeconds": 3,
            "strategy": {"type": "Recreate"},
            "selector": {"matchLabels": {labels::MEMBER: name}},
            "template": {"metadata": {"labels": kept}, "spec": spec},
        },
    }))
}
