//! Asks the guards where the data of a cluster that is forming came from.

use futures::future::join_all;
use quorate_api::{EtcdCluster, added};
use quorate_backup::timeline::{Intent, Provenance};

use super::{cluster::KubernetesPlatform, formed::formed};
use crate::{error::KubernetesError, render};

impl KubernetesPlatform {
    /// Returns the description and the lineage of the restored data, if the only member was created for a restore.
    /// A guard up to 08effe3 has only the description.
    pub(super) async fn restored_data(
        &self,
        cluster: &EtcdCluster,
    ) -> Result<(Option<String>, Option<Provenance>), KubernetesError> {
        let (members, guards) = (self.objects.members(), &self.shared.guards);
        if let [member] = members.as_slice()
            && member.object.spec.restores.is_some()
        {
            let stale = || KubernetesError::Stale { member: member.identity.name.clone() };
            let pod = self.objects.pod(&member.identity.name).ok_or_else(stale)?;
            let (guard, _) = guards.query(&pod).await.ok_or_else(stale)?;
            let added: added::Member = self.shared.writer.stores.members.added(&member.identity.key());
            let intent = Some(render::intent(cluster, added.spec.restores.drill));
            let lineage = guards.lineage(&pod).await.ok_or_else(stale)?;
            return Ok((guard.restored, lineage.map(|lineage| Provenance { lineage, intent })));
        }
        let adopts = cluster.spec.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.adopt);
        if !adopts || formed(cluster).is_some() {
            return Ok((None, None));
        }
        // The annotations were deleted with the previous EtcdCluster, but a restored volume keeps its lineage.
        let pods: Vec<_> =
            members.iter().filter_map(|member| self.objects.pod(&member.identity.name)).collect();
        let responses = join_all(pods.iter().map(|pod| guards.lineage(pod))).await;
        let lineage = responses.into_iter().find_map(Option::flatten);
        Ok((None, lineage.map(|lineage| Provenance { lineage, intent: Some(Intent::Independent) })))
    }
}
