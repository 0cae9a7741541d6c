//! Checks whether the reconciler will act on a request, so that no command reports a change that never happens.

use quorate_api::{EtcdClusterSpec, ExternalCertificates, Tls};
use quorate_plan::{
    Side,
    certificates::Source,
    status::{ClusterStatus, ConditionType, Reason},
};

use super::{Request, certificates};

/// The state of a cluster before a request is submitted.
pub(crate) struct Situation {
    pub spec: EtcdClusterSpec,
    pub status: ClusterStatus,
    /// Whether the TLS modes `Secret` and `CertManager` take effect, which they do only on Kubernetes.
    pub has_secrets: bool,
    /// Whether manually started members are still being replaced.
    pub is_adopting: bool,
}

impl Situation {
    pub(crate) fn new(spec: EtcdClusterSpec, status: ClusterStatus) -> Self {
        Self { spec, status, has_secrets: false, is_adopting: false }
    }

    /// Returns the warnings for a request, or the reason why it is refused.
    pub(crate) fn check(&self, request: &Request) -> Result<Vec<String>, String> {
        if self.status.reason(ConditionType::Joined) == Some(Reason::Abandoned) {
            return match request {
                Request::Join(_) => Ok(Vec::new()),
                _ => Err("the migration was abandoned, so Quorate no longer manages this cluster".into()),
            };
        }
        if let Request::RotateCertificates = request {
            return self.check_rotation();
        }

        let Some((state, field)) = self.pause_reason() else {
            return Ok(Vec::new());
        };
        Ok(vec![format!("the cluster is {state}, so the request waits until you remove {field}")])
    }

    /// Returns the sides whose CA a rotation replaces, each with the fingerprint of that CA.
    pub(crate) fn rotated(&self) -> Vec<(Side, Option<String>)> {
        let ca = |side| certificates(&self.status, side)?.authority.clone();
        Side::ALL
            .into_iter()
            .filter(|side| self.skip_reason(*side).is_none())
            .map(|side| (side, ca(side)))
            .collect()
    }

    /// Returns the state in which the reconciler changes nothing, and the field that causes it.
    fn pause_reason(&self) -> Option<(&'static str, &'static str)> {
        if self.spec.paused {
            Some(("paused", "spec.paused"))
        } else if self.status.holds(ConditionType::Asleep) {
            Some(("asleep", "spec.asleep"))
        } else {
            None
        }
    }

    /// A rotation answers a leaked key, so it is refused instead of postponed for an unknown time.
    fn check_rotation(&self) -> Result<Vec<String>, String> {
        let mut warnings = Vec::new();
        for side in Side::ALL {
            if let Some(reason) = self.skip_reason(side) {
                warnings.push(format!("the {side} certificates are not rotated: {reason}"));
            }
        }

        if self.rotated().is_empty() {
            return Err(format!(
                "cannot rotate certificates: Quorate manages no CA\n{}",
                warnings.join("\n")
            ));
        }
        if let Some(obstacle) = self.rotation_obstacle() {
            return Err(format!("cannot rotate certificates while {obstacle}, and run this command again"));
        }

        let ready = self.status.ready_members;
        let size = self.spec.size;
        if ready < size {
            warnings.push(format!(
                "the rotation does not start until all {size} members are ready ({ready} are now), and the old \
                 certificates stay valid"
            ));
        }

        if let Some(condition) = self.status.get(ConditionType::CertificatesReady) {
            match condition.reason() {
                Some(Reason::NotUsable | Reason::Untrusted) => warnings.push(format!(
                    "the affected CA is not rotated until this is fixed: {}",
                    condition.message
                )),
                Some(Reason::AuthorityLost) => {
                    warnings
                        .push("a lost CA is replaced only if every member still has its certificate".into());
                }
                _ => {}
            }
        }

        Ok(warnings)
    }

    fn rotation_obstacle(&self) -> Option<String> {
        if let Some((state, field)) = self.pause_reason() {
            return Some(format!("the cluster is {state}: remove {field}"));
        }
        if self.status.joining().is_some() {
            return Some("a migration is in progress: complete it with `quorate join finish --wait`".into());
        }
        if self.is_adopting {
            return Some("manually started members remain: wait until they have been replaced".into());
        }
        None
    }

