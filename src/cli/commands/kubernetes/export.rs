//! `quorate export` on Kubernetes: the steps that turn each member into a Deployment of plain etcd.

use kube::ResourceExt;
use quorate_kubernetes::{
    admin::{export::deployment, has_empty_dirs},
    labels,
};
use quorate_pki::{CaSet, Password};
use quorate_plan::{Side, Sides};
use quorate_util::{subprocess::quoted, yaml};

use super::status::current_status;
use crate::cli::{
    Target,
    commands::export::Export,
    ui::exit::{CommandError, ExitCode},
};

/// Builds the export of a cluster on Kubernetes.
pub(crate) async fn export(target: &Target, name: Option<&str>) -> Result<Export, CommandError> {
    let server = target.server().await?;
    let cluster = server.cluster(name).await?;
    let name = cluster.name_any();
    let status = current_status(&cluster)?;
    let members = server.members(&cluster).await?;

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
        let secret = server.secret(&labels::authority_secret(&name, side)).await?;
        *authorities.get_mut(side) = CaSet::from_entries(&secret);
    }
    let login = server.secret(&labels::login_secret(&name)).await?;
    let password = Password::from_login(login.get("username"), login.get("password"));
    let mut export = Export::new(status, &authorities, password.as_ref())?;

    let kubectl = kubectl_command(target, &server.namespace);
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
        let member = members.iter().find(|object| object.name_any() == name);
        let pod = server.pod(&name).await?;
        let Some(deployment) = member.zip(pod).and_then(|(member, pod)| deployment(member, status, pod))
        else {
            return Err(CommandError::failed(format!("member {name} changed during the export; try again")));
        };
        export.files.insert(format!("{name}.yaml"), yaml::to_string(&deployment)?);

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

/// Returns `kubectl` with the flags that select the same API server from any directory.
fn kubectl_command(target: &Target, namespace: &str) -> String {
    let mut flags = String::new();
    if let Some(file) = &target.kubeconfig
        && let Ok(file) = std::path::absolute(file)
    {
        flags += &format!(" --kubeconfig {}", quoted(file.display()));
    }
    if let Some(context) = &target.context {
        flags += &format!(" --context {}", quoted(context));
    }
    format!("kubectl{flags} --namespace {namespace}")
}
