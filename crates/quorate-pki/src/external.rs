//! Externally managed certificates, read from the `tls.crt`, `tls.key` and `ca.crt` keys of a Secret of type
//! `kubernetes.io/tls`.

use std::collections::BTreeMap;

use jiff::Timestamp;
use quorate_plan::certificates::{LeafFacts, StoredCertificate};

use super::{
    Ca, CaSet, Certificate, Issued, PkiError, SecretKey, first_expiring_ca, read, stored_certificate,
};

/// The parsed content of an externally managed TLS Secret.
#[derive(Debug, Default)]
pub struct ExternalCertificate {
    /// The trusted CAs and any problem with the Secret. Includes a signing CA if `tls.crt` is a CA
    /// certificate.
    pub authorities: CaSet,
    /// `tls.crt` and `tls.key`, if they are a usable end-entity certificate and its key.
    pub leaf: Option<(LeafFacts, Issued)>,
}

impl ExternalCertificate {
    /// Parses the data of a Secret. Unusable data is recorded as a problem in `authorities` instead of
    /// returning an error, because running members do not depend on the Secret.
    pub fn from_entries(entries: &BTreeMap<String, String>, now: Timestamp) -> Self {
        let pair = pair(entries);
        let is_ca = pair.as_ref().is_ok_and(is_ca);
        let mut problems = Vec::new();

        let bundle =
            entry(entries, "ca.crt").and_then(|pem| blocks(pem).map_err(|error| format!("ca.crt: {error}")));
        let mut trusted = match bundle {
            Ok(trusted) => trusted,
            // A signing CA is trusted implicitly, so ca.crt is optional in that case.
            Err(_) if is_ca && !entries.contains_key("ca.crt") => Vec::new(),
            Err(error) => {
                problems.push(error);
                Vec::new()
            }
        };
        // The same order as in `CaSet`, in case two CAs share a key.
        trusted.sort_by_key(|(facts, _)| (facts.since, facts.id.clone()));

        let mut issuer = None;
        let mut leaf = None;
        if is_ca {
            match pair.and_then(|pair| load_issuer(&pair, now)) {
                Ok(authority) => {
                    trusted.push((authority.facts().clone(), authority.certificate().to_owned()));
                    issuer = Some(authority);
                }
                Err(error) => problems.push(error),
            }
        } else {
            let cas: Vec<_> = trusted.iter().map(|(facts, _)| facts.clone()).collect();
            match pair.and_then(|pair| load_leaf(pair, &cas, now)) {
                Ok(certificate) => leaf = Some(certificate),
                Err(error) => problems.push(error),
            }
        }

        let problem = problems.first().map(|cause| {
            format!("{cause}; fix the Secret. Until then, members keep their current certificates")
        });
        let authorities = CaSet::external(trusted, issuer).with_problem(problem);
        Self { authorities, leaf }
    }

    /// Returns a message if the certificate does not cover all `names`, or lacks the extended key usage for
    /// the requested `server` or `client` role. Returns `None` if there is no usable end-entity certificate
    /// to check.
    pub fn lacks(&self, names: &[String], server: bool, client: bool) -> Option<String> {
        let (facts, issued) = self.leaf.as_ref()?;
        let missing: Vec<_> = names.iter().filter(|name| !covers(facts, name)).map(String::as_str).collect();
        if !missing.is_empty() {
            return Some(format!(
                "tls.crt is not valid for {}: reissue the certificate with these names added",
                missing.join(", ")
            ));
        }

        let certificate = Certificate::read(&issued.certificate).ok()?;
        let usage = if server && !certificate.for_servers {
            "serverAuth"
        } else if client && !certificate.for_clients {
            "clientAuth"
        } else {
            return None;
        };
        Some(format!(
            "tls.crt lacks the extended key usage {usage}: reissue the certificate with this usage added"
        ))
    }
}

/// Returns `tls.crt` and `tls.key` without parsing them.
fn pair(entries: &BTreeMap<String, String>) -> Result<Issued, String> {
    let certificate = entry(entries, "tls.crt")?.to_owned();
    Ok(Issued { certificate, key: SecretKey::new(entry(entries, "tls.key")?) })
}

