//! The stored form of a cluster's peer CAs or client CAs.
//!
//! The entries are the keys of a Secret or the files of a directory: `<id>.crt` and `<id>.key` for each CA,
//! `issuer` and `newest`.

use std::{collections::BTreeMap, time::Duration};

use jiff::Timestamp;
use quorate_plan::{
    Policy, Side,
    certificates::{self, Certificates},
    transport::CaId,
};

use super::{Ca, Certificate, PkiError, SecretKey, blocks};

/// The entry that holds the ID of the signing CA.
const ISSUER: &str = "issuer";
/// The entry that holds the ID of the most recently created CA. Certificate dates cannot determine the order,
/// because the clock may have been set back.
const NEWEST: &str = "newest";

/// Changes to stored entries, by name. A value of `None` deletes the entry.
pub type Entries = BTreeMap<String, Option<String>>;

/// The peer CAs or the client CAs of a cluster.
#[derive(Debug, Default)]
pub struct CaSet {
    /// The trusted CAs, oldest first, each parsed and as PEM.
    trusted: Vec<(Certificate, String)>,
    /// The signing CA.
    issuer: Option<Ca>,
    /// The ID of the CA that is meant to sign, even if it cannot.
    appointed: Option<String>,
    /// Whether the newest CA has its key, and waits to become the signing CA.
    has_successor: bool,
    /// A message that describes why the stored CAs are incomplete or unusable.
    problem: Option<String>,
    /// Whether an entry is missing or damaged.
    is_damaged: bool,
}

impl CaSet {
    /// Parses the stored entries. An unusable entry is recorded as a problem instead of returning an error,
    /// because running members do not depend on these entries.
    pub fn from_entries(entries: &BTreeMap<String, String>) -> Self {
        let mut authorities = Self::default();
        let mut problems = Vec::new();
        for (name, pem) in entries.iter().filter(|(name, _)| name.ends_with(".crt")) {
            match Certificate::read(pem) {
                Ok(facts) => authorities.trusted.push((facts, pem.clone())),
                Err(error) => problems.push(format!("{name}: {error}")),
            }
        }

        let newest = entries.get(NEWEST).map(|text| text.trim());
        authorities
            .trusted
            .sort_by_key(|(facts, _)| (newest == Some(&*facts.id.0), facts.since, facts.id.clone()));

        // Without an `issuer` entry, the oldest CA signs.
        let oldest = authorities.trusted.first().map(|(facts, _)| facts.id.0.clone());
        authorities.appointed = entries.get(ISSUER).map(|id| id.trim().to_owned()).or(oldest);

        // The next CA must be able to sign before members are configured to trust it.
        let successor = authorities.next_issuer().map(|next| authorities.load(entries, &next.0));
        authorities.has_successor = matches!(successor, Some(Ok(_)));

        match authorities.load_issuer(entries) {
            Ok(issuer) => authorities.issuer = Some(issuer),
            // The rotation that is in progress does not need the old key.
            Err(_) if authorities.has_successor => {}
            Err(error) => problems.push(error),
        }
        problems.extend(successor.and_then(Result::err));

        authorities.problem = problems.first().map(|cause| authorities.problem_message(cause));
        authorities.is_damaged = authorities.problem.is_some();
        authorities
    }

    /// Returns whether `name` is the name of a CA entry.
    pub fn keeps(name: &str) -> bool {
        matches!(name, ISSUER | NEWEST) || name.ends_with(".crt") || name.ends_with(".key")
    }

    /// Creates a set of externally managed CAs. `issuer` is set only if Quorate signs certificates with one.
    pub(super) fn external(trusted: Vec<(Certificate, String)>, issuer: Option<Ca>) -> Self {
        let mut authorities = Self { trusted, issuer, ..Self::default() };
        authorities.trusted.sort_by_key(|(facts, _)| (facts.since, facts.id.clone()));
        authorities.trusted.dedup_by(|(a, _), (b, _)| a.id == b.id);
        authorities
    }

