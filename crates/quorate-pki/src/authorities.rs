//! The authorities of one side as they are kept: the certificate and the key of each under its ID, and who signs.

use std::{collections::BTreeMap, time::Duration};

use jiff::Timestamp;
use quorate_plan::{
    certificates::{self, Certificates},
    transport::AuthorityId,
};

use super::{Authority, Certificate, PkiError, SecretKey, blocks};

/// The entry with the ID of the authority that signs.
const ISSUER: &str = "issuer";
/// The entry with the ID of the one that was made last: its date may say otherwise, since clocks are set back.
const NEWEST: &str = "newest";

/// Entries to be written; what is to go is named without a value.
pub type Entries = BTreeMap<String, Option<String>>;

/// What is known of the authorities of one side.
#[derive(Debug, Default)]
pub struct Authorities {
    /// Those that are to be trusted, the oldest first: what each says, and its PEM.
    trusted: Vec<(Certificate, String)>,
    /// The one that signs.
    issuer: Option<Authority>,
    /// What is wrong, in words.
    problem: Option<String>,
}

impl Authorities {
    /// Reads what is kept. What can't be used is told as a problem, since the members that run need none of it.
    pub fn of(entries: &BTreeMap<String, String>) -> Self {
        let mut found = Self::default();
        let mut wrong = Vec::new();
        for (name, pem) in entries.iter().filter(|(name, _)| name.ends_with(".crt")) {
            match Certificate::read(pem) {
                Ok(facts) => found.trusted.push((facts, pem.clone())),
                Err(error) => wrong.push(format!("{name}: {error}")),
            }
        }
        let newest = entries.get(NEWEST).map(|text| text.trim());
        found.trusted.sort_by_key(|(facts, _)| (newest == Some(&*facts.id.0), facts.since, facts.id.clone()));
        let id = |(facts, _): &(Certificate, String)| facts.id.0.clone();
        let appointed = entries.get(ISSUER).map(|text| text.trim().to_owned());
        match appointed.or_else(|| found.trusted.first().map(id)).map(|id| found.load(entries, &id)) {
            Some(Ok(authority)) => found.issuer = Some(authority),
            Some(Err(why)) => wrong.push(why),
            None => wrong.push("there is no certificate of an authority in it".to_owned()),
        }
        // Whoever signs next has to be able to, before members are told to trust it.
        let signs = |id: &String| found.issuer.as_ref().is_some_and(|issuer| issuer.id().0 == *id);
        let next = found.trusted.last().map(id).filter(|next| !signs(next));
        wrong.extend(next.and_then(|next| found.load(entries, &next).err()));
        found.problem = wrong.first().map(|what| found.complaint(what));
        found
    }

    /// Whether an entry of this name belongs to them.
    pub fn keeps(name: &str) -> bool {
        matches!(name, ISSUER | NEWEST) || name.ends_with(".crt") || name.ends_with(".key")
    }

    /// Those that somebody else keeps: whom to trust, and who signs, if that is done here at all.
    pub(super) fn of_others(trusted: Vec<(Certificate, String)>, issuer: Option<Authority>) -> Self {
        let mut found = Self { trusted, issuer, problem: None };
        found.trusted.sort_by_key(|(facts, _)| (facts.since, facts.id.clone()));
        found.trusted.dedup_by(|(one, _), (other, _)| one.id == other.id);
        found
    }

    /// The same, with something that is wrong.
    pub(super) fn with_problem(self, problem: Option<String>) -> Self {
        Self { problem, ..self }
    }

    /// The same, with something that is wrong, unless something else is.
    pub fn or_problem(self, problem: String) -> Self {
        Self { problem: self.problem.or(Some(problem)), ..self }
    }

    /// The same, with the place where they are kept in the words of their problem.
    pub fn kept_in(self, place: &str) -> Self {
        Self { problem: self.problem.map(|problem| format!("{place}: {problem}")), ..self }
    }

    /// None can be used, for this reason.
    pub fn unusable(why: String) -> Self {
        Self { problem: Some(why), ..Self::default() }
    }

