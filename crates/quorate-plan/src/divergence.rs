//! Do all voters hold the same data? Compared from outside, by HashKV at one revision.
//!
//! etcd's own periodic check stops all writes of the cluster when it finds a difference, and on 3.5 can't name the
//! culprit; comparing from outside gives the same news without the outage.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use jiff::Timestamp;

use super::name::{MemberId, MemberName};

/// The result of one comparison.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Divergence {
    /// When it was made.
    pub at: Timestamp,
    /// How long the slowest voter took to read and hash its database.
    pub took: Duration,
    /// The IDs of the voters that were compared.
    pub voters: BTreeSet<MemberId>,
    /// What it found.
    pub outcome: Outcome,
}

impl Divergence {
    /// What is known after this comparison. One that came to no result takes no difference back, with the time that it took to
    /// find it: whoever differed from the others does so yet, and may only be down.
    pub fn after(self, last: Option<&Self>) -> Self {
        let differed = |last: &&Self| match last.outcome {
            Outcome::Differ(_) => last.voters.is_subset(&self.voters),
            Outcome::Agree | Outcome::Unclear(_) | Outcome::Forbidden => false,
        };
        match (&self.outcome, last.filter(differed)) {
            (Outcome::Unclear(_) | Outcome::Forbidden, Some(last)) => {
                Self { outcome: last.outcome.clone(), took: last.took, ..self }
            }
            _ => self,
        }
    }
}

/// What a comparison found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// All hashes are equal.
    Agree,
    /// They are not; the members by their hash.
    Differ(Vec<(MemberName, u32)>),
    /// It could not be made: somebody did not answer, or had compacted differently.
    Unclear(String),
    /// etcd's authentication is on and keeps the operator from it.
    Forbidden,
}

/// One member's answer to HashKV.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hash {
    /// Whose it is.
    pub name: MemberName,
    /// The hash of all keys up to the revision asked for.
    pub hash: u32,
    /// The revision below which this member has compacted; hashes over different ones can't be compared.
    pub compact_revision: i64,
}

/// What to compare.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Question {
    /// Whom to ask, one after the other, the leader last.
    pub members: Vec<(MemberName, MemberId)>,
    /// How many voters there are, the silent ones included.
    pub voters: usize,
    /// The lowest revision among them: one that each has.
    pub revision: i64,
}

impl Question {
    /// What came of it. Who was silent was not compared, so that the next comparison is due as soon as it answers.
    pub fn answered(&self, at: Timestamp, took: Duration, outcome: Outcome) -> Divergence {
        Divergence { at, took, voters: self.members.iter().map(|(_, id)| *id).collect(), outcome }
    }
}

/// Compares the answers of `expected` voters. A difference is one whoever else is silent; that all agree, all have to say.
pub fn compare(hashes: &[Hash], expected: usize) -> Outcome {
    let differ =
        |by: fn(&Hash) -> i64| hashes.windows(2).any(|pair| matches!(pair, [a, b] if by(a) != by(b)));
    if differ(|one| one.compact_revision) {
        return Outcome::Unclear("the voters have not compacted to the same revision yet".into());
    }
    if differ(|one| one.hash.into()) {
        return Outcome::Differ(hashes.iter().map(|one| (one.name.clone(), one.hash)).collect());
    }
    match hashes.len() < expected {
        true => Outcome::Unclear(format!("{} of {expected} voters told their hash", hashes.len())),
        false => Outcome::Agree,
    }
}

/// A difference in words: who agrees with whom. The majority is named as such, but it is not always right.
pub fn describe(hashes: &[(MemberName, u32)]) -> String {
    let mut groups: BTreeMap<u32, Vec<&str>> = BTreeMap::new();
    for (name, hash) in hashes {
        groups.entry(*hash).or_default().push(&name.0);
    }
    let mut groups: Vec<_> = groups.into_iter().collect();
    groups.sort_by_key(|(_, names)| names.len());
    let words: Vec<_> =
        groups.iter().map(|(hash, names)| format!("{} ({hash:08x})", names.join(", "))).collect();
    format!("the members hold different data at one revision: {}", words.join(" against "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(name: &str, hash: u32, compact_revision: i64) -> Hash {
        Hash { name: MemberName(name.into()), hash, compact_revision }
    }

    #[test]
    fn equal_hashes_agree_and_others_name_the_members() {
        assert_eq!(compare(&[hash("a", 1, 5), hash("b", 1, 5), hash("c", 1, 5)], 3), Outcome::Agree);
        let Outcome::Differ(differ) = compare(&[hash("a", 1, 5), hash("b", 2, 5), hash("c", 1, 5)], 3) else {
            panic!("they differ");
        };
        let text = describe(&differ);
        assert!(text.contains("b (00000002) against a, c (00000001)"), "{text}");
    }

    #[test]
    fn what_cannot_be_compared_is_no_difference() {
        assert!(matches!(compare(&[hash("a", 1, 5), hash("b", 2, 9)], 2), Outcome::Unclear(_)));
        assert!(matches!(compare(&[hash("a", 1, 5)], 3), Outcome::Unclear(_)));
        assert!(matches!(compare(&[hash("a", 1, 5), hash("b", 1, 5)], 3), Outcome::Unclear(_)));
    }

    #[test]
    fn a_difference_is_one_whoever_else_is_silent() {
        assert!(matches!(compare(&[hash("a", 1, 5), hash("b", 2, 5)], 3), Outcome::Differ(_)));
    }

    #[test]
    fn a_difference_is_taken_back_only_by_a_result() {
        let found = |voters: &[u64], outcome: &Outcome| Divergence {
            at: Timestamp::UNIX_EPOCH,
            took: Duration::ZERO,
            voters: voters.iter().copied().map(MemberId).collect(),
            outcome: outcome.clone(),
        };
        let (differ, unclear) = (Outcome::Differ(Vec::new()), Outcome::Unclear(String::new()));
        let table = [
            (&differ, &[1, 2][..], &unclear, &differ),
            (&differ, &[1, 3], &unclear, &unclear),
            (&differ, &[1, 2, 3], &unclear, &differ),
            (&differ, &[1, 2], &Outcome::Agree, &Outcome::Agree),
            (&unclear, &[1, 2], &differ, &differ),
            (&Outcome::Agree, &[1, 2], &unclear, &unclear),
        ];
        for (before, voters, now, known) in table {
            let last = found(&[1, 2], before);
            assert_eq!(
                found(voters, now).after(Some(&last)).outcome,
                *known,
                "{before:?}, {now:?} of {voters:?}"
            );
        }
        assert_eq!(found(&[1, 2], &unclear).after(None).outcome, unclear);
    }
}
