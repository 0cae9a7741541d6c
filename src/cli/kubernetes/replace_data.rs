//! `quorate restore` and `quorate recover` on Kubernetes.
//!
//! Both commands annotate the EtcdCluster with the source of the new data. The operator then replaces the
//! data.

use std::time::Duration;

use jiff::Timestamp;
use kube::ResourceExt;
use serde_json::Value;

use super::server::{Cluster, Server, backup_policy};
use crate::{
    api::{BackupSource, BackupStore, DataRequest, validate},
    cli::{
        backup::{
            recover::{DURING_MIGRATION, RecoverArgs, data_loss},
            restore::{RestoreArgs, confirm, warn_about_migration},
        },
        exit::{self, CommandError, ExitCode},
    },
    plan::status::{MemberStatus, backups::RESTORED},
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Runs `quorate restore`.
pub(in crate::cli) async fn restore(args: &RestoreArgs) -> Result<(), CommandError> {
    let server = Server::of(&args.which.target).await?;
    let cluster = server.cluster(args.which.cluster.as_deref()).await?;
    let from = args
        .source(&format!("{}/{}", server.namespace, cluster.name_any()), backup_policy(&cluster).as_ref())?;
    let problems = validate::check_source(&from);
    if !problems.is_empty() {
        return Err(CommandError::refused(&problems));
    }
    warn_about_migration(cluster.status.as_ref().is_some_and(|status| status.joining().is_some()));
    let mut place =
        from.store.address(&format!("PVC {}", from.store.claim_name.as_deref().unwrap_or_default()));
    place.extend(from.cluster.as_ref().map(|cluster| format!("\n  backup of cluster: {cluster}")));
    place.extend(
        from.at.as_ref().map(|at| format!("\n  restore to: {at}, or the closest earlier point in the store")),
    );
    let former = if in_empty_dirs(&cluster) {
        "the current data is in emptyDir volumes and will then be DELETED"
    } else {
        "the current volumes will be kept, not deleted"
    };
    let what = format!(
        "all data of EtcdCluster {} in namespace {} will be REPLACED\n  restore from: {place}\n\
         the cluster keeps serving its current data until a new member serves the restored data\n{former}",
        cluster.name_any(),
        server.namespace
    );
    confirm(&what, args.yes)?;
    replace(&server, &cluster, from).await
}

/// Runs `quorate recover`.
pub(in crate::cli) async fn recover(args: &RecoverArgs) -> Result<(), CommandError> {
    let server = Server::of(&args.which.target).await?;
    let cluster = server.cluster(args.which.cluster.as_deref()).await?;
    let name = cluster.name_any();
    let status = cluster.status.clone().unwrap_or_default();
    if status.is("Available") {
        let message = format!(
            "cannot recover EtcdCluster {name}: it still has a quorum; take a backup now with `quorate backup`"
        );
        return Err(CommandError::new(ExitCode::Refused, message));
    }
    if status.joining().is_some() {
        return Err(CommandError::new(ExitCode::Refused, DURING_MIGRATION));
    }
    if in_empty_dirs(&cluster) {
        let message = format!(
            "cannot recover EtcdCluster {name}: its data is in emptyDir volumes, which other Pods cannot read; run \
             `etcdctl snapshot save` against a running member, or restore a backup"
        );
        return Err(CommandError::new(ExitCode::Refused, message));
    }
    let survivor = survivor(&status.members, args.member.as_deref())?;
    let others = status.members.iter().filter(|member| member.name != survivor.name).map(described);
    let quorum_lost = status.condition("QuorumLost").map(|lost| lost.message.trim_end_matches('.'));
    let what = [
        quorum_lost.unwrap_or("the cluster has no quorum").to_owned(),
        format!(
            "EtcdCluster {name} in namespace {} will be recovered from the data of member {}",
            server.namespace,
            described(survivor)
        ),
        format!("  other members: {}", others.collect::<Vec<_>>().join(", ")),
        data_loss(&survivor.name, status.revision, status.backup.as_ref()),
        "all existing volumes will be kept, not deleted".to_owned(),
        "continue only if the other members are permanently lost".to_owned(),
    ]
    .join("\n");
    confirm(&what, args.yes)?;
    let store = BackupStore { claim_name: Some(survivor.name.clone()), ..BackupStore::default() };
    replace(&server, &cluster, BackupSource { store, ..BackupSource::default() }).await
}

fn in_empty_dirs(cluster: &Cluster) -> bool {
    cluster.spec.pointer("/storage/emptyDir").is_some_and(|dir| !dir.is_null())
}

/// Returns the member called `named`, or else the member that reported the highest raft index.
fn survivor<'m>(members: &'m [MemberStatus], named: Option<&str>) -> Result<&'m MemberStatus, CommandError> {
    let found = match named {
        Some(name) => members.iter().find(|member| member.name == name),
        None => {
            members.iter().filter(|member| member.raft_index.is_some()).max_by_key(|member| member.raft_index)
        }
    };
    found.ok_or_else(|| {
        let names: Vec<_> = members.iter().map(|member| member.name.as_str()).collect();
        let message = match named {
            Some(name) => format!("member {name} not found; the members are {}", names.join(", ")),
            None => format!(
                "cannot choose a member to recover from: no member reports a raft index; use --member with one of {}",
                names.join(", ")
            ),
        };
        CommandError::new(ExitCode::NotFound, message)
    })
}

