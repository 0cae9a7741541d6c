//! Asks a member's guard for the snapshot before a minor version change.

use quorate_member::guard::protocol::{TakeSealedSnapshot, TakeSnapshot};
use quorate_plan::{MemberName, Scheme, version::Minor};

use super::cluster::KubernetesPlatform;
use crate::error::KubernetesError;

impl KubernetesPlatform {
    pub(super) async fn request_snapshot(&self, name: &MemberName, to: Minor) -> Result<(), KubernetesError> {
        let member = self.objects.existing_member(name)?;
        let pod = self.objects.pod(&name.0);
        let guards = &self.shared.guards;
        let uid = &member.identity.uid;
        let password = self.password.lock().clone().flatten();

        // Requests to the guard are unencrypted, so the password is sent as it is only if etcd receives it that way too.
        if !member.object.spec.transport.client.listen.has(Scheme::Http) {
            let cluster = self.parsed()?.cluster.clone();
            let credentials = self.shared.certificates(&cluster).seal_credentials(&name.0, password).await?;
            let request = TakeSealedSnapshot { credentials, to };
            return Ok(guards.sealed_snapshot(pod.as_deref(), &name.0, uid, &request).await?);
        }

        let request = TakeSnapshot { to, password };
        Ok(guards.snapshot(pod.as_deref(), &name.0, uid, &request).await?)
    }
}
