//! Which member a recovery starts from.
//!
//! A recovery uses only committed entries, and those are the same on every member. The member that has most of them
//! therefore has the data of all others. Raft terms do not matter, because they order only uncommitted entries.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{name::MemberName, reading::Reading, restore::Losses, world::Report};

/// A member that [`Losses`] lists as a survivor.
#[derive(Debug)]
pub struct Survivor<Data> {
    /// The name of the member.
    pub name: MemberName,
    /// What the platform has found in the member's data.
    pub finding: Reading<Finding>,
    /// The platform's handle for that data. `None` if the platform has tried to get the data, and has failed.
    pub data: Option<Data>,
}

/// The state of a member's data. Agents send this to a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Finding {
    /// A recovery would continue from this position.
    Usable(Position),
    /// The files prove this damage.
    Damaged(String),
}

/// How much of the cluster's history a member has. The order of the fields is their precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// The revision of the data. A stored status may lack it.
    pub revision: Option<i64>,
    /// The index of the last committed entry. Users, roles and leases change it without changing the revision.
    pub raft_index: Option<u64>,
}

impl Position {
    /// Returns the position of a running member. Its index is 0 if etcd's authentication hides it.
    pub fn from_report(report: &Report) -> Self {
        let has_index = report.applied_index > 0;
        Self { revision: Some(report.revision), raft_index: has_index.then_some(report.applied_index) }
    }
}

/// The member to recover from.
#[derive(Debug)]
pub struct Choice<Data> {
    /// The name of the member.
    pub name: MemberName,
    /// The revision of its data, if that is known.
    pub revision: Option<i64>,
    /// The platform's handle for its data.
    pub data: Data,
    /// A description of each member that was considered.
    pub candidates: Vec<String>,
    /// The other members with that revision that cannot be compared by their raft index.
    pub undecided: Vec<MemberName>,
}

/// Why no member is chosen. Each list describes the members that `--member` accepts.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChoiceError {
    /// Every survivor is damaged.
    #[error(
        "cannot recover: no candidate member has usable data, and no data was changed; restore a backup with \
         `quorate restore --store URL`"
    )]
    AllDamaged,
    /// The platform has failed to get a member's data, for this reason.
    #[error(
        "cannot read member {0}, which may have the most recent data: {1}\nfix that and run the command again, or {instead}",
        instead = alternative(.2)
    )]
    Unread(MemberName, String, Vec<String>),
    /// A member's data may be usable, but its position is unknown for this reason.
    #[error(
        "cannot choose a member to recover from: {0} has its data but {1}, so it may have the most recent writes; \
         get it running, or use --member with one of {list}",
        list = .2.join(", ")
    )]
    Incomparable(MemberName, String, Vec<String>),
    /// No member's position is known.
    #[error(
        "cannot choose a member to recover from: no member reports its revision; use --member with one of {}",
        .0.join(", ")
    )]
    NoPositions(Vec<String>),
}

fn alternative(candidates: &[String]) -> String {
    if candidates.is_empty() {
        return "restore a backup with `quorate restore`".to_owned();
    }
    format!("give up its data and use --member with one of {}", candidates.join(", "))
}

/// The member that the user named is not a survivor.
#[derive(Debug, thiserror::Error)]
#[error("cannot recover from {0}: no member with that name has usable data")]
pub struct NoSuchSurvivor(String);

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

/// Chooses the survivor with the most recent data. Of two at the same position, the later one is chosen.
///
/// # Errors
/// Refuses unless every other survivor is proven to be damaged, or to have no later revision.
pub fn choose<Data>(survivors: Vec<Survivor<Data>>) -> Result<Choice<Data>, ChoiceError> {
    let mut candidates = Vec::new();
    let mut unread = None;
    for Survivor { name, finding, data } in survivors {
        let position = match finding {
            Reading::Current(Finding::Damaged(_)) => continue,
            Reading::Current(Finding::Usable(position)) => Ok(position),
            Reading::Earlier { error, .. } | Reading::Failed(error) => Err(error),
        };

        match data {
            Some(data) => candidates.push(Candidate { name, position, data }),
            None => unread = unread.or(Some((name, position.err().unwrap_or_default()))),
        }
    }

    let described: Vec<_> = candidates.iter().map(ToString::to_string).collect();
    if let Some((name, error)) = unread {
        return Err(ChoiceError::Unread(name, error, described));
    }
    check_comparable(&candidates, &described)?;

    candidates.sort_by_key(Candidate::known_position);
    let chosen = candidates.pop().ok_or(ChoiceError::AllDamaged)?;
    let undecided = candidates.into_iter().filter(|other| is_undecided(other, &chosen));

    Ok(Choice {
        undecided: undecided.map(|other| other.name).collect(),
        revision: chosen.known_position().and_then(|position| position.revision),
        name: chosen.name,
        data: chosen.data,
        candidates: described,
    })
}

