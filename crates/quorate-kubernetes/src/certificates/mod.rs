//! Manages a cluster's certificates and credentials, which are stored in these Secrets:
//!
//! * `<cluster>-peer-ca`, `<cluster>-client-ca`: the peer and client CAs (see [`quorate_pki::CaSet`]).
//! * `<cluster>-tls-source`: a copy of the external certificates that are in use (see [`transition`]).
//! * `<member>-tls`: the files mounted into a member's Pod (see [`quorate_member::guard::protocol`]).
//! * `<cluster>-client`: a client certificate, its key and the CA bundle.
//! * `<cluster>-login`: the admin user name and password, which replace that certificate without TLS.
//! * `<cluster>-backup-key`: the key that masks the digests in encrypted backups.
//! * `<user>-etcd`: the credentials of an EtcdUser. This Secret is in the user's namespace, the others are in
//!   the cluster's.
//!
//! External certificates (the modes `Secret` and `CertManager`) are validated and then copied into the member
//! and client Secrets. Members and clients therefore keep working if the original is deleted or damaged.
//!
//! The cluster controller manages the CA and client Secrets. The member controller manages member Secrets.

mod admin_credentials;
mod authorities;
mod cert_manager;
mod entries;
mod external;
mod from_backup;
mod handshake;
mod leaves;
mod member_secret;
mod secrets;
mod source;
mod source_record;
mod transition;
mod trial;
mod users;

use std::{collections::BTreeMap, sync::Arc};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use parking_lot::Mutex;

pub(super) use cert_manager::CertificateRequests;
use entries::{CLIENT_ENTRIES, EntryNames};
pub(crate) use secrets::SecretView;
pub(crate) use secrets::Secrets;
use source::CertificateSource;
pub(super) use users::{UserError, UserInputs, UserSecretState, UserSource};

use quorate_api::{BackupPolicy, EtcdCluster};
use quorate_etcd::{Credentials, Identity, OperatorCredentials, OperatorIdentity};
use quorate_pki::{Entries, Password};
use quorate_plan::{
    Desired, Policy, Side, Sides,
    certificates::{CaChange, Certificates, Source},
    gateway,
};

use super::{
    cache::{cached::MemberView, store::Key},
    error::{KubernetesError, unworkable},
    labels,
    render::{self, SecretData},
};

/// Access to the certificate Secrets of one cluster.
#[derive(Clone, Copy)]
pub(super) struct ClusterCertificates<'c> {
    pub(super) secrets: &'c Secrets,
    pub(super) cluster: &'c EtcdCluster,
    /// The DNS domain of the Kubernetes cluster.
    pub(super) cluster_domain: &'c str,
    /// Whether etcd refuses the operator, so that another client certificate can only help.
    pub(super) lacks_role: bool,
    /// The failed [`trial`]s of each member.
    pub(super) rejected: &'c Mutex<BTreeMap<Key, Sides<Option<String>>>>,
}

/// The observed state of a cluster's certificates.
#[derive(Default)]
pub(super) struct ObservedCertificates {
    /// The identities with which the operator connects to members.
    pub(super) operator_identities: Sides<OperatorIdentity>,
    /// The input for the planner.
    pub(super) certificates: Sides<Certificates>,
    pub(super) ca_changes: Sides<Option<Box<CaChange>>>,
    /// The members whose Secrets need an update.
    pub(super) outdated: Vec<Key>,
}

/// Returns whether a Secret belongs to the cluster or member with this UID. Either the label or the owner
/// reference is enough.
fn is_owned(secret: &SecretView, uid: &str) -> bool {
    secret.cluster_uid.as_deref() == Some(uid) || secret.owner.as_deref() == Some(uid)
}

/// Returns whether a Secret belongs to a member or to the member's cluster.
fn is_of_member(secret: &SecretView, member: &MemberView) -> bool {
    is_owned(secret, &member.object.spec.cluster_uid) || is_owned(secret, &member.identity.uid)
}

