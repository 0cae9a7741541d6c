//! Released items that only the library still needs, and the text format in which guards describe a restore.

mod controllers;
mod events;
mod renamed;

use std::{sync::Arc, time::Duration};

use quorate_api::{DataRequest, EtcdBackup, EtcdBackupStatus, EtcdCluster, EtcdMember, EtcdUserStatus, Tls};
use quorate_engine::Platform;
use quorate_pki::Password;
use quorate_plan::{
    MissingRole,
    restore::Withdrawal,
    status::{ClusterStatus, ConditionType, Reason},
};

pub use self::controllers::{BackupController, ClusterController, run_backups, run_clusters};
use crate::{
    api_server::writes::ApiWriter,
    cache::store::{Identity, Key},
    controllers::queue::WorkQueue,
    error::{CallError, KubernetesError},
    platform::{cluster::KubernetesPlatform, restore::refusal},
    render::RestoreRequest,
};

#[doc(hidden)]
impl ApiWriter {
    pub async fn make_member(&self, member: &EtcdMember) -> Result<(), CallError> {
        self.create_member(&member.clone().into()).await
    }

    pub async fn make_backup(&self, backup: &EtcdBackup) -> Result<(), CallError> {
        self.create_backup(&backup.clone().into()).await
    }

    pub async fn show_backup(&self, backup: &EtcdBackup, status: &EtcdBackupStatus) -> Result<(), CallError> {
        self.write_backup_status(backup, status).await.map(drop)
    }

    pub async fn show_user(&self, user: &Identity, status: &EtcdUserStatus) -> Result<(), CallError> {
        self.write_user_status(user, status).await.map(drop)
    }
}

impl ApiWriter {
    /// Replaces the status of an EtcdCluster. Fields that only `old` has are removed.
    pub async fn show_status(
        &self,
        cluster: &Identity,
        status: &ClusterStatus,
        old: Option<&ClusterStatus>,
    ) -> Result<(), CallError> {
        let old = old.cloned().map(Into::into);
        self.write_status(cluster, &status.clone().into(), old.as_ref()).await
    }
}

impl WorkQueue {
    #[doc(hidden)]
    #[deprecated(note = "the member controller schedules its own retries")]
    pub fn requeue_member_after(self: &Arc<Self>, key: Key, pause: Duration) {
        let queue = Arc::clone(self);
        tokio::spawn(async move {
            tokio::time::sleep(pause).await;
            queue.enqueue_member(key);
        });
    }
}

/// Returns `spec.tls.rotationWindow`, for the released `Platform` trait.
pub fn rotation_window(platform: &KubernetesPlatform) -> Option<Duration> {
    Tls::rotation_window(platform.objects.cluster().ok()?.spec.tls.as_ref())
}

/// Returns a user's password as of the last observation, for the released `Platform` trait.
pub fn user_password(platform: &KubernetesPlatform, user: &str) -> Option<Password> {
    platform.user_passwords.lock().get(user).cloned()
}

/// The released `Platform::ensure`. The released trait cannot withdraw a restore that a guard has refused, report
/// the missing role or update a Pod in place, so this stage does all three.
///
/// # Errors
/// Fails if one of the cluster's objects cannot be written.
pub async fn ensure(platform: &KubernetesPlatform) -> Result<Vec<String>, KubernetesError> {
    let cluster = platform.objects.cluster()?;
    let lacks_role = cluster.status.as_ref().is_some_and(reports_missing_role);
    platform.set_missing_role(lacks_role.then_some(MissingRole { user: None }));

    if !cluster.spec.paused && RestoreRequest::from_cluster(&*cluster).is_some() {
        withdraw_refused_restore(platform).await?;
    }

    let mut unapplied = platform.ensure().await?;
    if cluster.spec.paused {
        return Ok(unapplied);
    }

    if let Err(error) = Box::pin(platform.update_all_in_place()).await {
        unapplied.push(error.to_string());
    }
    Ok(unapplied)
}

fn reports_missing_role(status: &ClusterStatus) -> bool {
    [ConditionType::Degraded, ConditionType::AuthReady]
        .into_iter()
        .any(|kind| status.reason(kind) == Some(Reason::RoleMissing))
}

async fn withdraw_refused_restore(platform: &KubernetesPlatform) -> Result<(), KubernetesError> {
    // The observation that follows this stage reports the error of this one.
    let Ok(observed) = Box::pin(platform.observe()).await else {
        return Ok(());
    };
    if observed.members.is_empty() {
        return Ok(());
    }

    if let Some((member, reason)) = observed.successor.as_ref().and_then(refusal) {
        platform.discard(&member).await?;
        platform.withdraw_restore(&Withdrawal::Source(reason)).await?;
    }
    Ok(())
}

/// Parses the request to replace a cluster's data, if there is one.
pub fn data_request(cluster: &EtcdCluster) -> Option<Result<DataRequest, serde_json::Error>> {
    let request = RestoreRequest::from_cluster(cluster)?;
    Some(request.map(|request| DataRequest { asked: request.asked, from: request.from.released }))
}

/// Splits a guard's description of a restore into its notes, each with its label.
pub fn restore_notes(description: &str) -> Vec<(Option<&str>, String)> {
    let mut notes: Vec<(_, String)> = Vec::new();
    for sentence in description.split(". ") {
        let labeled = sentence
            .split_once(": ")
            .filter(|(label, _)| label.chars().all(|c| c.is_ascii_lowercase()));
        match (labeled, notes.last_mut()) {
            (Some((label, note)), _) => notes.push((Some(label), note.to_owned())),
            (None, Some((_, note))) => note.extend([". ", sentence]),
            (None, None) => notes.push((None, sentence.to_owned())),
        }
    }

    notes
}

/// Adopts a volume as the released `Platform::adopt` does.
///
/// # Errors
/// Returns the error of the API server.
pub async fn adopt(
    platform: &KubernetesPlatform,
    name: &quorate_plan::MemberName,
    is_sole_volume: bool,
    transport: &quorate_plan::Transport,
) -> Result<(), KubernetesError> {
    let adoption = platform.released_adoption(transport)?;
    Platform::adopt(platform, name, is_sole_volume, &adoption).await
}
