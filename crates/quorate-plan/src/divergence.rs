//! Detects data divergence by comparing the HashKV results of all voters at the same revision.
//!
//! etcd's own periodic corruption check blocks all writes when it finds a mismatch, and on 3.5 it cannot
//! identify the corrupt member. Comparing the hashes externally detects the same problem without an outage.
//!
//! A new member is not an independent copy, because it got its data from the leader. If the leader is corrupt, the two
//! could outvote a member that is right. A new member's hash therefore counts against an older member only after the
//! running process has once seen all voters agree.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use jiff::Timestamp;

use super::name::{MemberId, MemberName};

/// The result of one comparison.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Divergence {
    /// When the comparison finished.
    pub at: Timestamp,
    /// How long the slowest voter took to read and hash its database.
    pub took: Duration,
    /// The IDs of the voters that were compared.
    pub voters: BTreeSet<MemberId>,
    /// The outcome of the comparison.
    pub outcome: Outcome,
}

impl Divergence {
    /// Combines this result with the previous one. An inconclusive comparison keeps an earlier mismatch and
    /// its duration, because the diverged member still has different data and may only be down.
    pub fn after(self, last: Option<&Self>) -> Self {
        let Some(last) = last else {
            return self;
        };

        let is_inconclusive = matches!(self.outcome, Outcome::Unclear(_) | Outcome::Forbidden);
        let had_mismatch = matches!(last.outcome, Outcome::Differ(_)) && last.voters.is_subset(&self.voters);
        if is_inconclusive && had_mismatch {
            return Self { outcome: last.outcome.clone(), took: last.took, ..self };
        }

        self
    }
}

/// The outcome of a comparison.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// All hashes are equal.
    Agree,
    /// The hashes differ. Holds each member's hash.
    Differ(Vec<(MemberName, u32)>),
    /// The comparison was inconclusive, because a voter did not respond or had compacted to a different
    /// revision.
    Unclear(String),
    /// etcd authentication is enabled, and the operator lacks permission to call HashKV.
    Forbidden,
}

/// A member's response to HashKV.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hash {
    /// The member that responded.
    pub name: MemberName,
    /// The hash of all keys up to the requested revision.
    pub hash: u32,
    /// The member's compact revision. Hashes are comparable only if their compact revisions are equal.
    pub compact_revision: i64,
}

/// The parameters of a comparison.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Comparison {
    /// The members to query, one at a time and the leader last.
    pub members: Vec<(MemberName, MemberId)>,
    /// The number of voters, including unresponsive voters.
    pub voters: usize,
    /// The lowest revision among the members, which all of them have.
    pub revision: i64,
}

impl Comparison {
    /// Returns the result of this comparison. Unresponsive voters are not recorded as compared, so another
    /// comparison is due as soon as they respond.
    pub fn answered(&self, at: Timestamp, elapsed: Duration, outcome: Outcome) -> Divergence {
        Divergence { at, took: elapsed, voters: self.members.iter().map(|(_, id)| *id).collect(), outcome }
    }
}

/// Compares the hashes from a cluster of `expected` voters. Any two different hashes prove a mismatch, but
/// agreement requires a hash from every voter.
pub fn compare(hashes: &[Hash], expected: usize) -> Outcome {
    if differ_in(hashes, |entry| entry.compact_revision) {
        return Outcome::Unclear("the voters have not compacted to the same revision yet".into());
    }
    if differ_in(hashes, |entry| entry.hash.into()) {
        return Outcome::Differ(hashes.iter().map(|entry| (entry.name.clone(), entry.hash)).collect());
    }
    if hashes.len() < expected {
        return Outcome::Unclear(format!("only {} of {expected} voters returned a hash", hashes.len()));
    }

    Outcome::Agree
}

fn differ_in(hashes: &[Hash], field: fn(&Hash) -> i64) -> bool {
    hashes.windows(2).any(|pair| matches!(pair, [a, b] if field(a) != field(b)))
}

/// Describes a mismatch by grouping the members by hash, smallest group first. The majority is not always
/// correct.
pub fn describe(hashes: &[(MemberName, u32)]) -> String {
    let mut groups: BTreeMap<u32, Vec<&str>> = BTreeMap::new();
    for (name, hash) in hashes {
        groups.entry(*hash).or_default().push(&name.0);
    }
    let mut groups: Vec<_> = groups.into_iter().collect();
    groups.sort_by_key(|(_, names)| names.len());

    let parts: Vec<_> = groups
        .iter()
        .map(|(hash, names)| format!("{} ({hash:08x})", names.join(", ")))
        .collect();
    format!("the members have different data at the same revision: {}", parts.join(" vs. "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(name: &str, hash: u32, compact_revision: i64) -> Hash {
        Hash { name: MemberName(name.into()), hash, compact_revision }
    }

    #[test]
    fn equal_hashes_match_and_a_mismatch_names_the_members() {
        assert_eq!(compare(&[hash("a", 1, 5), hash("b", 1, 5), hash("c", 1, 5)], 3), Outcome::Agree);
        let Outcome::Differ(differ) = compare(&[hash("a", 1, 5), hash("b", 2, 5), hash("c", 1, 5)], 3) else {
            panic!("they differ");
        };
        let text = describe(&differ);
        assert!(text.contains("b (00000002) vs. a, c (00000001)"), "{text}");
    }

    #[test]
    fn incomparable_hashes_are_not_a_mismatch() {
        assert!(matches!(compare(&[hash("a", 1, 5), hash("b", 2, 9)], 2), Outcome::Unclear(_)));
        assert!(matches!(compare(&[hash("a", 1, 5)], 3), Outcome::Unclear(_)));
        assert!(matches!(compare(&[hash("a", 1, 5), hash("b", 1, 5)], 3), Outcome::Unclear(_)));
    }

    #[test]
    fn a_mismatch_does_not_need_all_voters() {
        assert!(matches!(compare(&[hash("a", 1, 5), hash("b", 2, 5)], 3), Outcome::Differ(_)));
    }

    #[test]
    fn only_a_conclusive_comparison_clears_a_mismatch() {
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
