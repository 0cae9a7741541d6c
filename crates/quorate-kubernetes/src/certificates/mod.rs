//! Certificates of clusters on Kubernetes, in Secrets of their own namespaces:
//!
//! * `<cluster>-peer-ca`, `<cluster>-client-ca`: the authorities of a side, see [`quorate_pki::Authorities`];
//! * `<member>-tls`: what is mounted into a member's Pod, see [`quorate_member::guard::protocol`];
//! * `<cluster>-client`: a certificate for clients, and whom they are to trust;
//! * `<cluster>-login`: a user and a password in its place, in plain text;
//! * `<user>-etcd`: the same for one EtcdUser, in its namespace.
//!
//! What others make (the modes Secret and CertManager) is copied into those of members and clients, once it is seen to be of use: whatever
//! becomes of the original, members and clients have something that works.
//!
//! The cluster controller keeps the authorities and the Secret for clients, the member controller the Secret of each member.

mod authorities;
mod cert_manager;
mod entries;
mod external;
mod leaves;
mod login;
mod secrets;
mod source;
mod users;

use std::{sync::Arc, time::Duration};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;

pub(super) use cert_manager::CertificateRequests;
use entries::{CLIENT_FILES, Files};
use secrets::{FRESH, KNOWN};
pub use secrets::{SecretView, Secrets};
pub(super) use users::UserSource;

use quorate_api::{EtcdCluster, Tls};
use quorate_etcd::{Credentials, OperatorCredentials, OperatorIdentity};
use quorate_pki::Entries;
use quorate_plan::{
    Desired, Policy, Side, Sides,
    certificates::{Certificates, Source},
};

use super::{
    cache::{cached::MemberView, store::Key},
    error::KubernetesError,
    labels,
    render::{self, Held},
};

/// The certificates of one cluster, and the Secrets that they are kept in.
#[derive(Clone, Copy)]
pub(super) struct ClusterCertificates<'c> {
    pub(super) secrets: &'c Secrets,
    pub(super) cluster: &'c EtcdCluster,
    /// The domain of the Kubernetes cluster.
    pub(super) cluster_domain: &'c str,
}

/// What is known of the certificates of a cluster.
#[derive(Default)]
pub(super) struct Known {
    /// What the operator talks to members with.
    pub(super) own: Sides<OperatorIdentity>,
    /// What the plan is told.
    pub(super) certificates: Sides<Certificates>,
    /// The members whose Secrets are not as they should be.
    pub(super) outdated: Vec<Key>,
}

/// Whether a Secret was made for the cluster, or for the member, with this UID. One that lost its label still has its owner.
fn is_own(secret: &SecretView, uid: &str) -> bool {
    [&secret.cluster_uid, &secret.owner].into_iter().flatten().any(|one| one == uid)
}

/// Whether a Secret was made for a member.
fn is_of_member(secret: &SecretView, member: &MemberView) -> bool {
    is_own(secret, &member.object.spec.cluster_uid) || is_own(secret, &member.identity.uid)
}

fn foreign(name: &str) -> String {
    format!(
        "Secret {name} is there and is not this cluster's (its label {} has another value, or none); it is left as it is: \
         set spec.bootstrap.adopt to true if it is of a former cluster that is to come back, or else delete or rename it, or \
         rename the cluster",
        labels::CLUSTER_UID
    )
}

