//! Writes a member's Secret, and checks that the member could restart with it.

use std::time::Duration;

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::{EtcdMember, Tls};
use quorate_member::guard::{protocol::ADMINISTRATORS, validate_certificate};
use quorate_pki::{self as pki, Entries, Request};
use quorate_plan::{Policy, Side, Sides, Transport, transport::Listen};
use serde_json::json;

use super::{
    ClusterCertificates, EntryNames, is_of_member, leaves,
    trial::{self, Inputs, TrialDecision},
};
use crate::{
    cache::{cached::MemberView, partial_types::Pod},
    error::{KubernetesError, unworkable},
    labels,
    render::{self, SecretData},
};

/// How often a member that waits for the trial of a new certificate checks the result.
const TRIAL_INTERVAL: Duration = Duration::from_secs(3);

impl ClusterCertificates<'_> {
    /// Creates or updates a member's Secret. Runs before the Pod is created and whenever an update is due. Returns when to
    /// run again if a new certificate is still on trial.
    pub(crate) async fn ensure_member_secret(
        &self,
        member: &MemberView,
    ) -> Result<Option<Duration>, KubernetesError> {
        if leaves::sides(&member.object).next().is_none() {
            self.rejected.lock().remove(&member.identity.key());
            return Ok(None);
        }

        let inputs = self.inputs(member).await?;
        let mut kept = Vec::new();
        let mut rejected = Sides::default();
        let mut delay = None;
        for side in leaves::sides(&member.object) {
            match Box::pin(self.trial(member, side, &inputs)).await? {
                TrialDecision::Replace => continue,
                TrialDecision::Keep => {}
                TrialDecision::Wait => delay = Some(TRIAL_INTERVAL),
                TrialDecision::Rejected(cause) => *rejected.get_mut(side) = Some(cause),
            }
            kept.push(side);
        }

        match rejected {
            Sides { peer: None, client: None } => self.rejected.lock().remove(&member.identity.key()),
            _ => self.rejected.lock().insert(member.identity.key(), rejected),
        };

        let entries = self.entries(&member.object, &inputs, &kept)?;
        let replaces_certificate = Side::ALL
            .into_iter()
            .any(|side| entries.contains_key(EntryNames::for_member(side).certificate));
        self.store(member, &inputs, entries).await?;

        if replaces_certificate && let Some(pod) = self.running_pod(member) {
            // Any change of a Pod makes the kubelet update its mounted Secrets, which otherwise takes a minute or more.
            let change =
                json!({ "metadata": { "annotations": { labels::CERTIFICATES_CHANGED: Timestamp::now() } } });
            self.secrets.writer.change::<Pod>(&pod.identity, change).await?;
        }

        Ok(delay)
    }

    /// Writes the certificates that a member lacks for `next`, and checks that it could start with them. A CA bundle that
    /// is in use changes only with the EtcdMember, so that write is a dry run.
    pub(crate) async fn prepare_member_secret(
        &self,
        member: &MemberView,
        next: &Transport,
    ) -> Result<(), KubernetesError> {
        let mut object = member.object.clone();
        object.spec.transport.clone_from(next);
        let sides: Vec<_> = leaves::sides(&object).collect();
        if sides.is_empty() {
            return Ok(());
        }

        let inputs = self.inputs(member).await?;
        let now = Timestamp::now();
        let kept: Vec<_> = Side::ALL
            .into_iter()
            .filter(|&side| uses_tls(member, side) && has_lasting_certificate(&inputs, side, now))
            .collect();
        let mut entries = self.entries(&object, &inputs, &kept)?;
        let data = leaves::merged(&inputs.data, &entries);

        let mut deferred = Entries::new();
        for side in sides {
            let files = EntryNames::for_member(side);
            let current_bundle = inputs.data.get(files.authorities);
            check_startable(side, &data, next, current_bundle, kept.contains(&side), now).map_err(
                |cause| {
                    let secret = labels::member_secret(&member.identity.name);
                    unworkable(format!("Secret {secret} with usable {side} certificates"), cause)
                },
            )?;

            if uses_tls(member, side) && current_bundle.is_some() {
                deferred.extend(entries.remove_entry(files.authorities));
            }
        }

        if let Some(secret) = &inputs.secret
            && !deferred.is_empty()
        {
            self.secrets.writer.try_secret(&secret.identity, &deferred).await?;
        }
        self.store(member, &inputs, entries).await
    }

    /// Returns the request for the certificate of the member `holder`.
    pub(super) fn request(&self, holder: &str, side: Side, outside: &[String]) -> Request {
        let mut names = render::certificate_names(
            &self.cluster.name_any(),
            &self.namespace(),
            self.cluster_domain,
            holder,
            side,
        );
        if side == Side::Client {
            names.extend_from_slice(outside);
        }
        Request { common_name: holder.to_owned(), names }
    }

    async fn inputs(&self, member: &MemberView) -> Result<Inputs, KubernetesError> {
        let (peer, client) = futures::join!(self.source(Side::Peer), self.source(Side::Client));

        let name = labels::member_secret(&member.identity.name);
        let found = self.secret(&name).await?;
        if found.as_ref().is_some_and(|secret| !is_of_member(secret, member)) {
            return Err(KubernetesError::Foreign { kind: "Secret", name });
        }

        let data = found.as_ref().map(|secret| secret.held.clone()).unwrap_or_default();
        Ok(Inputs {
            sources: Sides { peer, client },
            external_names: self.external_names().await?,
            secret: found,
            data,
        })
    }

    fn entries(
        &self,
        member: &EtcdMember,
        inputs: &Inputs,
        kept: &[Side],
    ) -> Result<Entries, KubernetesError> {
        let holder = member.name_any();
        let lifetime = Policy::kubernetes().certificate_lifetime;
        let names = |side| self.request(&holder, side, &inputs.external_names).names;

        leaves::member_entries(member, &inputs.data, &inputs.sources, names, kept, Timestamp::now(), lifetime)
            .map_err(|error| match inputs.secret {
                Some(_) => error.into(),
                None => unworkable(format!("Secret {}", labels::member_secret(&holder)), error),
            })
    }

    async fn store(
        &self,
        member: &MemberView,
        inputs: &Inputs,
        mut entries: Entries,
    ) -> Result<(), KubernetesError> {
        if inputs.secret.is_none() && member.object.spec.restores.is_some() {
            let names = inputs.sources.client.administrators(self.cluster.spec.join().is_some());
            entries.insert(ADMINISTRATORS.to_owned(), Some(json!(names).to_string()));
        }

        let create =
            |data| render::member_secret(&member.object, labels::member_secret(&member.identity.name), data);
        self.write(inputs.secret.as_ref(), entries, create).await
    }

    /// Returns the spec's extra certificate names, and the addresses of the client Service's load balancer.
    async fn external_names(&self) -> Result<Vec<String>, KubernetesError> {
        let spec = &self.cluster.spec;
        let mut names = Tls::extra_names(spec.tls.as_ref());

        let service_type = spec
            .services
            .as_ref()
            .and_then(|services| services.client.as_ref()?.pointer("/spec/type"));
        if service_type.is_some_and(|service_type| service_type == "LoadBalancer") {
            let service = labels::client_service(&self.cluster.name_any());
            names.extend(self.secrets.writer.load_balancer(&self.namespace(), &service).await?);
        }

        Ok(names)
    }
}

