//! The observed state of certificates and CAs, their expiry, and when a certificate must be reissued.
//!
//! The platform that stores the certificates parses them into these types. CA rotation is decided in
//! `rules::authorities`. Reissuing a leaf certificate causes no disruption, because etcd reloads it for every
//! connection, so the platform does that on its own whenever [`leaf_due`] returns a reason.

use std::{collections::BTreeSet, time::Duration};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::transport::CaId;

/// How far the start of a certificate's validity is backdated. This tolerates clock skew, including a clock
/// that is an hour off because of a wrong time zone.
pub const BACKDATED: Duration = Duration::from_secs(2 * 3600);

/// The source of the peer or client certificates.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Source {
    /// No certificates: connections use plaintext.
    #[default]
    None,
    /// A per-cluster CA that the operator manages.
    Managed,
    /// An administrator or another program provides the certificates, and they are used as they are.
    Given,
}

impl Source {
    /// Returns whether this source enables TLS.
    pub fn under_tls(self) -> bool {
        self != Self::None
    }

    /// Returns the name that the status shows.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "None",
            Self::Managed => "Managed",
            Self::Given => "Given",
        }
    }
}

/// The observed peer or client certificates. They are observed for as long as any member has a TLS listener
/// of that kind, even after the spec has disabled TLS.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Certificates {
    /// The CAs that members and clients should trust, oldest first.
    pub authorities: Vec<Ca>,
    /// The CA that issues certificates. `None` if the cluster has no managed CA.
    pub issuer: Option<CaId>,
    /// The certificates in use by existing members and by clients.
    pub leaf_certificates: Vec<Leaf>,
    /// Why the certificates cannot be used, such as a missing or malformed Secret. While this is set, the
    /// corresponding TLS settings of members are not changed.
    pub problem: Option<String>,
    /// A defect of the member certificates that does not prevent their use.
    pub defect: Option<String>,
    /// Whether the problem is that a file of a managed CA is missing or damaged.
    pub is_damaged: bool,
    /// The common names in the external certificates that the members share, now or after a change of CA.
    pub member_names: BTreeSet<String>,
}

impl Certificates {
    /// Returns the IDs of the CAs that members should trust.
    pub fn trusted(&self) -> BTreeSet<CaId> {
        self.authorities.iter().map(|ca| ca.id.clone()).collect()
    }

    /// Returns the earliest expiry time of the certificates in use.
    pub fn expires(&self) -> Option<Timestamp> {
        self.leaf_certificates.iter().map(|leaf| leaf.until).min()
    }

    /// Returns the expiry time of the issuing CA or, if certificates are issued externally, the earliest
    /// expiry time of the CAs that have issued them.
    pub fn authority_expires(&self) -> Option<Timestamp> {
        self.authorities.iter().filter(|ca| self.is_issuer(ca)).map(|ca| ca.until).min()
    }

    fn is_issuer(&self, ca: &Ca) -> bool {
        match &self.issuer {
            Some(issuer) => *issuer == ca.id,
            None => {
                self.leaf_certificates.is_empty()
                    || self.leaf_certificates.iter().any(|leaf| leaf.issuer == ca.id)
            }
        }
    }
}

/// The replacement of the peer or client CAs: members trust the old and the new CAs, certificates are reissued, and the
/// old CAs are dropped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CaChange {
    /// The CA of the members' new certificates.
    pub issuer: CaId,
    /// The CAs to drop at the end.
    pub retiring: BTreeSet<CaId>,
    /// Whether certificates already come from the new CA.
    pub is_switched: bool,
    /// When the current step began. `None` stands for the time at which the newest certificate was issued.
    pub since: Option<Timestamp>,
    /// The etcd user that the operator becomes with its new certificate, if that is another user.
    pub operator: Option<String>,
    /// Whether a CA of the user replaces a managed CA.
    pub replaces_managed_ca: bool,
    /// Whether Quorate can issue certificates for EtcdUsers before the change, but not after it.
    pub ends_user_certificates: bool,
}

