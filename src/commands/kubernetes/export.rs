//! `quorate export` on Kubernetes: the steps that turn each member into a Deployment of plain etcd.

use kube::ResourceExt;
use quorate_kubernetes::{
    admin::{export::deployment, has_empty_dirs},
    labels,
};
use quorate_pki::{Authorities, Password};
use quorate_plan::{Side, Sides};
use quorate_util::{subprocess::quoted, yaml};

use super::status::current_status;
use crate::commands::{
    Target,
    exit::{CommandError, ExitCode},
    export::Export,
};

/// Builds the export of a cluster on Kubernetes.
pub(in crate::commands) async fn export(target: &Target, name: Option<&str>) -> Result<Export, CommandError> {
    let server = target.server().await?;
    let cluster = server.cluster(name).await?;
    let (name, status, members) =
        (cluster.name_any(), current_status(&cluster)?, server.members(&cluster).await?);
    if has_empty_dirs(&cluster) {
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
    let selector = format!("--selector {}={name}", labels::CLUSTER);
    export.step(
        "Detach the cluster from the operator. The members' Pods, PVCs, Secrets and Services are kept.",
        &[
            format!("{kubectl} delete etcdcluster {name} --cascade=orphan"),
            format!("{kubectl} delete etcdmembers {selector} --cascade=orphan"),
            format!("{kubectl} delete pods --selector {}={name}", labels::RECORDS),
        ],
    );
    for name in export.order.clone() {
        let (member, pod) =
            (members.iter().find(|object| object.name_any() == name), server.pod(&name).await?);
        let created = member.zip(pod).and_then(|(member, pod)| deployment(member, status, pod));
        let created = created.ok_or_else(|| {
            CommandError::failed(format!("member {name} changed during the export; try again"))
        })?;
        export.files.insert(format!("{name}.yaml"), yaml::to_string(&created)?);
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