/// A survivor whose data can be loaded.
struct Candidate<Data> {
    name: MemberName,
    /// The position, or why it is unknown.
    position: Result<Position, String>,
    data: Data,
}

impl<Data> Candidate<Data> {
    fn known_position(&self) -> Option<Position> {
        self.position.as_ref().ok().copied()
    }
}

impl<Data> fmt::Display for Candidate<Data> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.position {
            Ok(Position { revision: Some(revision), .. }) => write!(f, "{} (revision {revision})", self.name),
            Ok(Position { raft_index: Some(index), .. }) => write!(f, "{} (raft index {index})", self.name),
            _ => write!(f, "{} (revision unknown)", self.name),
        }
    }
}

fn check_comparable<Data>(candidates: &[Candidate<Data>], described: &[String]) -> Result<(), ChoiceError> {
    if candidates.len() <= 1 {
        return Ok(());
    }
    if candidates.iter().all(|candidate| candidate.position.is_err()) {
        let names = candidates.iter().map(|candidate| candidate.name.to_string());
        return Err(ChoiceError::NoPositions(names.collect()));
    }

    for Candidate { name, position, .. } in candidates {
        if let Err(error) = position {
            return Err(ChoiceError::Incomparable(name.clone(), error.clone(), described.to_vec()));
        }
    }
    Ok(())
}

fn is_undecided<Data>(other: &Candidate<Data>, chosen: &Candidate<Data>) -> bool {
    let (Ok(other), Ok(chosen)) = (&other.position, &chosen.position) else {
        return false;
    };
    other.revision == chosen.revision && other.raft_index.is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    type State = (Reading<Finding>, Option<()>);

    fn at(revision: Option<i64>, raft_index: Option<u64>) -> State {
        (Reading::Current(Finding::Usable(Position { revision, raft_index })), Some(()))
    }

    fn read(revision: i64, raft_index: u64) -> State {
        at(Some(revision), Some(raft_index))
    }

    fn damaged() -> State {
        (Reading::Current(Finding::Damaged("truncated".into())), None)
    }

    /// A member of which no snapshot could be taken.
    fn failed() -> State {
        (Reading::Failed("disk full".into()), None)
    }

    /// A member whose data is read only after it was chosen.
    fn unreachable() -> State {
        (Reading::Failed("does not report its revision".into()), Some(()))
    }

    /// Chooses among the members a, b and c.
    fn outcome(states: Vec<State>) -> String {
        let survivors = ["a", "b", "c"].into_iter().zip(states).map(|(name, (finding, data))| Survivor {
            name: MemberName(name.into()),
            finding,
            data,
        });

        match choose(survivors.collect()) {
            Ok(Choice { name, undecided, .. }) => undecided
                .iter()
                .fold(name.0, |text, other| format!("{text}, or perhaps {other}")),
            Err(ChoiceError::Unread(name, _, others)) => format!("{name} is unread beside {others:?}"),
            Err(ChoiceError::Incomparable(name, ..)) => format!("{name} is incomparable"),
            Err(error) => format!("{error:?}"),
        }
    }

    #[test]
    fn the_most_recent_survivor_is_chosen_unless_another_may_be_ahead() {
        let outdated =
            Reading::Earlier { value: Finding::Damaged("x".into()), at: "9:00".into(), error: "y".into() };

        for (case, states, expected) in [
            ("the highest revision", vec![read(7, 10), read(9, 21), read(8, 20)], "b"),
            ("a later password change", vec![read(9, 21), read(9, 20)], "a"),
            ("the same, in the other order", vec![read(9, 20), read(9, 21)], "b"),
            ("the same position", vec![read(9, 20), read(9, 20)], "b"),
            ("a revision without an index", vec![at(Some(10), None), read(9, 20)], "a"),
            ("a tie with one index", vec![read(9, 20), at(Some(9), None)], "a, or perhaps b"),
            ("a tie without indexes", vec![at(Some(9), None), at(Some(9), None)], "b, or perhaps a"),
            ("an older operator", vec![at(None, Some(21)), at(None, Some(20))], "a"),
            ("proven damage", vec![read(7, 10), damaged()], "a"),
            ("only damage", vec![damaged(), damaged()], "AllDamaged"),
            ("a failed snapshot", vec![read(7, 10), failed()], r#"b is unread beside ["a (revision 7)"]"#),
            ("a failed snapshot of the last one", vec![damaged(), failed()], "b is unread beside []"),
            ("an outdated finding", vec![(outdated, None)], "a is unread beside []"),
            ("an unknown position", vec![read(7, 10), unreachable()], "b is incomparable"),
            ("no position", vec![unreachable(), unreachable()], r#"NoPositions(["a", "b"])"#),
            ("nothing to compare", vec![unreachable(), damaged()], "a"),
        ] {
            assert_eq!(outcome(states), expected, "{case}");
        }
    }
}