impl ClusterCertificates<'_> {
    fn namespace(&self) -> String {
        self.cluster.namespace().unwrap_or_default()
    }

    fn uid(&self) -> String {
        self.cluster.uid().unwrap_or_default()
    }

    /// A Secret of the cluster's namespace, as it was at most so long ago.
    async fn secret(&self, name: &str, age: Duration) -> Result<Option<SecretView>, KubernetesError> {
        Ok(self.secrets.get(&self.namespace(), name, age).await?)
    }

    /// Makes what a member's Secret has to hold, before its Pod is made and whenever it is due.
    pub(super) async fn ensure_member_secret(&self, member: &MemberView) -> Result<(), KubernetesError> {
        if leaves::sides(&member.object).next().is_none() {
            return Ok(());
        }
        let (peer, client) = futures::join!(self.source(Side::Peer, KNOWN), self.source(Side::Client, KNOWN));
        let known = Sides { peer, client };
        let holder = &member.identity.name;
        let name = labels::member_secret(holder);
        let found = self.secret(&name, KNOWN).await?;
        if found.as_ref().is_some_and(|secret| !is_of_member(secret, member)) {
            return Err(KubernetesError::Foreign { kind: "Secret", name });
        }
        let held = found.as_ref().map(|secret| secret.held.clone()).unwrap_or_default();
        let (cluster, namespace) = (&member.object.spec.cluster, &member.identity.namespace);
        let outside = self.names_from_outside().await?;
        let names = |side| {
            let mut names = render::certificate_names(cluster, namespace, self.cluster_domain, holder, side);
            names.extend(outside.iter().filter(|_| side == Side::Client).cloned());
            names
        };
        let life = Policy::kubernetes().leaf_life;
        let entries = leaves::of_member(&member.object, &held, &known, names, Timestamp::now(), life)?;
        let make = |held| render::member_secret(&member.object, name.clone(), held);
        self.write(found.as_ref(), entries, make).await
    }

    /// The extra names of the spec, and the addresses of a load balancer for clients.
    async fn names_from_outside(&self) -> Result<Vec<String>, KubernetesError> {
        let spec = &self.cluster.spec;
        let mut names = Tls::extra_names(spec.tls.as_ref());
        let kind =
            spec.services.as_ref().and_then(|services| services.client.as_ref()?.pointer("/spec/type"));
        if kind.is_some_and(|kind| kind == "LoadBalancer") {
            let service = labels::client_service(&self.cluster.name_any());
            names.extend(self.secrets.writer.load_balancer(&self.namespace(), &service).await?);
        }
        Ok(names)
    }

    /// Keeps the Secret for clients, as long as clients are to talk under TLS.
    pub(super) async fn ensure_client_secret(&self, desired: &Desired) -> Result<(), KubernetesError> {
        if desired.tls.client == Source::None {
            return Ok(());
        }
        let source = self.source(Side::Client, FRESH).await;
        let name = labels::client_secret(&self.cluster.name_any());
        let found = self.secret(&name, FRESH).await?;
        // The condition says so; members go on.
        let nobody = source.authorities.issuer().is_none() && source.clients.is_none();
        if nobody || found.as_ref().is_some_and(|secret| !is_own(secret, &self.uid())) {
            return Ok(());
        }
        let held = found.as_ref().map(|secret| secret.held.clone()).unwrap_or_default();
        let entries = leaves::of_clients(&held, &source, Timestamp::now(), Policy::kubernetes().leaf_life)?;
        let make = |held| render::client_secret(self.cluster, name.clone(), held);
        self.write(found.as_ref(), entries, make).await
    }

    /// Writes entries of a Secret, which is made when it is not there.
    async fn write(
        &self,
        found: Option<&SecretView>,
        entries: Entries,
        make: impl FnOnce(Held) -> Secret,
    ) -> Result<(), KubernetesError> {
        match found {
            _ if entries.is_empty() => Ok(()),
            Some(secret) => Ok(self.secrets.change(&secret.identity, &entries).await?),
            None => {
                let held = entries.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
                Ok(self.secrets.make(&make(held)).await?)
            }
        }
    }

    /// What is known of the certificates, of each side that is to be under TLS or has a member that is.
    pub(super) async fn observe(
        &self,
        desired: &Desired,
        members: &[Arc<MemberView>],
        requests: &CertificateRequests,
    ) -> Known {
        let mut known = Known::default();
        // One after the other: both sides of a member are in one Secret, which is read once then.
        for side in Side::ALL {
            self.observe_side(desired, members, side, &mut known).await;
        }
        if let Some(why) = requests.problem().filter(|_| !self.cluster.spec.paused) {
            for side in render::issued_sides(self.cluster) {
                known.certificates.get_mut(side).problem = Some(why.clone());
            }
        }
        known
    }

    async fn observe_side(
        &self,
        desired: &Desired,
        members: &[Arc<MemberView>],
        side: Side,
        known: &mut Known,
    ) {
        let listening: Vec<_> =
            members.iter().filter(|one| leaves::sides(&one.object).any(|of| of == side)).collect();
        if *desired.tls.get(side) == Source::None && listening.is_empty() {
            return;
        }
        let source = self.source(side, FRESH).await;
        let mut certificates = source.authorities.observed();
        certificates.shortcoming.clone_from(&source.shortcoming);
        let mut kept = None;
        for member in listening {
            let holder = &member.identity.name;
            let name = labels::member_secret(holder);
            match self.secret(&name, FRESH).await {
                Ok(Some(secret)) if !is_of_member(&secret, member) => {
                    certificates.problem.get_or_insert_with(|| foreign(&name));
                }
                Ok(secret) => {
                    let held = secret.map(|secret| secret.held).unwrap_or_default();
                    let leaf = leaves::seen(holder, &held, side, &source.authorities);
                    if leaf.is_none() || source.hands_on_another(&held, side) {
                        known.outdated.push(member.identity.key());
                    }
                    certificates.leaves.extend(leaf);
                    if side == Side::Peer {
                        kept = kept.or_else(|| Files::of_member(side).of(&held));
                    }
                }
                Err(error) => {
                    certificates
                        .problem
                        .get_or_insert_with(|| format!("Secret {name} can't be read: {error}"));
                }
            }
        }
        if side == Side::Client {
            let name = labels::client_secret(&self.cluster.name_any());
            if let Ok(Some(secret)) = self.secret(&name, FRESH).await {
                if is_own(&secret, &self.uid()) {
                    certificates.leaves.extend(leaves::seen_of_clients(&secret.held, &source.authorities));
                    kept = CLIENT_FILES.of(&secret.held);
                } else {
                    certificates.problem.get_or_insert_with(|| foreign(&name));
                }
            }
        }
        *known.own.get_mut(side) = source.operator_identity(kept);
        *known.certificates.get_mut(side) = certificates;
    }

    /// How members are talked to.
    pub(super) fn credentials(
        &self,
        made: &OperatorCredentials,
        own: &Sides<OperatorIdentity>,
    ) -> Result<Credentials, KubernetesError> {
        let (name, namespace, domain) = (self.cluster.name_any(), self.namespace(), self.cluster_domain);
        let names = Sides {
            peer: render::peer_domain(&name, &namespace, domain),
            client: format!("{}.{namespace}.svc.{domain}", labels::client_service(&name)),
        };
        Ok(made.credentials(own, &names, Policy::kubernetes().leaf_life)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cache::store::Identity;

    #[test]
    fn a_secret_that_lost_its_label_still_has_its_owner() {
        for (case, label, owner, expected) in [
            ("its own", Some("c"), Some("c"), true),
            ("without its label", None, Some("c"), true),
            ("without its owner", Some("c"), None, true),
            ("a former cluster's", Some("old"), Some("old"), false),
            ("a person's", None, None, false),
        ] {
            let (cluster_uid, owner) = (label.map(str::to_owned), owner.map(str::to_owned));
            let secret =
                SecretView { identity: Identity::default(), cluster_uid, owner, held: Held::default() };
            assert_eq!(is_own(&secret, "c"), expected, "{case}");
        }
    }
}
