//! One look at everything of a cluster. It writes nothing.

use std::{collections::BTreeSet, sync::Arc};

use futures::future::join_all;
use kube::ResourceExt;
use quorate_api::EtcdCluster;
use quorate_engine::Observed;
use quorate_plan::{Incarnation, MemberName, PeerDomain, Record, Scheme, Successor};

use super::{
    cluster::KubernetesPlatform,
    desired::desired,
    formed::{formed, record},
    observe_member::ObservedMember,
};
use crate::{
    cache::{
        cached::{ClaimView, MemberView},
        store::Key,
    },
    error::KubernetesError,
    labels, render,
};

impl KubernetesPlatform {
    /// What the engine is told of the cluster.
    pub(crate) async fn observe_cluster(&self) -> Result<Observed, KubernetesError> {
        let cluster = self.objects.cluster()?;
        self.check_join(&cluster)?;
        let members = self.objects.members();
        let mut desired = desired(&self.objects, &cluster)?;
        let record = record(&cluster);
        desired.users = self.shared.users.of_cluster(&cluster).filter(|_| record.open_join().is_none());
        let domain = PeerDomain(render::peer_domain(
            &self.objects.name,
            &self.objects.namespace,
            &self.shared.cluster_domain,
        ));
        let claims = self.objects.claims();
        let (own, former): (Vec<_>, Vec<_>) =
            claims.into_iter().partition(|claim| claim.cluster_uid.as_ref() == Some(&self.objects.uid));
        let volumes = self.volumes.observe(&self.objects.writer, &cluster, &members, &own).await;
        desired.not_applied.extend(volumes.refused);
        let certificates = self.shared.certificates(&cluster);
        let known = certificates.observe(&desired, &members, &self.requests).await;
        // Whatever the spec says now, authentication may be on from before. Members are looked after without it too.
        let unread = self.password.lock().is_none() && formed(&cluster).is_some();
        if unread && let Ok(found) = Box::pin(certificates.password()).await {
            *self.password.lock() = Some(found);
        }
        let credentials = certificates
            .credentials(&self.credentials, &known.own)?
            .with_password(self.password.lock().clone().flatten());
        known.outdated.into_iter().for_each(|member| self.shared.enqueue_member(member));
        self.note_readiness();
        let clients = if desired.tls.client.under_tls() { Scheme::Https } else { Scheme::Http };
        let looks = join_all(
            members
                .iter()
                .map(|one| self.observe_member(one, &cluster, clients, &domain, &volumes.misplaced)),
        )
        .await;
        desired.not_applied.extend(members.iter().filter_map(|one| self.deferred(one)));
        let name = |one: &ObservedMember| one.incarnation.name.clone();
        let endpoints = looks.iter().filter_map(|one| Some((name(one), one.endpoint.clone()?))).collect();
        let snapshots = looks.iter().flat_map(|one| one.snapshots.clone()).collect();
        let restored = looks.iter().find_map(|one| one.restored.clone());
        let ready_by_kubelet = looks.iter().filter(|one| one.ready).map(name).collect();
        let first_starts = looks.iter().filter(|one| one.first_start).map(name).collect();
        let mut incarnations: Vec<_> = looks.into_iter().map(|one| one.incarnation).collect();
        let unmanned = own.iter().filter(|claim| {
            !claim.identity.deleting && !members.iter().any(|one| one.identity.name == claim.identity.name)
        });
        let mut orphaned = BTreeSet::new();
        if formed(&cluster).is_some() {
            incarnations.extend(unmanned.map(|claim| self.orphan(claim, &domain, &desired)));
        } else {
            let former = former.iter().filter(|claim| !claim.identity.deleting).chain(unmanned);
            orphaned.extend(former.map(|claim| MemberName(claim.identity.name.clone())));
            orphaned.extend(
                self.objects.orphaned_members().iter().map(|one| MemberName(one.identity.name.clone())),
            );
        }
        let successor = successor(&cluster, &members, &mut incarnations);
        self.note_losses(&mut incarnations);
        incarnations.sort_by(|a, b| (a.created, &a.name).cmp(&(b.created, &b.name)));
        Ok(Observed {
            cluster: self.objects.name.clone(),
            uid: self.objects.uid.clone(),
            generation: cluster.metadata.generation,
            desired,
            record: Record { serial: serial(&cluster, &members, &own), ..record },
            incarnations,
            certificates: known.certificates,
            credentials,
            snapshots,
            orphaned_volumes: orphaned.into_iter().collect(),
            successor,
            backups: self
                .shared
                .backups
                .lock()
                .get(&Key::new(&self.objects.namespace, &self.objects.name))
                .cloned(),
            hosts: Vec::new(),
            restored,
            domain: Some(domain),
            endpoints,
            ready_by_kubelet,
            first_starts,
        })
    }

    /// What the kubelet puts off of a change of a member's Pod, in words.
    fn deferred(&self, member: &MemberView) -> Option<String> {
        let name = &member.identity.name;
        let pod = self.objects.pod(name)?;
        let (reason, why) = pod.unresized.as_ref()?;
        (reason == "Deferred").then(|| format!("{name} keeps its processor and memory for now: {why}"))
    }
}

/// The cluster that is to take the place of this one; its member is taken out of those of this one.
fn successor(
    cluster: &EtcdCluster,
    members: &[Arc<MemberView>],
    incarnations: &mut Vec<Incarnation>,
) -> Option<Successor> {
    formed(cluster)?;
    let request = render::data_request(cluster)?.ok()?;
    let next = members.iter().find(|one| render::succeeds(&one.object, cluster));
    let at = next.and_then(|next| incarnations.iter().position(|one| one.name.0 == next.identity.name));
    let member = at.map(|at| incarnations.remove(at));
    let volume = request.from.store.claim_name;
    let waits_for_volume = incarnations.iter().any(|one| Some(&one.name.0) == volume.as_ref());
    Some(Successor { member, waits_for_volume })
}

/// The newest serial that was given out.
fn serial(cluster: &EtcdCluster, members: &[Arc<MemberView>], claims: &[Arc<ClaimView>]) -> u64 {
    let written = cluster.annotations().get(labels::SERIAL).and_then(|text| text.parse().ok());
    let of_members = members.iter().map(|one| one.object.spec.serial.cast_unsigned());
    let of_claims = claims.iter().filter_map(|claim| claim.serial);
    of_members.chain(of_claims).chain(written).max().unwrap_or_default()
}
