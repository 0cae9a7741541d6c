//! Asks a member's guard for the snapshot before a minor version change.

use quorate_member::guard::protocol::{TakeSealedSnapshot, TakeSnapshot};
use quorate_plan::{Desired, Drift, DriftCause, Incarnation, MemberName, Scheme, version::Minor};

use super::cluster::KubernetesPlatform;
use crate::error::{GuardError, KubernetesError};

impl KubernetesPlatform {
    pub(super) async fn request_snapshot(&self, name: &MemberName, to: Minor) -> Result<(), KubernetesError> {
        let (member, pod) = (self.objects.existing_member(name)?, self.objects.pod(&name.0));
        let (guards, uid) = (&self.shared.guards, &member.identity.uid);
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
        Ok(guards
            .snapshot(pod.as_deref(), &name.0, uid, &TakeSnapshot { to, password })
            .await?)
    }

    /// Defers the version change until the Pod whose guard could not take the snapshot has been recreated.
    pub(super) fn renew_old_guard(&self, desired: &mut Desired, members: &mut [Incarnation]) {
        let Some(uid) = self.old_guard.lock().clone() else {
            return;
        };
        let is_old = |member: &&mut Incarnation| {
            member.version.minor() != desired.version.minor()
                && self.objects.pod(&member.name.0).is_some_and(|pod| pod.identity.uid == uid)
        };
        match members.iter_mut().find(is_old) {
            Some(member) => {
                let message = format!("a newer guard must take the snapshot before etcd {}", desired.version);
                member.drift = Some(Drift::new(DriftCause::Guard, message));
                desired.version = member.version;
            }
            None => *self.old_guard.lock() = None,
        }
    }
}