    fn load(&self, entries: &BTreeMap<String, String>, id: &str) -> Result<Authority, String> {
        let known = self.trusted.iter().find(|(facts, _)| facts.id.0 == id);
        let (_, pem) = known.ok_or_else(|| format!("{} is missing", certificate(id)))?;
        let name = key(id);
        let text = entries.get(&name).ok_or_else(|| format!("{name} is missing"))?;
        Authority::load(pem, SecretKey::new(text.as_str())).map_err(|error| format!("{name}: {error}"))
    }

    fn complaint(&self, what: &str) -> String {
        let meanwhile = match self.issuer {
            Some(_) => "no other authority takes over",
            None => "nothing is signed",
        };
        format!(
            "{what}; restore it from a copy: members go on with what they have, and {meanwhile} meanwhile"
        )
    }

    /// The one that signs.
    pub fn issuer(&self) -> Option<&Authority> {
        self.issuer.as_ref()
    }

    /// What those that are to be trusted say.
    pub fn certificates(&self) -> Vec<Certificate> {
        self.trusted.iter().map(|(facts, _)| facts.clone()).collect()
    }

    /// The certificate of one of them, in PEM.
    pub fn certificate(&self, id: &AuthorityId) -> Option<&str> {
        self.trusted.iter().find(|(facts, _)| facts.id == *id).map(|(_, pem)| pem.as_str())
    }

    /// All certificates that are to be trusted, as one PEM.
    pub fn bundle(&self) -> String {
        self.trusted.iter().map(|(_, pem)| pem.as_str()).collect()
    }

    /// What the plan is told; the certificates that are in use are added by whoever looks at the members.
    pub fn observed(&self) -> Certificates {
        Certificates {
            authorities: self.trusted.iter().map(|(facts, _)| certificates::Authority::from(facts)).collect(),
            issuer: self.issuer.as_ref().map(|issuer| issuer.id().clone()),
            leaves: Vec::new(),
            problem: self.problem.clone(),
            shortcoming: None,
        }
    }

    /// The entries of a new authority; none when there is one already that is trusted and does not sign yet.
    ///
    /// # Errors
    /// When there is no randomness.
    pub fn with_another(&self, name: &str, now: Timestamp, life: Duration) -> Result<Entries, PkiError> {
        let signs = self.issuer.as_ref().map(Authority::id);
        if self.trusted.last().is_some_and(|(newest, _)| Some(&newest.id) != signs) {
            return Ok(Entries::new());
        }
        let made = Authority::generate(name, now, life)?;
        let id = &made.id().0;
        // Who signs is written down each time: in what an older version kept, the oldest does without a word.
        let signs = signs.map_or(id, |signs| &signs.0);
        Ok(Entries::from([
            (certificate(id), Some(made.certificate().to_owned())),
            (key(id), Some(made.key().reveal().to_owned())),
            (NEWEST.to_owned(), Some(id.clone())),
            (ISSUER.to_owned(), Some(signs.clone())),
        ]))
    }

    /// The entries for authorities that others made: all of a PEM are trusted, and the one signs whose key this is.
    ///
    /// # Errors
    /// When it is the key of none.
    pub fn taken_over(pem: &str, secret: &SecretKey) -> Result<BTreeMap<String, String>, PkiError> {
        let (mut entries, mut signs) = (BTreeMap::new(), Err(PkiError::Mismatch));
        for block in blocks(pem) {
            signs = signs.or_else(|_| Authority::load(&block, secret.clone()));
            entries.insert(certificate(&Certificate::read(&block)?.id.0), block);
        }
        let id = signs?.id().0.clone();
        entries.extend([
            (key(&id), secret.reveal().to_owned()),
            (NEWEST.to_owned(), id.clone()),
            (ISSUER.to_owned(), id),
        ]);
        Ok(entries)
    }

    /// The entries that let one of them sign.
    pub fn appointing(id: &AuthorityId) -> Entries {
        Entries::from([(ISSUER.to_owned(), Some(id.0.clone()))])
    }

    /// The entries without one of them.
    pub fn without(id: &AuthorityId) -> Entries {
        Entries::from([(certificate(&id.0), None), (key(&id.0), None)])
    }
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

