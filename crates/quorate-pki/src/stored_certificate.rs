//! Converts stored certificates to the observed state that the planner uses.

use jiff::Timestamp;
use quorate_plan::{
    certificates::{self, DesiredLeaf, Leaf, LeafFacts, StoredCertificate},
    transport::CaId,
};

use super::{Ca, Certificate, Request, SecretKey, bundle};

/// Classifies a stored certificate and key as missing, unreadable or usable. The issuer is looked up in
/// `authorities`.
pub fn stored_certificate(
    pair: Option<(&str, &SecretKey)>,
    authorities: &[Certificate],
) -> StoredCertificate {
    let Some((certificate, key)) = pair else {
        return StoredCertificate::Missing;
    };

    let facts = match Certificate::read(certificate) {
        Ok(facts) => facts,
        Err(error) => return StoredCertificate::Unreadable { reason: error.to_string() },
    };
    if !facts.fits(key) {
        return StoredCertificate::Unreadable {
            reason: "the private key is missing or does not match the certificate".into(),
        };
    }

    let issuer = match issuer(certificate, &facts, authorities) {
        Some(ca) => ca.id.clone(),
        None => CaId("(unknown)".into()),
    };
    StoredCertificate::Leaf(LeafFacts {
        issuer,
        names: facts.names.into_iter().collect(),
        not_before: facts.since,
        not_after: facts.until,
    })
}

/// Returns the planner's view of a stored certificate that `holder` uses, or `None` if it is unusable.
pub fn in_use(stored: &StoredCertificate, holder: &str) -> Option<Leaf> {
    match stored {
        StoredCertificate::Leaf(facts) => Some(facts.leaf(holder)),
        StoredCertificate::Missing | StoredCertificate::Unreadable { .. } => None,
    }
}

impl Ca {
    /// Returns the reason why this CA must reissue the stored certificate, or `None` if no renewal is due.
    pub fn renews(&self, stored: &StoredCertificate, request: &Request, now: Timestamp) -> Option<String> {
        let names = request.names.iter().cloned().collect();
        certificates::leaf_due(stored, &DesiredLeaf { issuer: self.id().clone(), names }, now)
    }
}

/// Returns the CA that ends the validity of the chain in `pem`: of its intermediates and its root in `authorities`, the
/// one that expires first. Returns `None` if no CA in `authorities` has signed the chain.
pub fn first_expiring_ca(pem: &str, authorities: &[Certificate]) -> Option<Certificate> {
    let chain = bundle(pem).ok()?;
    let (leaf, intermediates) = chain.split_first()?;
    let roots = authorities.chunks(1).filter_map(|ca| issuer(pem, leaf, ca));
    let root = roots.max_by_key(|ca| ca.until)?;

    if intermediates.is_empty() || leaf.is_signed_by(root) {
        return Some(root.clone());
    }
    intermediates
        .iter()
        .filter(|ca| ca.subject != root.subject)
        .chain([root])
        .min_by_key(|ca| ca.until)
        .cloned()
}

/// Returns the CA in `authorities` that signed `leaf`, directly or through the intermediates in `pem`.
fn issuer<'a>(pem: &str, leaf: &Certificate, authorities: &'a [Certificate]) -> Option<&'a Certificate> {
    let chain = bundle(pem).unwrap_or_default();
    let mut top = leaf;

    // Limit the steps to the length of the chain, so that a cycle terminates.
    for _ in 0..=chain.len() {
        if let Some(authority) = authorities.iter().find(|ca| top.is_signed_by(ca)) {
            return Some(authority);
        }
        top = chain.iter().find(|ca| ca.id != top.id && top.is_signed_by(ca))?;
    }

    None
}

impl From<&Certificate> for certificates::Ca {
    fn from(authority: &Certificate) -> Self {
        Self {
            id: authority.id.clone(),
            since: certificates::issued_at(authority.since),
            until: authority.until,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::YEAR;

    #[test]
    fn the_planner_decides_when_a_stored_certificate_is_due() {
        let now = Timestamp::now();
        let [old, new] = ["old", "new"].map(|name| Ca::generate(name, now, YEAR).unwrap());
        let known = [old.facts().clone(), new.facts().clone()];
        let names = ["demo-a.demo-peers", "127.0.0.1", "::1"].map(str::to_owned);
        let request = Request { common_name: "demo-a".into(), names: names.to_vec() };
        let leaf = new.issue(&request, now, YEAR).unwrap();
        let stale = old.issue(&request, now, YEAR).unwrap();
        let message = |pair, known| new.renews(&stored_certificate(pair, known), &request, now);
        assert_eq!(message(Some((leaf.certificate.as_str(), &leaf.key)), &known), None);
        let due = |pair, known, expected: &str| {
            let reason = message(pair, known).unwrap();
            assert!(reason.contains(expected), "{reason}");
        };
        due(None, &known[..], "no certificate exists");
        due(Some((stale.certificate.as_str(), &stale.key)), &known, "but the current CA is");
        due(Some((stale.certificate.as_str(), &stale.key)), &known[1..], "issued by CA (unknown)");
        due(Some((leaf.certificate.as_str(), &stale.key)), &known, "the private key");
        due(Some(("garbage", &leaf.key)), &known, "no valid PEM certificate");
    }
}