impl CaChange {
    /// Returns a change to `issuer` that affects no etcd user. `added` is when the new CA was added, which matters
    /// until it issues certificates.
    pub fn to(issuer: CaId, retiring: BTreeSet<CaId>, added: Timestamp, is_switched: bool) -> Self {
        Self {
            issuer,
            retiring,
            is_switched,
            since: if is_switched { None } else { Some(added) },
            operator: None,
            replaces_managed_ca: false,
            ends_user_certificates: false,
        }
    }
}

/// A certificate authority.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ca {
    /// The fingerprint of the CA certificate.
    pub id: CaId,
    /// When the CA was created. For a managed CA, this is [`BACKDATED`] after the start of its validity. A CA
    /// that was created after a rotation request satisfies that request.
    pub since: Timestamp,
    /// When the CA certificate expires.
    pub until: Timestamp,
}

/// The certificate of a member or of a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leaf {
    /// The name of the member, or `client`.
    pub holder: String,
    /// The issuing CA. For a certificate chain, the CA at the end of the chain.
    pub issuer: CaId,
    /// When the certificate was issued, computed like [`Ca::since`].
    pub since: Timestamp,
    /// When the certificate expires.
    pub until: Timestamp,
}

/// Returns when a certificate that was issued at `created_at` becomes valid, if that time is still in the future.
/// This happens when the issuer's clock was ahead.
pub fn awaited(created_at: Timestamp, now: Timestamp) -> Option<Timestamp> {
    created_at.checked_sub(BACKDATED).ok().filter(|valid| *valid > now)
}

/// The contents of the location where a leaf certificate is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoredCertificate {
    /// No certificate is stored.
    Missing,
    /// The contents are not a certificate, or the private key does not match.
    Unreadable {
        /// The error message. It never includes the stored contents.
        reason: String,
    },
    /// A certificate with its key.
    Leaf(LeafFacts),
}

/// The fields of a parsed leaf certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeafFacts {
    /// The issuing CA.
    pub issuer: CaId,
    /// The subject alternative names as text: DNS names in lower case, and IP addresses in their shortest
    /// form.
    pub names: BTreeSet<String>,
    /// The start of the validity period.
    pub not_before: Timestamp,
    /// The end of the validity period.
    pub not_after: Timestamp,
}

impl LeafFacts {
    /// Returns when the certificate is due for renewal.
    pub fn renewal(&self) -> Timestamp {
        renewal(issued_at(self.not_before), self.not_after)
    }

    /// Returns the summary of this certificate that the planner uses.
    pub fn leaf(&self, holder: &str) -> Leaf {
        Leaf {
            holder: holder.to_owned(),
            issuer: self.issuer.clone(),
            since: issued_at(self.not_before),
            until: self.not_after,
        }
    }
}

/// The requirements that a leaf certificate must meet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DesiredLeaf {
    /// The current issuing CA.
    pub issuer: CaId,
    /// Every DNS name and IP address of the holder, formatted as in [`LeafFacts::names`].
    pub names: BTreeSet<String>,
}

/// Returns why a new certificate must be issued, or `None` if the stored certificate is still suitable.
///
/// Extra names are accepted. Otherwise a name that comes and goes would cause a new certificate each time.
pub fn leaf_due(stored: &StoredCertificate, desired: &DesiredLeaf, now: Timestamp) -> Option<String> {
    let leaf = match stored {
        StoredCertificate::Missing => return Some("no certificate exists".into()),
        StoredCertificate::Unreadable { reason } => {
            return Some(format!("the certificate cannot be used: {reason}"));
        }
        StoredCertificate::Leaf(leaf) => leaf,
    };

    let missing: Vec<_> = desired.names.difference(&leaf.names).map(String::as_str).collect();
    if leaf.issuer != desired.issuer {
        Some(format!(
            "the certificate was issued by CA {}, but the current CA is {}",
            leaf.issuer, desired.issuer
        ))
    } else if !missing.is_empty() {
        Some(format!("the certificate is not valid for {}", missing.join(", ")))
    } else if now < leaf.not_before {
        Some(format!("the certificate is not valid before {:.0}", leaf.not_before))
    } else if now >= leaf.not_after {
        Some(format!("the certificate expired at {:.0}", leaf.not_after))
    } else if now >= leaf.renewal() {
        Some(format!(
            "the certificate is past two thirds of its lifetime and expires at {:.0}",
            leaf.not_after
        ))
    } else {
        None
    }
}