    /// Returns why Quorate cannot replace the CA of `side`, and what to do instead.
    fn skip_reason(&self, side: Side) -> Option<String> {
        let tls = self.spec.tls.as_ref();
        let is_in_use = certificates(&self.status, side).is_some();
        let is_disabled = match Tls::requested_source(tls, side) {
            Some(Source::None) => true,
            Some(Source::Managed) => false,
            // An existing cluster keeps its mode.
            Some(Source::Given) | None => self.status.cluster_id.is_some() && !is_in_use,
        };

        let external = if self.has_secrets {
            Tls::external_source(tls, side)
        } else {
            None
        };
        match external {
            Some(ExternalCertificates::Secrets { members, .. }) => Some(format!(
                "they come from the Secret {members}; put a new CA and its certificates there \
                 (see docs/guides/tls.md)"
            )),
            Some(ExternalCertificates::Issuer(issuer)) => Some(format!(
                "cert-manager issues them with the issuer {}; `cmctl renew` reissues them, but a leaked key stays \
                 valid until you replace the issuer's CA (see docs/guides/tls.md)",
                issuer.name
            )),
            None if is_disabled => {
                Some(format!("{side} TLS is disabled; to enable it, set spec.tls.{side}.mode to Managed"))
            }
            None => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_plan::MemberName;
    use quorate_util::yaml;
    use serde_json::json;

    use super::*;

    /// Returns a ready cluster on Kubernetes that uses TLS, with a condition that is True unless it is `Joined`.
    fn situation(fields: &str, (kind, reason): (&str, &str)) -> Situation {
        let holds = if kind == "Joined" { "False" } else { "True" };
        let status = json!({
            "clusterId": "1", "readyMembers": 3, "certificates": {"peer": {}, "client": {}},
            "conditions": [{"type": kind, "status": holds, "reason": reason, "message": "", "lastTransitionTime": ""}],
        });
        let spec = yaml::from_str(&format!("{{size: 3, {fields}}}")).unwrap();
        Situation { has_secrets: true, ..Situation::new(spec, serde_json::from_value(status).unwrap()) }
    }

    const READY: (&str, &str) = ("Ready", "AllMembersReady");
    const SECRET: &str = "{mode: Secret, secretName: mine}";
    const ISSUED: &str = "{mode: CertManager, issuerRef: {name: vault}}";

    fn tls(peer: &str, client: &str) -> Situation {
        situation(&format!("tls: {{peer: {peer}, client: {client}}}"), READY)
    }

    #[test]
    fn a_rotation_that_cannot_happen_is_refused() {
        let mut never_had_tls = situation("", READY);
        never_had_tls.status.certificates = None;
        for (situation, words) in [
            (tls(SECRET, ISSUED), "peer certificates are not rotated: they come from the Secret mine"),
            (tls(SECRET, ISSUED), "client certificates are not rotated: cert-manager"),
            (tls("{mode: Disabled}", "{mode: Disabled}"), "spec.tls.client.mode"),
            (never_had_tls, "peer TLS is disabled"),
            (situation("paused: true", READY), "remove spec.paused"),
            (situation("", ("Asleep", "Asleep")), "remove spec.asleep"),
            (situation("", ("Joined", "BothServe")), "join finish"),
            (situation("", ("Joined", "Abandoned")), "no longer manages"),
            (Situation { is_adopting: true, ..situation("", READY) }, "manually started"),
        ] {
            let reason = situation.check(&Request::RotateCertificates).unwrap_err();
            assert!(reason.contains(words), "{words}: {reason}");
        }
    }

    #[test]
    fn a_partial_rotation_names_the_certificates_that_stay() {
        for (situation, rotated, warnings) in [
            (tls("{}", "{}"), &Side::ALL[..], 0),
            (tls("{}", ISSUED), &[Side::Peer], 1),
            (tls("{mode: Disabled}", "{}"), &[Side::Client], 1),
            (Situation { has_secrets: false, ..tls(SECRET, SECRET) }, &Side::ALL, 0),
        ] {
            assert_eq!(Vec::from_iter(situation.rotated().into_iter().map(|(side, _)| side)), rotated);
            assert_eq!(situation.check(&Request::RotateCertificates).unwrap().len(), warnings);
        }
    }

    #[test]
    fn other_requests_say_what_they_wait_for() {
        let check =
            |fields, condition| situation(fields, condition).check(&Request::Replace(MemberName("a".into())));
        assert_eq!(check("", READY), Ok(Vec::new()));
        assert!(check("paused: true", READY).unwrap()[0].contains("spec.paused"));
        assert!(check("", ("Asleep", "Asleep")).unwrap()[0].contains("spec.asleep"));
        assert!(check("", ("Joined", "Abandoned")).is_err());
    }
}
