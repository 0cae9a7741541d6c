//! Observes a cluster and its members. Writes nothing to the API server.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::future::join_all;
use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::EtcdCluster;
use quorate_plan::{
    Desired, MemberName, PeerDomain, PlatformKind, ProblemKind, Record, Scheme, Sides, backups::Backups,
    hosts::Host,
};
use quorate_reconciler::Observed;

use super::{
    cluster::KubernetesPlatform, formed::formed, inheritance, observe_member::ObservedMember,
    parsed::ParsedCluster, restore::successor,
};
use crate::{
    cache::{
        cached::{MemberView, PvcView, recorded_transport},
        store::Key,
    },
    certificates::{ClusterCertificates, ObservedCertificates},
    error::KubernetesError,
    labels, render,
};

impl KubernetesPlatform {
    /// Returns the observed state of the cluster for the reconciler.
    pub(crate) async fn observe_cluster(&self) -> Result<Observed, KubernetesError> {
        let parsed = self.begin_observation()?;
        let cluster = Arc::clone(&parsed.cluster);
        self.check_join(&cluster)?;

        let members = self.objects.members();
        let mut desired = parsed.desired.clone();
        desired.awaited_credentials = self.awaited_credentials();
        let record = parsed.record.clone();
        let domain = self.peer_domain();

        let pvcs = self.objects.pvcs();
        let (owned, former): (Vec<_>, Vec<_>) = pvcs
            .into_iter()
            .partition(|pvc| pvc.cluster_uid.as_ref() == Some(&self.objects.uid));
        let volumes = self.volumes.observe(&self.objects.writer, &cluster, &members, &owned).await;
        desired.report(ProblemKind::Denied, volumes.refused.iter().cloned());
        desired.report(ProblemKind::NotApplied, volumes.missing_class.clone());

        let certificates = self.shared.certificates(&cluster);
        let mut tls = self.observe_certificates(&certificates, &desired, &members).await;
        desired.ca_changes = tls.ca_changes;

        if record.cluster_id.is_some() {
            self.load_password(&certificates).await;
        }
        let users = Box::pin(self.desired_users(&cluster)).await;
        // Read second, so that a user lacks its UID only if it has just been deleted.
        desired.user_uids = self.user_uids();
        desired.users = if record.open_join().is_some() { None } else { users };

        let credentials = certificates
            .credentials(&self.credentials, &tls.operator_identities)?
            .with_password(self.password.lock().clone().flatten());
        for member in tls.outdated {
            self.shared.enqueue_member(member);
        }

        self.record_readiness();
        let without_pod = members
            .iter()
            .filter(|member| self.objects.pod(&member.identity.name).is_none());
        self.pod_gaps.record(&cluster, without_pod.map(Arc::as_ref), Timestamp::now());
        let clients = if desired.tls.client.under_tls() {
            Scheme::Https
        } else {
            Scheme::Http
        };
        let observations = join_all(
            members
                .iter()
                .map(|member| self.observe_member(member, &parsed, clients, &domain, &volumes.misplaced)),
        )
        .await;
        desired.report(ProblemKind::NotApplied, self.in_place.failure());
        desired.report(ProblemKind::Warning, ignored_variables_warning(&observations));
        desired
            .report(ProblemKind::Warning, observations.iter().filter_map(|member| member.old_guard.clone()));

        let name = |member: &ObservedMember| member.member.name.clone();
        let endpoints = observations
            .iter()
            .filter_map(|member| Some((name(member), member.endpoint.clone()?)))
            .collect();
        let snapshots = observations.iter().flat_map(|member| member.snapshots.clone()).collect();
        let restored = observations.iter().find_map(|member| member.restored.clone());
        let restored = restored.or_else(|| recorded_restore(&cluster));
        let restored = restored.map(|message| inheritance::with_note(message, &parsed));
        let ready_by_kubelet = observations.iter().filter(|member| member.ready).map(name).collect();
        let first_starts = observations.iter().filter(|member| member.first_start).map(name).collect();
        let mut hosts = distinct_hosts(&observations);

        let mut observed_members: Vec<_> =
            observations.into_iter().map(|observation| observation.member).collect();
        Box::pin(self.observe_former_data(&parsed, &members, &mut observed_members)).await;
        volumes.complete(&mut observed_members);
        if volumes.missing_class.is_none() {
            Box::pin(self.find_taken_room(&members, &hosts, &mut observed_members)).await;
        }

        desired.report(ProblemKind::NotApplied, self.unapplied_drain_policy());
        let refusal = self.refused_member(&observed_members, &desired);
        desired.problems.extend(refusal);

        let orphaned = if record.cluster_id.is_some() {
            // In a formed cluster, a PVC that has lost its EtcdMember still holds a member's data, so it counts as a
            // member.
            let orphans = without_member(&owned, &members).map(|pvc| self.orphan(pvc, &domain, &parsed));
            observed_members.extend(orphans);
            Box::pin(self.former_pvcs(&parsed)).await.into_iter().collect()
        } else {
            desired.former = Box::pin(self.observe_former_cluster(&cluster)).await?;
            self.leftovers_of_earlier_cluster(&owned, &former, &members)
        };

        // The Secrets of a former cluster are no problem while the backup has yet to decide about them.
        if desired.awaited_credentials.is_some() && record.cluster_id.is_none() && orphaned.is_empty() {
            tls.certificates = Sides::default();
        }

        let successor = successor(&parsed, &members, &mut observed_members);
        let backups = self.backups(&record);
        self.record_data_loss(&mut observed_members);

        if record.cluster_id.is_some() {
            let search =
                self.nodes
                    .alternative(&self.objects.writer, &hosts, &observed_members, self.is_idle());
            let alternative = Box::pin(search).await;
            hosts.extend(alternative);
        }

        observed_members.sort_by(|a, b| (a.created, &a.name).cmp(&(b.created, &b.name)));
        let key = Key::new(&self.objects.namespace, &self.objects.name);
        let backlog = self.shared.backlogs.lock().get(&key).copied();

        Ok(Observed {
            generation: cluster.metadata.generation,
            record: Record { serial: serial(&cluster, &members, &owned), ..record },
            configurations: parsed.configurations.clone(),
            members: observed_members,
            certificates: tls.certificates,
            credentials,
            snapshots,
            lacks_service: *self.lacks_service.lock(),
            pod_refusal: self.refusal_of(desired.pod.as_ref()),
            plaintext_volumes: orphaned
                .iter()
                .filter(|name| self.had_plaintext_peers(name))
                .cloned()
                .collect(),
            orphaned_volumes: orphaned.into_iter().collect(),
            successor,
            backups,
            hosts,
            restored,
            domain: Some(domain),
            endpoints,
            ready_by_kubelet,
            first_starts,
            backlog,
            user_passwords: self.user_passwords.lock().clone(),
            ..Observed::new(
                PlatformKind::Kubernetes,
                self.objects.name.clone(),
                self.objects.uid.clone(),
                desired,
            )
        })
    }