fn described(member: &MemberStatus) -> String {
    let index = member.raft_index.map(|index| format!("raft index {index}"));
    let detail = index.or_else(|| member.message.clone()).unwrap_or_else(|| member.role.clone());
    format!("{} ({detail})", member.name)
}

async fn replace(server: &Server, cluster: &Cluster, from: BackupSource) -> Result<(), CommandError> {
    let name = cluster.name_any();
    let before = cluster.status.as_ref().and_then(|status| status.cluster_id.clone());
    let request = DataRequest { asked: Timestamp::now().to_string(), from };
    server.request_data(cluster, &request).await?;
    exit::note("sent the request to the operator, which continues if you interrupt this command");
    let mut last_reason = String::new();
    loop {
        let now = server.cluster(Some(&name)).await?;
        let paused = now.spec.get("paused").and_then(Value::as_bool) == Some(true);
        let status = now.status.unwrap_or_default();
        if status.cluster_id != before && status.is("Ready") {
            if let Some(restored) = status.condition(RESTORED) {
                exit::print(&format!("{}\n", restored.message))?;
            }
            return exit::print(&format!(
                "cluster   {name} is ready with the restored data and the new cluster ID {}\n\
                 old data  list the old volumes with `kubectl get pvc -n {} -l quorate.dev/former-data-of={name}`; \
                 delete them after you have checked the cluster\n",
                status.cluster_id.unwrap_or_default(),
                server.namespace
            ));
        }
        let reason = match (&status.operation, paused) {
            (_, true) => "the EtcdCluster is paused: the request waits until spec.paused is unset",
            (Some(operation), _) => operation.reason.as_str(),
            (None, _) => "",
        };
        if !reason.is_empty() && reason != last_reason {
            exit::note(reason);
            reason.clone_into(&mut last_reason);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_member_with_the_highest_raft_index_survives() {
        let member = |name: &str, raft_index| MemberStatus {
            name: name.to_owned(),
            raft_index,
            ..MemberStatus::default()
        };
        let members = [member("a", Some(7)), member("b", Some(9)), member("c", None)];
        assert_eq!(survivor(&members, None).unwrap().name, "b");
        assert_eq!(survivor(&members, Some("c")).unwrap().name, "c");
        let said = survivor(&members, Some("d")).unwrap_err().to_string();
        assert!(said.contains("the members are a, b, c"), "{said}");
        let said = survivor(&members[2..], None).unwrap_err().to_string();
        assert!(said.contains("--member with one of c"), "{said}");
    }
}
