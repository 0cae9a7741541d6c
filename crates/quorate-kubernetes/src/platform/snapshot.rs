//! Asks a member's guard for the snapshot before a minor version change.

use quorate_member::guard::protocol::{TakeSealedSnapshot, TakeSnapshot};
use quorate_plan::{Desired, Drift, DriftCause, Member, MemberName, Scheme, version::Minor};

use super::cluster::KubernetesPlatform;
use crate::error::{GuardError, KubernetesError};

impl KubernetesPlatform {
    pub(super) async fn request_snapshot(&self, name: &MemberName, to: Minor) -> Result<(), KubernetesError> {
        let member = self.objects.existing_member(name)?;
        let pod = self.objects.pod(&name.0);
        let guards = &self.shared.guards;
        let uid = &member.identity.uid;
        let mut password = self.password.lock().clone().flatten();

        // Requests to the guard are unencrypted, so the password is sent as it is only if etcd receives it that way too.
        if !member.object.spec.transport.client.listen.has(Scheme::Http) {
            let cluster = self.parsed()?.cluster.clone();
            let credentials = self
                .shared
                .certificates(&cluster)
                .seal_credentials(&name.0, password.take())
                .await?;
            let request = TakeSealedSnapshot { credentials, to };

            let store = self.shared.users.in_etcd.lock().get(&self.objects.uid).cloned();
            match guards.sealed_snapshot(pod.as_deref(), &name.0, uid, &request).await {
                Err(GuardError::Older(_)) if store.is_some_and(|store| store.enabled) => {
                    *self.old_guard.lock() = pod.map(|pod| pod.identity.uid.clone());
                    return Ok(());
                }
                // Without authentication, the member's own certificate is enough.
                Err(GuardError::Older(_)) => {}
                result => return Ok(result?),
            }
        }

        let request = TakeSnapshot { to, password };
        Ok(guards.snapshot(pod.as_deref(), &name.0, uid, &request).await?)
    }

    /// Defers the version change until the Pod whose guard could not take the snapshot has been recreated.
    pub(super) fn renew_old_guard(&self, desired: &mut Desired, members: &mut [Member]) {
        let Some(uid) = self.old_guard.lock().clone() else {
            return;
        };

        let member = members.iter_mut().find(|member| {
            member.version.minor() != desired.version.minor()
                && self.objects.pod(&member.name.0).is_some_and(|pod| pod.identity.uid == uid)
        });
        let Some(member) = member else {
            *self.old_guard.lock() = None;
            return;
        };

        let message = format!("a newer guard must take the snapshot before etcd {}", desired.version);
        member.drift = Some(Drift::new(DriftCause::Guard, message));
        desired.version = member.version;
    }
}