impl ClusterCertificates<'_> {
    fn foreign_secret_message(&self, name: &str, secret: &SecretView) -> String {
        let is_adopting = self.cluster.spec.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.adopt);
        let adoption = if secret.cluster_uid.is_some() && !is_adopting {
            "set spec.bootstrap.adopt to true to bring back the former cluster that it belongs to, or else "
        } else {
            ""
        };

        format!(
            "Secret {name} already exists and does not belong to this cluster (label {} is missing or differs), \
             so it is left unchanged; {adoption}delete or rename the Secret, or rename the cluster",
            labels::CLUSTER_UID
        )
    }

    fn namespace(&self) -> String {
        self.cluster.namespace().unwrap_or_default()
    }

    fn uid(&self) -> String {
        self.cluster.uid().unwrap_or_default()
    }

    fn members(&self) -> Vec<Arc<MemberView>> {
        self.secrets
            .writer
            .stores
            .members_of(&self.namespace(), &self.cluster.name_any())
    }

    fn enables_authentication(&self) -> bool {
        let auth = self.cluster.spec.auth.as_ref();
        auth.and_then(quorate_api::Auth::is_enabled) == Some(true)
    }

    /// Returns why a member's new certificate failed its last trial.
    fn rejection(&self, member: &MemberView, side: Side) -> Option<String> {
        self.rejected.lock().get(&member.identity.key())?.get(side).clone()
    }

    /// Returns a Secret in the cluster's namespace, from the cache if it was just read.
    async fn secret(&self, name: &str) -> Result<Option<SecretView>, KubernetesError> {
        Ok(self.secrets.get_recent(&self.namespace(), name).await?)
    }

    /// Creates or updates the client Secret if client TLS is enabled.
    pub(super) async fn ensure_client_secret(&self, desired: &Desired) -> Result<(), KubernetesError> {
        if desired.tls.client == Source::None {
            return Ok(());
        }

        let source = self.source(Side::Client).await;
        let name = labels::client_secret(&self.cluster.name_any());
        let existing = self.secret(&name).await?;

        // A status condition reports both cases, and the members keep running.
        let needs_new_bundle = existing.is_some() && source.authorities.is_replacing_lost_issuer();
        let has_no_certificate = source.authorities.issuer().is_none() && source.clients.is_none();
        let is_foreign = existing.as_ref().is_some_and(|secret| !is_owned(secret, &self.uid()));
        if (has_no_certificate && !needs_new_bundle) || is_foreign {
            return Ok(());
        }

        let data = existing.as_ref().map(|secret| secret.held.clone()).unwrap_or_default();
        let entries = leaves::client_entries(
            &data,
            &source,
            Timestamp::now(),
            Policy::kubernetes().certificate_lifetime,
        )?;
        if entries.contains_key(CLIENT_ENTRIES.certificate) && existing.is_some() {
            let result = Box::pin(self.try_client_certificate(&data, &entries)).await;
            result.map_err(|cause| unworkable(format!("the new certificate in Secret {name}"), cause))?;
        }

        let create = |data| render::client_secret(self.cluster, name.clone(), data);
        self.write(existing.as_ref(), entries, create).await
    }

    /// Creates the key that masks the digests, if the cluster's backups are encrypted.
    pub(super) async fn ensure_digest_key(&self) -> Result<(), KubernetesError> {
        let name = labels::digest_key_secret(&self.cluster.name_any());
        let encrypts = self.cluster.spec.backup.as_ref().and_then(BackupPolicy::recipients).is_some();
        if encrypts && self.secret(&name).await?.is_none() {
            let secret = render::digest_key_secret(self.cluster, name, Password::generate().reveal());
            self.secrets.create(&secret).await?;
        }
        Ok(())
    }

    /// Writes entries to a Secret, and creates the Secret if it does not exist.
    async fn write(
        &self,
        existing: Option<&SecretView>,
        entries: Entries,
        create: impl FnOnce(SecretData) -> Secret,
    ) -> Result<(), KubernetesError> {
        if entries.is_empty() {
            return Ok(());
        }

        match existing {
            Some(secret) => Ok(self.secrets.change(&secret.identity, &entries).await?),
            None => {
                let data = entries.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
                Ok(self.secrets.create(&create(data)).await?)
            }
        }
    }

    /// Observes the peer and client certificates. Skips a side on which TLS is neither desired nor in use.
    pub(super) async fn observe(
        &self,
        desired: &Desired,
        members: &[Arc<MemberView>],
        requests: &CertificateRequests,
    ) -> ObservedCertificates {
        let mut observed = ObservedCertificates::default();
        // Sequential on purpose: one Secret holds both sides of a member, so the second read hits the cache.
        for side in Side::ALL {
            self.observe_side(desired, members, side, &mut observed).await;
        }

        if !self.cluster.spec.paused
            && let Some(reason) = requests.problem()
        {
            for side in render::issued_sides(self.cluster) {
                observed.certificates.get_mut(side).problem = Some(reason.clone());
            }
        }

        observed
    }

    async fn observe_side(
        &self,
        desired: &Desired,
        members: &[Arc<MemberView>],
        side: Side,
        observed: &mut ObservedCertificates,
    ) {
        let listening: Vec<_> = members
            .iter()
            .filter(|member| leaves::sides(&member.object).any(|tls_side| tls_side == side))
            .collect();
        if *desired.tls.get(side) == Source::None && listening.is_empty() {
            return;
        }

        let source = self.source(side).await;
        let mut certificates = source.authorities.observed();
        certificates.defect.clone_from(&source.warning);
        certificates.member_names.clone_from(&source.member_names);
        observed.ca_changes.get_mut(side).clone_from(&source.change);

        let has_formed = self.cluster.status.as_ref().is_some_and(|status| status.cluster_id.is_some());
        let is_new_cluster = members.is_empty() && !has_formed;
        if is_new_cluster && let Some(name) = source.shared_name() {
            certificates.problem = certificates.problem.or(gateway::refusal_of_shared_name(desired, &name));
        }

        let is_switch_pending = source.change.as_ref().is_some_and(|change| !change.is_switched);
        let mut member_identity = None;
        for member in listening {
            // A problem would block the switch to another source, which may be the fix.
            if !is_switch_pending && let Some(cause) = self.rejection(member, side) {
                certificates.problem.get_or_insert(cause);
            }

            let data = match self.member_secret_data(member).await {
                Ok(data) => data,
                Err(problem) => {
                    certificates.problem.get_or_insert(problem);
                    continue;
                }
            };

            let leaf = leaves::observe_member_leaf(&member.identity.name, &data, side, &source.authorities);
            if leaf.is_none() || source.needs_external_copy(&data, side) {
                observed.outdated.push(member.identity.key());
            }
            certificates.leaf_certificates.extend(leaf);

            member_identity = member_identity.or_else(|| EntryNames::for_member(side).read(&data));
        }

        let is_ca_lost = !source.is_external && source.authorities.issuer().is_none();
        *observed.operator_identities.get_mut(side) = match side {
            Side::Peer => source.operator_identity(member_identity),
            Side::Client => match self.observe_client_secret(&source, &mut certificates).await {
                None if is_ca_lost => member_identity.map(OperatorIdentity::Borrowed).unwrap_or_default(),
                stored => source.operator_identity(stored),
            },
        };
        *observed.certificates.get_mut(side) = certificates;
    }

    /// Returns the entries of a member's Secret, or the problem to report. A missing Secret has no entries.
    async fn member_secret_data(&self, member: &MemberView) -> Result<SecretData, String> {
        let name = labels::member_secret(&member.identity.name);
        match self.secret(&name).await {
            Ok(None) => Ok(SecretData::default()),
            Ok(Some(secret)) if is_of_member(&secret, member) => Ok(secret.held),
            Ok(Some(secret)) => Err(self.foreign_secret_message(&name, &secret)),
            Err(error) => Err(format!("cannot read Secret {name}: {error}")),
        }
    }

    /// Adds the certificate in the client Secret to `certificates`, and returns the identity in that Secret.
    async fn observe_client_secret(
        &self,
        source: &CertificateSource,
        certificates: &mut Certificates,
    ) -> Option<Identity> {
        let name = labels::client_secret(&self.cluster.name_any());
        let secret = match self.secret(&name).await {
            Ok(secret) => secret?,
            // The clients may still have a certificate from a CA that is about to be dropped.
            Err(error) => {
                certificates
                    .problem
                    .get_or_insert_with(|| format!("cannot read Secret {name}: {error}"));
                return None;
            }
        };
        if !is_owned(&secret, &self.uid()) {
            certificates
                .problem
                .get_or_insert_with(|| self.foreign_secret_message(&name, &secret));
            return None;
        }

        certificates
            .leaf_certificates
            .extend(leaves::observe_client_leaf(&secret.held, &source.authorities));
        CLIENT_ENTRIES.read(&secret.held)
    }

    /// Returns the TLS credentials with which the operator connects to members.
    pub(super) fn credentials(
        &self,
        credentials: &OperatorCredentials,
        identities: &Sides<OperatorIdentity>,
    ) -> Result<Credentials, KubernetesError> {
        Ok(credentials.credentials(
            identities,
            &self.server_names(),
            Policy::kubernetes().certificate_lifetime,
        )?)
    }

    /// Returns the names that the certificates of all members share.
    fn server_names(&self) -> Sides<String> {
        let name = self.cluster.name_any();
        let namespace = self.namespace();
        let domain = self.cluster_domain;

        Sides {
            peer: render::peer_domain(&name, &namespace, domain),
            client: format!("{}.{namespace}.svc.{domain}", labels::client_service(&name)),
        }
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
            ("created by a user", None, None, false),
        ] {
            let (cluster_uid, owner) = (label.map(str::to_owned), owner.map(str::to_owned));
            let secret = SecretView {
                identity: Identity::default(),
                cluster_uid,
                owner,
                common_metadata: None,
                held: SecretData::default(),
            };
            assert_eq!(is_owned(&secret, "c"), expected, "{case}");
        }
    }
}