    /// Fixes the EtcdCluster for the rest of this pass. It is parsed again only if it changed during the first stage.
    fn begin_observation(&self) -> Result<Arc<ParsedCluster>, KubernetesError> {
        let version = &self.objects.cluster()?.metadata.resource_version;
        let ensured = self.ensured.lock().take();
        let parsed = match ensured {
            Some(parsed) if parsed.cluster.metadata.resource_version == *version => parsed,
            _ => ParsedCluster::from_cache(&self.objects)?,
        };

        *self.observed.lock() = Some(Arc::clone(&parsed));
        Ok(parsed)
    }

    fn peer_domain(&self) -> PeerDomain {
        let name = &self.objects.name;
        let namespace = &self.objects.namespace;
        PeerDomain(render::peer_domain(name, namespace, &self.shared.cluster_domain))
    }

    async fn observe_certificates(
        &self,
        certificates: &ClusterCertificates<'_>,
        desired: &Desired,
        members: &[Arc<MemberView>],
    ) -> ObservedCertificates {
        let reused = self.idleness.lock().certificates();
        match reused {
            // Without new identities, the operator keeps its client certificates.
            Some(certificates) => ObservedCertificates { certificates, ..Default::default() },
            None => certificates.observe(desired, members, &self.requests).await,
        }
    }

    /// Reads the admin password once, because authentication may still be enabled from an earlier spec. A failure does
    /// not stop the members from being managed.
    async fn load_password(&self, certificates: &ClusterCertificates<'_>) {
        if self.password.lock().is_some() {
            return;
        }

        if let Ok(password) = Box::pin(certificates.password()).await {
            *self.password.lock() = Some(password);
        }
    }

