//! Tries a new certificate on one member before it replaces the working certificates of the others.
//!
//! etcd loads its certificate for every connection, so no rolling update protects this change. The stage of a trial is
//! not stored: it follows from the members' Secrets and from the certificates that they present. A member with nothing
//! to lose never waits.

use std::{sync::Arc, time::Duration};

use futures::future::try_join_all;
use jiff::Timestamp;
use kube::ResourceExt;
use quorate_pki::{CaSet, Entries, Issued, Rejection, Request, verify_strictly};
use quorate_plan::{
    Policy, Side, Sides,
    certificates::{LeafFacts, StoredCertificate},
    elapsed,
};

use super::{
    CLIENT_ENTRIES, ClusterCertificates, EntryNames, SecretView,
    handshake::{Handshake, handshake},
    leaves,
    source::CertificateSource,
};
use crate::{
    cache::cached::{MemberView, PodView},
    error::KubernetesError,
    labels,
    render::SecretData,
};

/// A member's Secret, and what its contents are derived from.
pub(super) struct Inputs {
    pub sources: Sides<CertificateSource>,
    /// The names under which clients outside Kubernetes reach the members.
    pub external_names: Vec<String>,
    pub secret: Option<SecretView>,
    pub data: SecretData,
}

/// A certificate that expires within this time is replaced without a trial. The kubelet may need two minutes to deliver
/// the new one.
const URGENT_WITHIN: Duration = Duration::from_secs(300);

/// What happens to one of a member's certificates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum TrialDecision {
    /// It is not due.
    Keep,
    /// It is replaced if it is due.
    Replace,
    /// Another member goes first.
    Wait,
    /// Its replacement would not work or cannot be tried, for this reason.
    Rejected(String),
}

/// A running member during a trial.
struct Participant {
    name: String,
    is_ready: bool,
    /// Whether its Secret has an up-to-date certificate.
    is_updated: bool,
    handshake: Handshake,
}

impl Participant {
    fn has_failed(&self) -> bool {
        matches!(self.handshake, Handshake::Failed(_))
    }

    fn proves_new_certificate(&self) -> bool {
        self.is_updated && self.handshake == Handshake::Done { is_expected: true }
    }

    fn can_go_first(&self) -> bool {
        self.handshake != Handshake::Unreachable || (self.is_updated && self.is_ready)
    }
}

/// Returns whether a certificate does not work, or is about to expire.
pub(super) fn is_urgent(stored: &StoredCertificate, now: Timestamp) -> bool {
    let StoredCertificate::Leaf(leaf) = stored else {
        return true;
    };
    now < leaf.not_before || elapsed(now, leaf.not_after) <= URGENT_WITHIN
}

/// Returns a certificate like the one that a member would get: the `external` one, or one that is issued for `request`.
pub(super) fn sample(
    external: Option<&(LeafFacts, Issued)>,
    authorities: &CaSet,
    request: &Request,
    now: Timestamp,
) -> Result<String, Rejection> {
    match (external, authorities.issuer()) {
        (Some((_, issued)), _) => Ok(issued.certificate.clone()),
        (None, Some(issuer)) => Ok(issuer
            .issue(request, now, Policy::kubernetes().certificate_lifetime)?
            .certificate),
        (None, None) => Err(Rejection::Untrusted),
    }
}

/// Decides for the member `name`, whose certificate is due.
fn judge(name: &str, participants: &[Participant]) -> TrialDecision {
    let is_proven = participants.iter().any(Participant::proves_new_certificate);
    let this_member = participants.iter().find(|member| member.name == name);
    if is_proven || this_member.is_some_and(Participant::has_failed) {
        return TrialDecision::Replace;
    }

    for Participant { name: first, handshake, .. } in participants.iter().filter(|member| member.is_updated) {
        if let Handshake::Failed(error) = handshake {
            return TrialDecision::Rejected(format!(
                "the new certificate does not work on {first} ({error}), so the other members keep theirs; provide another \
                 certificate"
            ));
        }
    }

    // A member that an earlier trial has broken goes first again. The kubelet of an unready Pod may never deliver a
    // Secret, so a ready member is preferred. An unready member may still serve, and waits like any other.
    let first = participants
        .iter()
        .filter(|member| member.can_go_first())
        .min_by_key(|member| (!member.has_failed(), !member.is_ready, !member.is_updated, &member.name));
    match first {
        Some(first) if first.name == name => TrialDecision::Replace,
        Some(_) => TrialDecision::Wait,
        None if participants.iter().any(|member| member.is_ready) => TrialDecision::Rejected(
            "the new certificate cannot be tried, because no member completes a TLS handshake with the operator; check \
             that NetworkPolicies allow the operator to reach all member ports"
                .into(),
        ),
        // If no member serves, the new certificate may be the repair.
        None => TrialDecision::Replace,
    }
}