fn uses_tls(member: &MemberView, side: Side) -> bool {
    member.object.spec.transport.get(side).listen != Listen::Plain
}

/// Returns whether the stored certificate works, and is not about to expire.
fn has_lasting_certificate(inputs: &Inputs, side: Side, now: Timestamp) -> bool {
    let authorities = &inputs.sources.get(side).authorities;
    let stored = leaves::stored_certificate(&inputs.data, EntryNames::for_member(side), authorities);
    !trial::is_urgent(&stored, now)
}

/// Checks that a member with the transport `next` could start with the certificate and the CAs in `data`.
fn check_startable(
    side: Side,
    data: &SecretData,
    next: &Transport,
    current_bundle: Option<&String>,
    keeps_certificate: bool,
    now: Timestamp,
) -> Result<(), String> {
    let identity = EntryNames::for_member(side).read(data).ok_or("an entry is missing")?;
    validate_certificate(&identity, &next.get(side).trust, now)?;

    let verify = |trusted: &String| pki::verify(&identity.certificate, trusted, leaves::usages(side), now);
    // If the certificate in use fails already, the restart may be a step toward another CA.
    let fails_already = keeps_certificate && current_bundle.is_none_or(|trusted| verify(trusted).is_err());
    if fails_already {
        return Ok(());
    }

    verify(&identity.authorities).map_err(|rejection| rejection.to_string())
}
