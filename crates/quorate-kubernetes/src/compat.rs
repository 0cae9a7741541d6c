//! Released methods that only the library still needs.

mod events;
mod renamed;

use std::{sync::Arc, time::Duration};

use quorate_api::{EtcdBackup, EtcdBackupStatus, EtcdMember, EtcdUserStatus, Tls};

use crate::{
    api_server::writes::ApiWriter,
    cache::store::{Identity, Key},
    controllers::queue::WorkQueue,
    error::CallError,
    platform::cluster::KubernetesPlatform,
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