fn is_ca(pair: &Issued) -> bool {
    Certificate::read(&pair.certificate).is_ok_and(|facts| facts.is_authority)
}

fn entry<'a>(entries: &'a BTreeMap<String, String>, name: &str) -> Result<&'a str, String> {
    entries
        .get(name)
        .map(String::as_str)
        .filter(|text| !text.is_empty())
        .ok_or_else(|| format!("{name} is missing"))
}

/// Splits a bundle into certificates, each parsed and as PEM.
fn blocks(pem: &str) -> Result<Vec<(Certificate, String)>, PkiError> {
    read::bundle(pem)?;
    read::blocks(pem)
        .into_iter()
        .map(|block| Ok((Certificate::read(&block)?, block)))
        .collect()
}

/// Loads `tls.crt` and `tls.key` as a signing CA.
fn load_issuer(pair: &Issued, now: Timestamp) -> Result<Ca, String> {
    let authority =
        Ca::load(&pair.certificate, pair.key.clone()).map_err(|error| format!("tls.key: {error}"))?;
    check_validity(authority.facts().since, authority.facts().until, now)?;
    Ok(authority)
}

/// Checks that `now` is within the validity period of `tls.crt`.
fn check_validity(since: Timestamp, until: Timestamp, now: Timestamp) -> Result<(), String> {
    if now >= until {
        Err(format!("tls.crt expired at {until:.0}"))
    } else if now < since {
        Err(format!("tls.crt is not valid before {since:.0}"))
    } else {
        Ok(())
    }
}

fn load_leaf(pair: Issued, trusted: &[Certificate], now: Timestamp) -> Result<(LeafFacts, Issued), String> {
    let facts = match stored_certificate(Some((&pair.certificate, &pair.key)), trusted) {
        StoredCertificate::Leaf(facts) => facts,
        StoredCertificate::Unreadable { reason } => {
            return Err(format!("tls.crt is unusable: {reason}"));
        }
        StoredCertificate::Missing => return Err("tls.crt is missing".into()),
    };

    if !trusted.iter().any(|ca| ca.id == facts.issuer) {
        return Err("tls.crt is not signed by any CA in ca.crt".into());
    }

    check_validity(facts.not_before, facts.not_after, now)?;
    if let Some(ca) = first_expiring_ca(&pair.certificate, trusted)
        && ca.until <= now
    {
        return Err(format!("the CA of tls.crt expired at {:.0}", ca.until));
    }

    Ok((facts, pair))
}