    /// Also trusts these PEM certificates, which are listed after the others.
    pub fn also_trusting<'p>(mut self, certificates: impl IntoIterator<Item = &'p String>) -> Self {
        for pem in certificates {
            if let Ok(facts) = Certificate::read(pem)
                && self.certificate(&facts.id).is_none()
            {
                self.trusted.push((facts, pem.clone()));
            }
        }
        self
    }

    /// Replaces the recorded problem.
    pub fn with_problem(self, problem: Option<String>) -> Self {
        Self { problem, ..self }
    }

    /// Prefixes the recorded problem, if any, with the storage location, such as the name of a Secret.
    pub fn kept_in(self, location: &str) -> Self {
        Self { problem: self.problem.map(|problem| format!("{location}: {problem}")), ..self }
    }

    /// Returns an empty set with `reason` as its problem.
    pub fn unusable(reason: String) -> Self {
        Self { problem: Some(reason), ..Self::default() }
    }

    fn load_issuer(&self, entries: &BTreeMap<String, String>) -> Result<Ca, String> {
        self.load(entries, self.appointed.as_ref().ok_or("no CA certificate found")?)
    }

    /// Returns the newest CA, unless it is meant to sign already.
    fn next_issuer(&self) -> Option<&CaId> {
        let (newest, _) = self.trusted.last()?;
        if self.appointed.as_ref() == Some(&newest.id.0) {
            return None;
        }
        Some(&newest.id)
    }

    fn is_issuer(&self, id: &CaId) -> bool {
        self.issuer.as_ref().is_some_and(|issuer| issuer.id() == id)
    }

    fn load(&self, entries: &BTreeMap<String, String>, id: &str) -> Result<Ca, String> {
        let known = self.trusted.iter().find(|(facts, _)| facts.id.0 == id);
        let (_, pem) = known.ok_or_else(|| format!("{} is missing", certificate(id)))?;

        let name = key(id);
        let text = entries.get(&name).ok_or_else(|| format!("{name} is missing"))?;
        Ca::load(pem, SecretKey::new(text.as_str())).map_err(|error| format!("{name}: {error}"))
    }

    fn problem_message(&self, cause: &str) -> String {
        let impact = match self.issuer {
            Some(_) => "CA rotation is blocked",
            None => "no certificates can be issued",
        };
        format!("{cause}; restore it from a copy. Members keep their current certificates, but {impact}")
    }

    /// Returns the signing CA, or `None` if no CA can sign.
    pub fn issuer(&self) -> Option<&Ca> {
        self.issuer.as_ref()
    }

    /// Returns the parsed certificates of the trusted CAs, oldest first.
    pub fn certificates(&self) -> Vec<Certificate> {
        self.trusted.iter().map(|(facts, _)| facts.clone()).collect()
    }

    /// Returns the trusted CAs in the order in which to look for the issuer of a certificate. The signing CA comes first,
    /// because a CA that was renewed with the same key matches the same certificates as its predecessor.
    pub fn candidates(&self) -> Vec<Certificate> {
        let mut candidates = self.certificates();
        candidates.sort_by_key(|ca| !self.is_issuer(&ca.id));
        candidates
    }

    /// Returns the PEM certificate of the trusted CA with the given ID.
    pub fn certificate(&self, id: &CaId) -> Option<&str> {
        self.trusted
            .iter()
            .find(|(facts, _)| facts.id == *id)
            .map(|(_, pem)| pem.as_str())
    }

    /// Returns the certificates of all trusted CAs as one PEM bundle.
    pub fn bundle(&self) -> String {
        self.trusted.iter().map(|(_, pem)| pem.as_str()).collect()
    }

    /// Returns the observed state for the planner. The caller adds the certificates that members use.
    pub fn observed(&self) -> Certificates {
        Certificates {
            authorities: self.trusted.iter().map(|(facts, _)| certificates::Ca::from(facts)).collect(),
            issuer: self.issuer.as_ref().map(|issuer| issuer.id().clone()),
            problem: self.problem.clone(),
            is_damaged: self.is_damaged,
            ..Certificates::default()
        }
    }

    /// Returns whether a new CA is trusted, and no CA signs until it takes the place of a lost one.
    pub fn is_replacing_lost_issuer(&self) -> bool {
        self.issuer.is_none() && self.has_successor
    }

    /// Returns the entries that put back the certificates of lost CAs, from the members' CA bundles. The members have to keep
    /// trusting those CAs during a rotation. Returns none if a CA can sign.
    pub fn recovered_from<'p>(&self, bundles: impl IntoIterator<Item = &'p str>) -> BTreeMap<String, String> {
        if self.issuer.is_some() {
            return BTreeMap::new();
        }

        let mut entries = BTreeMap::new();
        for pem in bundles.into_iter().flat_map(blocks) {
            if let Ok(facts) = Certificate::read(&pem)
                && self.certificate(&facts.id).is_none()
            {
                entries.insert(certificate(&facts.id.0), pem);
            }
        }
        entries
    }

    /// Generates a new CA and returns the entries to store. Returns no entries if a rotation is in progress,
    /// that is, if the newest trusted CA waits to become the signing CA.
    ///
    /// # Errors
    /// Returns an error if the key or the certificate cannot be generated.
    pub fn with_another(&self, name: &str, now: Timestamp, lifetime: Duration) -> Result<Entries, PkiError> {
        if self.has_successor {
            return Ok(Entries::new());
        }

        let generated = Ca::generate(name, now, lifetime)?;
        let id = &generated.id().0;
        // Always store the issuer: earlier releases omit the entry, and then the oldest CA signs implicitly.
        let issuer_id = self.appointed.as_ref().unwrap_or(id);

        Ok(Entries::from([
            (certificate(id), Some(generated.certificate().to_owned())),
            (key(id), Some(generated.key().reveal().to_owned())),
            (NEWEST.to_owned(), Some(id.clone())),
            (ISSUER.to_owned(), Some(issuer_id.clone())),
        ]))
    }

    /// Returns the entries that import existing CAs. Every certificate in `pem` is trusted, and the CA that
    /// `secret` belongs to becomes the signing CA.
    ///
    /// # Errors
    /// Returns an error if a certificate cannot be parsed, or if the key belongs to none of the CAs.
    pub fn taken_over(pem: &str, secret: &SecretKey) -> Result<BTreeMap<String, String>, PkiError> {
        let mut entries = BTreeMap::new();
        let mut issuer = Err(PkiError::Mismatch);
        for block in blocks(pem) {
            if issuer.is_err() {
                issuer = Ca::load(&block, secret.clone());
            }
            let id = Certificate::read(&block)?.id;
            entries.insert(certificate(&id.0), block);
        }

        let id = issuer?.id().0.clone();
        entries.extend([
            (key(&id), secret.reveal().to_owned()),
            (NEWEST.to_owned(), id.clone()),
            (ISSUER.to_owned(), id),
        ]);
        Ok(entries)
    }

    /// Returns the change that makes the given CA the signing CA.
    pub fn appointing(id: &CaId) -> Entries {
        Entries::from([(ISSUER.to_owned(), Some(id.0.clone()))])
    }

    /// Returns the changes that delete the certificate and the key of the given CA.
    pub fn without(id: &CaId) -> Entries {
        Entries::from([(certificate(&id.0), None), (key(&id.0), None)])
    }
}