impl ClusterCertificates<'_> {
    /// Decides whether a member gets a new peer or server certificate now.
    pub(super) async fn trial(
        &self,
        member: &MemberView,
        side: Side,
        inputs: &Inputs,
    ) -> Result<TrialDecision, KubernetesError> {
        let source = inputs.sources.get(side);
        let files = EntryNames::for_member(side);
        let now = Timestamp::now();
        let stored = leaves::stored_certificate(&inputs.data, files, &source.authorities);
        let request = self.request(&member.identity.name, side, &inputs.external_names);

        let Some(current) = files.read(&inputs.data) else {
            return Ok(TrialDecision::Replace);
        };
        if is_urgent(&stored, now) {
            return Ok(TrialDecision::Replace);
        }
        if !leaves::is_due(side, &inputs.data, &stored, source, &request, now) {
            return Ok(TrialDecision::Keep);
        }

        let trusted = source.authorities.bundle();
        let verify = |certificate: &str| verify_strictly(certificate, &trusted, leaves::usages(side), now);
        if verify(&current.certificate).is_err() {
            return Ok(TrialDecision::Replace);
        }

        let replacement = sample(source.members.as_ref(), &source.authorities, &request, now);
        if let Err(rejection) = replacement.and_then(|certificate| verify(&certificate)) {
            return Ok(TrialDecision::Rejected(format!(
                "the members keep their certificates, because a new one would fail: {rejection}"
            )));
        }

        // A member that is down may be down because of its certificate, and its Pod must not wait for handshakes.
        if self.running_pod(member).is_none() {
            return Ok(self
                .rejection(member, side)
                .map_or(TrialDecision::Replace, TrialDecision::Rejected));
        }

        let members = self.members();
        let results =
            try_join_all(members.iter().map(|member| self.participant(member, side, inputs))).await?;
        let participants: Vec<_> = results.into_iter().flatten().collect();
        Ok(judge(&member.identity.name, &participants))
    }

    async fn participant(
        &self,
        member: &MemberView,
        side: Side,
        inputs: &Inputs,
    ) -> Result<Option<Participant>, KubernetesError> {
        let name = &member.identity.name;
        let source = inputs.sources.get(side);
        let files = EntryNames::for_member(side);

        let Some(pod) = self.running_pod(member) else {
            return Ok(None);
        };
        let data = self
            .secret(&labels::member_secret(name))
            .await?
            .map(|secret| secret.held)
            .unwrap_or_default();
        let (Some(address), Some(member_identity)) = (&pod.address, files.read(&data)) else {
            return Ok(None);
        };

        // Peers also connect with their certificates, so etcd is asked to accept its own.
        let client = match side {
            Side::Peer => None,
            Side::Client => self.secret(&labels::client_secret(&self.cluster.name_any())).await?,
        };
        let client = client.and_then(|secret| CLIENT_ENTRIES.read(&secret.held));

        let stored = leaves::stored_certificate(&data, files, &source.authorities);
        let request = self.request(name, side, &inputs.external_names);
        let is_updated = !leaves::is_due(side, &data, &stored, source, &request, Timestamp::now());

        let server_names = self.server_names();
        let client = client.as_ref().unwrap_or(&member_identity);
        let handshake =
            handshake(address, side, server_names.get(side), client, &member_identity.certificate).await;
        Ok(Some(Participant { name: name.clone(), is_ready: pod.ready.is, is_updated, handshake }))
    }

    /// Fails if a member accepts the certificate in the client Secret, but not the one in `entries`.
    pub(super) async fn try_client_certificate(
        &self,
        data: &SecretData,
        entries: &Entries,
    ) -> Result<(), String> {
        let pod = self
            .members()
            .iter()
            .filter_map(|member| self.running_pod(member))
            .find(|pod| pod.ready.is);
        let Some(address) = pod.and_then(|pod| pod.address.clone()) else {
            return Ok(());
        };
        let new_data = leaves::merged(data, entries);
        let (Some(old), Some(new)) = (CLIENT_ENTRIES.read(data), CLIENT_ENTRIES.read(&new_data)) else {
            return Ok(());
        };

        let name = self.server_names().client;
        if let Handshake::Failed(error) = handshake(&address, Side::Client, &name, &new, "").await
            && let Handshake::Done { .. } = handshake(&address, Side::Client, &name, &old, "").await
        {
            return Err(format!("etcd rejects it ({error}), so the previous certificate stays in use"));
        }

        Ok(())
    }

    pub(super) fn running_pod(&self, member: &MemberView) -> Option<Arc<PodView>> {
        let pods = &self.secrets.writer.stores.pods;
        let pod = pods.get(&member.identity.namespace, &member.identity.name);
        pod.filter(|pod| pod.container.running.is_some() && !pod.identity.deleting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_member_goes_first_and_no_member_waits_in_vain() {
        let participant = |(index, state): (usize, &str)| Participant {
            name: index.to_string(),
            is_ready: !state.contains("unready"),
            is_updated: state.contains("new"),
            handshake: match state {
                _ if state.contains("broken") => Handshake::Failed("alert".into()),
                _ if state.contains("unreachable") => Handshake::Unreachable,
                _ => Handshake::Done { is_expected: !state.contains("undelivered") },
            },
        };
        for (states, expected) in [
            (["old", "old", "old"], "Replace Wait Wait"),
            (["old", "new, undelivered", "old"], "Wait Wait"),
            (["new", "old", "old"], "Replace Replace"),
            (["new, broken", "old", "old"], "Rejected Rejected"),
            (["new, broken", "old, unready", "old"], "Rejected Rejected"),
            (["old", "old, broken", "old"], "Wait Replace Wait"),
            (["new, unreachable, unready", "old", "old"], "Replace Wait"),
            (["new, unreachable", "old", "old"], "Wait Wait"),
            (["old, unreachable"; 3], "Rejected Rejected Rejected"),
            (["old, unready", "old", "old"], "Wait Replace Wait"),
            (["old, unready"; 3], "Replace Wait Wait"),
            (["old, unreachable, unready"; 3], "Replace Replace Replace"),
        ] {
            let all: Vec<_> = states.into_iter().enumerate().map(participant).collect();
            let verdict = |member: &Participant| match judge(&member.name, &all) {
                TrialDecision::Rejected(_) => "Rejected".to_owned(),
                other => format!("{other:?}"),
            };
            let verdicts: Vec<_> = all.iter().filter(|member| !member.is_updated).map(verdict).collect();
            assert_eq!(verdicts.join(" "), expected, "{states:?}");
        }
    }
}