/// Returns whether a certificate covers `name`, exactly or by a wildcard that matches one label (RFC 6125).
fn covers(facts: &LeafFacts, name: &str) -> bool {
    let wildcard = name.split_once('.').map(|(_, rest)| format!("*.{rest}"));
    facts.names.contains(name) || wildcard.is_some_and(|wildcard| facts.names.contains(&wildcard))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Request,
        samples::{YEAR, now},
    };

    fn authority(name: &str) -> Ca {
        Ca::generate(name, now(), YEAR).unwrap()
    }

    fn leaf(authority: &Ca) -> Issued {
        let names = ["*.demo-peers.ns.svc.cluster.local", "127.0.0.1"].map(str::to_owned).to_vec();
        authority
            .issue(&Request { common_name: "demo".into(), names }, now(), YEAR)
            .unwrap()
    }

    fn entries(ca: &str, certificate: &str, key: &SecretKey) -> BTreeMap<String, String> {
        let entries = [("ca.crt", ca), ("tls.crt", certificate), ("tls.key", key.reveal())];
        entries.map(|(name, text)| (name.to_owned(), text.to_owned())).into()
    }

    #[test]
    fn an_external_certificate_is_used_unchanged() {
        let [old, new] = ["old", "new"].map(authority);
        let issued = leaf(&new);
        let both = format!("{}{}", old.certificate(), new.certificate());
        let external =
            ExternalCertificate::from_entries(&entries(&both, &issued.certificate, &issued.key), now());
        assert_eq!(external.authorities.observed().problem, None);
        assert_eq!(
            (external.authorities.certificates().len(), external.authorities.issuer().is_some()),
            (2, false)
        );
        assert_eq!(external.leaf.as_ref().unwrap().0.issuer, *new.id());
        let names = ["demo-a.demo-peers.ns.svc.cluster.local", "127.0.0.1"].map(str::to_owned);
        assert_eq!(external.lacks(&names, true, true), None);
        let message = external
            .lacks(&["demo-peers.ns.svc.cluster.local".to_owned()], true, true)
            .unwrap();
        assert!(message.contains("is not valid for demo-peers.ns.svc.cluster.local:"), "{message}");
    }

    #[test]
    fn a_client_certificate_is_not_valid_for_servers() {
        let authority = authority("one");
        let request = Request { common_name: "client".into(), names: Vec::new() };
        let issued = authority.issue(&request, now(), YEAR).unwrap();
        let external = ExternalCertificate::from_entries(
            &entries(authority.certificate(), &issued.certificate, &issued.key),
            now(),
        );
        assert_eq!(external.lacks(&[], false, true), None);
        assert!(external.lacks(&[], true, false).unwrap().contains("serverAuth"));
    }

    #[test]
    fn an_external_ca_signs_and_is_trusted() {
        let [root, own] = ["root", "own"].map(authority);
        let external = ExternalCertificate::from_entries(
            &entries(root.certificate(), own.certificate(), own.key()),
            now(),
        );
        assert_eq!(external.authorities.observed().problem, None);
        assert_eq!(external.authorities.issuer().map(Ca::id), Some(own.id()));
        assert_eq!((external.authorities.certificates().len(), external.leaf.is_some()), (2, false));
        let alone = ExternalCertificate::from_entries(
            &entries(own.certificate(), own.certificate(), own.key()),
            now(),
        );
        assert_eq!(alone.authorities.certificates().len(), 1, "a CA listed twice is trusted once");
        let mut unnamed = entries(own.certificate(), own.certificate(), own.key());
        unnamed.remove("ca.crt");
        let unnamed = ExternalCertificate::from_entries(&unnamed, now());
        assert_eq!(
            (unnamed.authorities.observed().problem, unnamed.authorities.certificates().len()),
            (None, 1)
        );
    }

    #[test]
    fn unusable_data_is_reported_without_leaking_keys() {
        let [one, other] = ["one", "other"].map(authority);
        let (own, foreign) = (leaf(&one), leaf(&other));
        let complete = entries(one.certificate(), &own.certificate, &own.key);
        let with = |name: &str, text: Option<&str>| {
            let mut changed = complete.clone();
            changed.remove(name);
            changed.extend(text.map(|text| (name.to_owned(), text.to_owned())));
            changed
        };
        for (case, now, expected) in [
            (with("ca.crt", None), now(), "ca.crt is missing"),
            (with("ca.crt", Some("garbage")), now(), "ca.crt: no valid PEM certificate"),
            (with("tls.crt", None), now(), "tls.crt is missing"),
            (with("tls.crt", Some("garbage")), now(), "no valid PEM certificate"),
            (with("tls.crt", Some(&foreign.certificate)), now(), "private key"),
            (with("tls.key", None), now(), "tls.key is missing"),
            (with("tls.key", Some("garbage")), now(), "private key"),
            (with("ca.crt", Some(other.certificate())), now(), "not signed by any CA in ca.crt"),
            (complete.clone(), now() + YEAR, "tls.crt expired at 2027"),
            (complete.clone(), now() - YEAR, "not valid before"),
            (entries(one.certificate(), one.certificate(), other.key()), now(), "does not match"),
            (
                entries(one.certificate(), one.certificate(), one.key()),
                now() + YEAR,
                "tls.crt expired at 2027",
            ),
        ] {
            let external = ExternalCertificate::from_entries(&case, now);
            let message = external.authorities.observed().problem.expect(expected);
            assert!(message.contains(expected) && message.contains("fix the Secret"), "{message}");
            assert!(!message.contains("PRIVATE KEY") && external.leaf.is_none(), "{message}");
            assert!(external.authorities.issuer().is_none(), "{message}");
        }
    }
}