    fn applied(kept: &mut BTreeMap<String, String>, changes: Entries) -> Authorities {
        for (name, value) in changes {
            match value {
                Some(value) => kept.insert(name, value),
                None => kept.remove(&name),
            };
        }
        Authorities::of(kept)
    }

    #[test]
    fn one_takes_over_from_another() {
        let mut kept = BTreeMap::new();
        let first = Authorities::default().with_another("demo", now(), YEAR).unwrap();
        let known = applied(&mut kept, first);
        let old = known.issuer().unwrap().id().clone();
        let later = now() + Duration::from_secs(60);
        let known = applied(&mut kept, known.with_another("demo", later, YEAR).unwrap());
        assert_eq!((known.certificates().len(), known.issuer().unwrap().id()), (2, &old));
        assert!(known.with_another("demo", later, YEAR).unwrap().is_empty(), "one at a time");
        let new = known.observed().authorities.last().unwrap().id.clone();
        assert_ne!(new, old);
        let known = applied(&mut kept, Authorities::appointing(&new));
        assert_eq!(known.issuer().unwrap().id(), &new);
        assert!(known.certificate(&old).is_some());
        let known = applied(&mut kept, Authorities::without(&old));
        assert_eq!((known.certificates().len(), known.certificate(&old)), (1, None));
        assert_eq!(known.observed().problem, None);
        assert_eq!(kept.len(), 4);
    }

    #[test]
    fn the_next_one_is_the_next_one_also_after_the_clock_was_set_back() {
        for (back, told) in [(1, true), (1, false), (30, true), (30, false)] {
            let mut kept = BTreeMap::new();
            applied(&mut kept, Authorities::default().with_another("demo", now(), YEAR).unwrap());
            if !told {
                kept.retain(|name, _| !matches!(name.as_str(), ISSUER | NEWEST));
            }
            let known = Authorities::of(&kept);
            let old = known.issuer().unwrap().id().clone();
            let earlier = now() - Duration::from_secs(back * 3600);
            let known = applied(&mut kept, known.with_another("demo", earlier, YEAR).unwrap());
            let order: Vec<_> = known.observed().authorities.into_iter().map(|one| one.id).collect();
            assert_eq!((order.len(), &order[0]), (2, &old), "{back} h, {told}");
            assert_eq!(known.issuer().unwrap().id(), &old, "nobody trusts the other one yet");
        }
    }

    #[test]
    fn what_is_lost_is_told_and_nothing_of_a_key_is() {
        let mut kept = BTreeMap::new();
        let known = applied(&mut kept, Authorities::default().with_another("demo", now(), YEAR).unwrap());
        let id = known.issuer().unwrap().id().clone();
        for (name, value, expected) in [
            (key(&id.0), None, "is missing"),
            (key(&id.0), Some("garbage"), "no private key"),
            (certificate(&id.0), None, "is missing"),
            (certificate(&id.0), Some("garbage"), "no certificate in PEM"),
        ] {
            let mut spoilt = kept.clone();
            let change = Entries::from([(name, value.map(str::to_owned))]);
            let observed = applied(&mut spoilt, change).observed();
            let problem = observed.problem.unwrap();
            assert!(problem.contains(expected) && problem.contains("restore it"), "{problem}");
            assert!(!problem.contains("PRIVATE KEY"), "{problem}");
            assert_eq!(observed.issuer, None);
        }
        assert!(Authorities::of(&BTreeMap::new()).observed().problem.is_some());
    }

    #[test]
    fn one_that_cannot_sign_stops_the_rotation_before_it_takes_over() {
        let mut kept = BTreeMap::new();
        let known = applied(&mut kept, Authorities::default().with_another("demo", now(), YEAR).unwrap());
        let old = known.issuer().unwrap().id().clone();
        let known = applied(&mut kept, known.with_another("demo", now(), YEAR).unwrap());
        let next = known.observed().authorities.last().unwrap().id.clone();
        let observed = applied(&mut kept, Entries::from([(key(&next.0), None)])).observed();
        let problem = observed.problem.unwrap();
        assert!(problem.contains(&key(&next.0)) && problem.contains("no other authority"), "{problem}");
        assert_eq!(observed.issuer, Some(old), "it signs on");
    }
}