/// Returns the renewal time for a validity period, which is two thirds of the way through it.
pub fn renewal(since: Timestamp, until: Timestamp) -> Timestamp {
    until.checked_sub(until.duration_since(since) / 3).unwrap_or(since)
}

/// Returns when Quorate issued a certificate, given the backdated start of its validity.
pub fn issued_at(not_before: Timestamp) -> Timestamp {
    not_before.checked_add(BACKDATED).unwrap_or(not_before)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn id(text: &str) -> CaId {
        CaId(text.to_owned())
    }

    fn names(names: &[&str]) -> BTreeSet<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn a_certificate_that_is_due_for_renewal_has_a_reason() {
        let leaf = LeafFacts {
            issuer: id("1a2b"),
            names: names(&["localhost", "127.0.0.1", "a.b"]),
            not_before: second(1000),
            not_after: second(38_200),
        };
        let desired = DesiredLeaf { issuer: id("1a2b"), names: names(&["localhost", "127.0.0.1"]) };
        let stored = StoredCertificate::Leaf(leaf.clone());
        let other = |change: &dyn Fn(&mut LeafFacts)| {
            let mut other = leaf.clone();
            change(&mut other);
            StoredCertificate::Leaf(other)
        };
        let table = [
            ("fits", stored.clone(), 1000, None),
            ("just before two thirds", stored.clone(), 28_199, None),
            ("two thirds", stored.clone(), 28_200, Some("two thirds")),
            ("over", stored.clone(), 38_200, Some("expired")),
            ("a clock behind", stored, 999, Some("not valid before 1970-01-01T00:16:40Z")),
            ("none", StoredCertificate::Missing, 1000, Some("no certificate exists")),
            ("garbage", StoredCertificate::Unreadable { reason: "no PEM".into() }, 1000, Some("no PEM")),
            (
                "rotated",
                other(&|leaf| leaf.issuer = id("9f3c")),
                1000,
                Some("by CA 9f3c, but the current CA is 1a2b"),
            ),
            ("moved", other(&|leaf| leaf.names = names(&["a.b"])), 1000, Some("127.0.0.1, localhost")),
        ];
        for (case, stored, now, expected) in table {
            let due = leaf_due(&stored, &desired, second(now));
            match expected {
                Some(text) => {
                    assert!(due.as_ref().is_some_and(|due| due.contains(text)), "{case}: {due:?}");
                }
                None => assert_eq!(due, None, "{case}"),
            }
        }
        assert_eq!(leaf.renewal(), second(28_200));
        let presented = leaf.leaf("client");
        assert_eq!(presented.since, second(1000) + BACKDATED);
        assert_eq!(
            (awaited(presented.since, second(999)), awaited(presented.since, second(1000))),
            (Some(second(1000)), None)
        );
    }

    #[test]
    fn the_earliest_expiry_counts() {
        let leaf =
            |until| Leaf { holder: "a".into(), issuer: id("1"), since: second(0), until: second(until) };
        let authority = |name: &str, until| Ca { id: id(name), since: second(0), until: second(until) };
        let mut both = Certificates {
            authorities: vec![authority("1", 50), authority("2", 90)],
            issuer: Some(id("2")),
            leaf_certificates: vec![leaf(9), leaf(7)],
            ..Certificates::default()
        };
        assert_eq!((both.expires(), both.authority_expires()), (Some(second(7)), Some(second(90))));
        both.issuer = None;
        assert_eq!(both.authority_expires(), Some(second(50)));
        assert_eq!(Certificates::default().expires(), None);
    }
}
