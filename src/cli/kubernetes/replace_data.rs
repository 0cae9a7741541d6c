//! `quorate restore` and `quorate recover` on Kubernetes: what a cluster is to go on with is written on its EtcdCluster, and the
//! operator does it.

use std::time::Duration;

use jiff::Timestamp;
use kube::ResourceExt;
use serde_json::Value;

use super::server::{Cluster, Server, backup_policy};
use crate::{
    api::{BackupSource, BackupStore, DataRequest, validate},
    cli::{
        backup::{
            recover::{DURING_A_JOIN, RecoverArgs, loss},
            restore::{RestoreArgs, confirm, warn_of_join},
        },
        exit::{self, CommandError, ExitCode},
    },
    plan::status::{MemberStatus, backups::RESTORED},
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// `quorate restore`.
pub(in crate::cli) async fn restore(args: &RestoreArgs) -> Result<(), CommandError> {
    let server = Server::of(&args.which.target).await?;
    let cluster = server.cluster(args.which.cluster.as_deref()).await?;
    let from = args
        .source(&format!("{}/{}", server.namespace, cluster.name_any()), backup_policy(&cluster).as_ref())?;
    let problems = validate::check_source(&from);
    if !problems.is_empty() {
        return Err(CommandError::refused(&problems));
    }
    warn_of_join(cluster.status.as_ref().is_some_and(|status| status.joining().is_some()));
    let mut place =
        from.store.address(&format!("claim {}", from.store.claim_name.as_deref().unwrap_or_default()));
    place.extend(from.cluster.as_ref().map(|cluster| format!(", of cluster {cluster}")));
    place.extend(
        from.at.as_ref().map(|at| format!(", as of {at} or the last moment before that the store has")),
    );
    let former = if in_empty_dirs(&cluster) {
        "its data, which is in emptyDir volumes, is DELETED"
    } else {
        "its volumes are set aside, not deleted"
    };
    let what = format!(
        "the data of EtcdCluster {} in namespace {} will be replaced by that of {place}. The cluster serves what it has until a \
         new member serves the other data; then {former}",
        cluster.name_any(),
        server.namespace
    );
    confirm(&what, args.yes)?;
    replace(&server, &cluster, from).await
}

/// `quorate recover`.
pub(in crate::cli) async fn recover(args: &RecoverArgs) -> Result<(), CommandError> {
    let server = Server::of(&args.which.target).await?;
    let cluster = server.cluster(args.which.cluster.as_deref()).await?;
    let name = cluster.name_any();
    let status = cluster.status.clone().unwrap_or_default();
    if status.is("Available") {
        let message =
            format!("EtcdCluster {name} serves: a quorum is there; take a backup (`quorate backup`)");
        return Err(CommandError::new(ExitCode::Refused, message));
    }
    if status.joining().is_some() {
        return Err(CommandError::new(ExitCode::Refused, DURING_A_JOIN));
    }
    if in_empty_dirs(&cluster) {
        let message = format!(
            "the members of {name} keep their data in emptyDir volumes, which nobody else can read: take `etcdctl snapshot save` \
             from one that runs, or restore a backup"
        );
        return Err(CommandError::new(ExitCode::Refused, message));
    }
    let survivor = survivor(&status.members, args.member.as_deref())?;
    let others = status.members.iter().filter(|one| one.name != survivor.name).map(described);
    let what = format!(
        "{}. Cluster {name} will go on with the data of {}; {}. Do it only if the others never come back: {}. All volumes \
         are set aside, not deleted",
        status.condition("QuorumLost").map_or("there is no quorum", |one| one.message.trim_end_matches('.')),
        described(survivor),
        loss(status.revision, status.backup.as_ref()),
        others.collect::<Vec<_>>().join(", "),
    );
    confirm(&what, args.yes)?;
    let store = BackupStore { claim_name: Some(survivor.name.clone()), ..BackupStore::default() };
    replace(&server, &cluster, BackupSource { store, ..BackupSource::default() }).await
}

fn in_empty_dirs(cluster: &Cluster) -> bool {
    cluster.spec.pointer("/storage/emptyDir").is_some_and(|dir| !dir.is_null())
}

/// The member that was named, or the one that knows most by what it says.
fn survivor<'m>(members: &'m [MemberStatus], named: Option<&str>) -> Result<&'m MemberStatus, CommandError> {
    let found = match named {
        Some(name) => members.iter().find(|one| one.name == name),
        None => members.iter().filter(|one| one.raft_index.is_some()).max_by_key(|one| one.raft_index),
    };
    found.ok_or_else(|| {
        let names: Vec<_> = members.iter().map(|one| one.name.as_str()).collect();
        let message = match named {
            Some(name) => format!("there is no member {name}; there are {}", names.join(", ")),
            None => format!("no member says what it has: choose one with --member, of {}", names.join(", ")),
        };
        CommandError::new(ExitCode::NotFound, message)
    })
}

fn described(one: &MemberStatus) -> String {
    let index = one.raft_index.map(|index| format!("raft index {index}"));
    let detail = index.or_else(|| one.message.clone()).unwrap_or_else(|| one.role.clone());
    format!("{} ({detail})", one.name)
}

async fn replace(server: &Server, cluster: &Cluster, from: BackupSource) -> Result<(), CommandError> {
    let name = cluster.name_any();
    let before = cluster.status.as_ref().and_then(|status| status.cluster_id.clone());
    let request = DataRequest { asked: Timestamp::now().to_string(), from };
    server.ask_for_data(cluster, &request).await?;
    exit::note("the operator does it; it goes on if this command is stopped");
    let mut said = String::new();
    loop {
        let now = server.cluster(Some(&name)).await?;
        let paused = now.spec.get("paused").and_then(Value::as_bool) == Some(true);
        let status = now.status.unwrap_or_default();
        if status.cluster_id != before && status.is("Ready") {
            if let Some(restored) = status.condition(RESTORED) {
                exit::print(&format!("{}\n", restored.message))?;
            }
            return exit::print(&format!(
                "cluster   {name} has the data, and the new ID {}\nbefore    the former volumes: kubectl get pvc -n {} -l \
                 quorate.dev/former-data-of={name}; delete them when you are sure\n",
                status.cluster_id.unwrap_or_default(),
                server.namespace
            ));
        }
        let reason = match (&status.operation, paused) {
            (_, true) => "EtcdCluster is paused (spec.paused): nothing happens before that ends",
            (Some(operation), _) => operation.reason.as_str(),
            (None, _) => "",
        };
        if !reason.is_empty() && reason != said {
            exit::note(reason);
            reason.clone_into(&mut said);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_member_that_knows_most_survives() {
        let member = |name: &str, raft_index| MemberStatus {
            name: name.to_owned(),
            raft_index,
            ..MemberStatus::default()
        };
        let members = [member("a", Some(7)), member("b", Some(9)), member("c", None)];
        assert_eq!(survivor(&members, None).unwrap().name, "b");
        assert_eq!(survivor(&members, Some("c")).unwrap().name, "c");
        let said = survivor(&members, Some("d")).unwrap_err().to_string();
        assert!(said.contains("there are a, b, c"), "{said}");
        let said = survivor(&members[2..], None).unwrap_err().to_string();
        assert!(said.contains("--member, of c"), "{said}");
    }
}
