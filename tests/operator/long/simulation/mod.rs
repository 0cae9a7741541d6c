//! The long suite `simulation`.

mod leader_election;