/// Returns the entries that add a CA to the peer or client CAs of `cluster`. The first CA signs immediately. A further
/// CA is only trusted at first, and none is added while such a CA waits.
///
/// # Errors
/// Returns an error if the key or the certificate cannot be generated.
pub fn create_authority(
    existing: &CaSet,
    cluster: &str,
    side: Side,
    policy: &Policy,
    now: Timestamp,
) -> Result<Entries, PkiError> {
    existing.with_another(&format!("{cluster} {side} authority"), now, policy.ca_lifetime)
}

fn certificate(id: &str) -> String {
    format!("{id}.crt")
}

fn key(id: &str) -> String {
    format!("{id}.key")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{YEAR, now};

    fn applied(stored: &mut BTreeMap<String, String>, changes: Entries) -> CaSet {
        for (name, value) in changes {
            match value {
                Some(value) => stored.insert(name, value),
                None => stored.remove(&name),
            };
        }
        CaSet::from_entries(stored)
    }

    #[test]
    fn a_cluster_gets_one_new_ca_at_a_time() {
        let policy = Policy { ca_lifetime: YEAR, ..Policy::default() };
        let mut stored = BTreeMap::new();
        let mut known = CaSet::default();

        for (case, trusted, newest_signs) in
            [("the first CA", 1, true), ("a rotation begins", 2, false), ("the step is repeated", 2, false)]
        {
            let entries = create_authority(&known, "demo", Side::Peer, &policy, now()).unwrap();
            known = applied(&mut stored, entries);

            let certificates = known.certificates();
            let newest = certificates.last().unwrap();
            assert_eq!(certificates.len(), trusted, "{case}");
            assert_eq!(known.is_issuer(&newest.id), newest_signs, "{case}");
            assert_eq!(newest.until, now() + YEAR, "{case}");
        }
    }

    #[test]
    fn a_new_ca_replaces_the_old_one() {
        let mut stored = BTreeMap::new();
        let first = CaSet::default().with_another("demo", now(), YEAR).unwrap();
        let known = applied(&mut stored, first);
        let old = known.issuer().unwrap().id().clone();
        let later = now() + Duration::from_secs(60);
        let known = applied(&mut stored, known.with_another("demo", later, YEAR).unwrap());
        assert_eq!((known.certificates().len(), known.issuer().unwrap().id()), (2, &old));
        assert!(known.with_another("demo", later, YEAR).unwrap().is_empty(), "one at a time");
        let new = known.observed().authorities.last().unwrap().id.clone();
        assert_ne!(new, old);
        let known = applied(&mut stored, CaSet::appointing(&new));
        assert_eq!(known.issuer().unwrap().id(), &new);
        assert!(known.certificate(&old).is_some());
        let known = applied(&mut stored, CaSet::without(&old));
        assert_eq!((known.certificates().len(), known.certificate(&old)), (1, None));
        assert_eq!(known.observed().problem, None);
        assert_eq!(stored.len(), 4);
    }

    #[test]
    fn ca_order_survives_a_clock_that_was_set_back() {
        for (back, has_markers) in [(1, true), (1, false), (30, true), (30, false)] {
            let mut stored = BTreeMap::new();
            applied(&mut stored, CaSet::default().with_another("demo", now(), YEAR).unwrap());
            if !has_markers {
                stored.retain(|name, _| !matches!(name.as_str(), ISSUER | NEWEST));
            }
            let known = CaSet::from_entries(&stored);
            let old = known.issuer().unwrap().id().clone();
            let earlier = now() - Duration::from_secs(back * 3600);
            let known = applied(&mut stored, known.with_another("demo", earlier, YEAR).unwrap());
            let order: Vec<_> = known.observed().authorities.into_iter().map(|ca| ca.id).collect();
            assert_eq!((order.len(), &order[0]), (2, &old), "{back} h, {has_markers}");
            assert_eq!(known.issuer().unwrap().id(), &old, "no member trusts the new CA yet");
        }
    }

    #[test]
    fn lost_entries_are_reported_without_leaking_keys() {
        let mut stored = BTreeMap::new();
        let known = applied(&mut stored, CaSet::default().with_another("demo", now(), YEAR).unwrap());
        let id = known.issuer().unwrap().id().clone();
        for (name, value, expected) in [
            (key(&id.0), None, "is missing"),
            (key(&id.0), Some("garbage"), "no usable PEM private key"),
            (certificate(&id.0), None, "is missing"),
            (certificate(&id.0), Some("garbage"), "no valid PEM certificate"),
        ] {
            let mut damaged = stored.clone();
            let change = Entries::from([(name, value.map(str::to_owned))]);
            let observed = applied(&mut damaged, change).observed();
            let problem = observed.problem.unwrap();
            assert!(problem.contains(expected) && problem.contains("restore it"), "{problem}");
            assert!(!problem.contains("PRIVATE KEY"), "{problem}");
            assert_eq!(observed.issuer, None);
        }
        assert!(CaSet::from_entries(&BTreeMap::new()).observed().problem.is_some());
    }

    #[test]
    fn a_lost_ca_stays_trusted_until_its_successor_signs() {
        for (case, is_lost) in
            [("its key", (|name| name.ends_with(".key")) as fn(&str) -> bool), ("everything", |_| true)]
        {
            let mut stored = BTreeMap::new();
            let known = applied(&mut stored, CaSet::default().with_another("demo", now(), YEAR).unwrap());
            let old = known.issuer().unwrap().id().clone();
            let members_bundle = known.bundle();
            assert!(known.recovered_from(["garbage", &*members_bundle]).is_empty());

            stored.retain(|name, _| !is_lost(name));
            stored.extend(CaSet::from_entries(&stored).recovered_from(["garbage", &*members_bundle]));
            let known = CaSet::from_entries(&stored);
            assert!(known.observed().is_damaged, "{case}");

            let known = applied(&mut stored, known.with_another("demo", now(), YEAR).unwrap());
            let Certificates { authorities, issuer, problem, .. } = known.observed();
            assert_eq!(
                (authorities.len(), &authorities[0].id, issuer, problem),
                (2, &old, None, None),
                "{case}"
            );
            assert!(known.with_another("demo", now(), YEAR).unwrap().is_empty(), "{case}: one at a time");

            let known = applied(&mut stored, CaSet::appointing(&authorities[1].id));
            assert_eq!((known.issuer().unwrap().id(), known.observed().problem), (&authorities[1].id, None));
        }
    }

    #[test]
    fn a_new_ca_that_cannot_sign_blocks_the_rotation() {
        let mut stored = BTreeMap::new();
        let known = applied(&mut stored, CaSet::default().with_another("demo", now(), YEAR).unwrap());
        let old = known.issuer().unwrap().id().clone();
        let known = applied(&mut stored, known.with_another("demo", now(), YEAR).unwrap());
        let next = known.observed().authorities.last().unwrap().id.clone();
        let observed = applied(&mut stored, Entries::from([(key(&next.0), None)])).observed();
        let problem = observed.problem.unwrap();
        assert!(problem.contains(&key(&next.0)) && problem.contains("CA rotation is blocked"), "{problem}");
        assert_eq!(observed.issuer, Some(old), "the old CA keeps signing");
    }
}