    /// Returns the reason why `spec.drainPolicy` has no effect, if it has none.
    fn unapplied_drain_policy(&self) -> Option<String> {
        if !self.moves_on_drain() || !self.nodes.is_forbidden() {
            return None;
        }

        Some(
            "spec.drainPolicy is not applied, because the operator may not read nodes; set rbac.clusterReads in the \
             operator's chart"
                .into(),
        )
    }

    /// Returns the names of the PVCs and EtcdMembers that an earlier cluster has left to one that has not formed yet.
    fn leftovers_of_earlier_cluster(
        &self,
        owned: &[Arc<PvcView>],
        former: &[Arc<PvcView>],
        members: &[Arc<MemberView>],
    ) -> BTreeSet<MemberName> {
        let former_pvcs = former.iter().filter(|pvc| !self.objects.is_vanishing(pvc));
        let mut names = BTreeSet::new();
        for pvc in former_pvcs.chain(without_member(owned, members)) {
            names.insert(MemberName(pvc.identity.name.clone()));
        }

        for member in self.objects.orphaned_members() {
            names.insert(MemberName(member.identity.name.clone()));
        }

        names
    }

    fn had_plaintext_peers(&self, volume: &MemberName) -> bool {
        let Some(pvc) = self.objects.pvc(&volume.0) else {
            return false;
        };
        recorded_transport(&pvc).is_some_and(|transport| transport.peer.listen.has(Scheme::Http))
    }

    fn backups(&self, record: &Record) -> Option<Backups> {
        let key = Key::new(&self.objects.namespace, &self.objects.name);
        let backups = self.shared.backups.lock().get(&key).cloned()?;

        // The backup controller learns of a new cluster ID only from the status.
        Some(backups.checked(record.cluster_id, None))
    }
}

/// Returns the PVCs that have no EtcdMember and are not being deleted.
fn without_member<'a>(
    pvcs: &'a [Arc<PvcView>],
    members: &[Arc<MemberView>],
) -> impl Iterator<Item = &'a Arc<PvcView>> {
    let has_member = |pvc: &PvcView| members.iter().any(|member| member.identity.name == pvc.identity.name);
    pvcs.iter().filter(move |pvc| !pvc.identity.deleting && !has_member(pvc))
}

/// Returns the members' nodes, sorted by name.
fn distinct_hosts(members: &[ObservedMember]) -> Vec<Host> {
    let by_name: BTreeMap<_, _> = members
        .iter()
        .filter_map(|member| member.host.clone())
        .map(|host| (host.name.clone(), host))
        .collect();
    by_name.into_values().collect()
}

/// Names the `ETCD_*` variables that the spec does not show, because they come from `envFrom`, the image or a webhook.
fn ignored_variables_warning(members: &[ObservedMember]) -> Option<String> {
    let names: BTreeSet<_> = members
        .iter()
        .flat_map(|member| &member.ignored_variables)
        .map(String::as_str)
        .collect();
    if names.is_empty() {
        return None;
    }

    Some(format!(
        "the etcd container's environment has {}, but ETCD_* variables are ignored, so use spec.etcd instead",
        Vec::from_iter(names).join(", ")
    ))
}

/// Returns the description of the restore that the current etcd cluster came from.
fn recorded_restore(cluster: &EtcdCluster) -> Option<String> {
    let (id, message) = cluster.annotations().get(labels::RESTORED)?.split_once('/')?;
    (id == formed(cluster)?.to_string()).then(|| message.to_owned())
}

/// Returns the highest member serial that has been assigned.
fn serial(cluster: &EtcdCluster, members: &[Arc<MemberView>], pvcs: &[Arc<PvcView>]) -> u64 {
    let recorded = cluster.annotations().get(labels::SERIAL).and_then(|text| text.parse().ok());
    let member_serials = members.iter().map(|member| member.object.spec.serial.cast_unsigned());
    let pvc_serials = pvcs.iter().filter_map(|pvc| pvc.serial);
    member_serials.chain(pvc_serials).chain(recorded).max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_recorded_restore_describes_only_its_own_cluster_id() {
        let shown = |formed: &str| {
            let annotations = json!({ labels::FORMED: formed, labels::RESTORED: "1a/restored: s3://a/b" });
            let metadata = json!({ "name": "demo", "uid": "u", "annotations": annotations });
            let cluster = json!({ "metadata": metadata, "spec": { "size": 3 } });
            recorded_restore(&serde_json::from_value(cluster).unwrap())
        };
        assert_eq!(shown("u/1a").as_deref(), Some("restored: s3://a/b"));
        assert_eq!((shown("u/2b"), shown("")), (None, None));
    }
}
