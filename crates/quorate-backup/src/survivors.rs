//! The members that a recovery can start from, on any platform.

use std::fmt;

use quorate_plan::{MemberName, backups::VerifiedBackup, restore::Losses};

/// What is left of a cluster that has lost its quorum.
#[derive(Debug)]
pub struct Survivors<Data> {
    /// The members with usable data.
    pub candidates: Vec<Candidate<Data>>,
    /// A description of each lost member.
    pub lost: Vec<String>,
    /// The highest revision that was observed.
    pub revision: Option<i64>,
    /// The newest backup, with the range that the store can restore.
    pub backup: Option<VerifiedBackup>,
}

/// A surviving member with usable data.
#[derive(Debug)]
pub struct Candidate<Data> {
    /// The name of the member.
    pub name: MemberName,
    /// The revision of its data, if that is known.
    pub revision: Option<i64>,
    /// Its raft index, if that is known. Leases and users change it without changing the revision.
    pub raft_index: Option<i64>,
    /// The platform's handle for its data.
    pub data: Data,
}

impl<Data> fmt::Display for Candidate<Data> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.revision, self.raft_index) {
            (Some(revision), _) => write!(f, "{} (revision {revision})", self.name),
            (None, Some(index)) => write!(f, "{} (raft index {index})", self.name),
            (None, None) => write!(f, "{}", self.name),
        }
    }
}

/// Returns the candidate with the most recent data. Committed history is the same on every member, so that data
/// includes the data of all other candidates.
pub fn most_recent<Data>(candidates: Vec<Candidate<Data>>) -> Option<Candidate<Data>> {
    candidates
        .into_iter()
        .max_by_key(|candidate| (candidate.revision, candidate.raft_index))
}

/// The member that the user named is not a survivor.
#[derive(Debug, thiserror::Error)]
#[error("cannot recover from {0}: no member with that name has usable data")]
pub struct NoSuchSurvivor(pub String);

/// Keeps only the survivor `named`, if that is given.
///
/// # Errors
/// Returns an error if that member is not a survivor.
pub fn narrow(mut losses: Losses, named: Option<&str>) -> Result<Losses, NoSuchSurvivor> {
    if let Some(name) = named {
        losses.survivors.retain(|member| member.0 == name);
        if losses.survivors.is_empty() {
            return Err(NoSuchSurvivor(name.to_owned()));
        }
    }
    Ok(losses)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_member_with_the_most_recent_data_is_chosen() {
        let candidates =
            [("a", Some(7), None), ("b", Some(9), Some(21)), ("c", Some(9), Some(20)), ("d", None, None)]
                .map(|(name, revision, raft_index)| Candidate {
                    name: MemberName(name.into()),
                    revision,
                    raft_index,
                    data: (),
                });
        assert_eq!(
            candidates.each_ref().map(ToString::to_string),
            ["a (revision 7)", "b (revision 9)", "c (revision 9)", "d"]
        );
        assert_eq!(most_recent(candidates.into()).unwrap().name.0, "b");
    }
}
