//! Decides which configuration a member is built from.
//!
//! A cluster has one known-good configuration, which has served in it. A spec that differs is a candidate.
//!
//! * [`crate::review`] keeps the [`ConfigurationRecord`] up to date. It has the candidate tried, rejects and retries the
//!   candidate, and makes it the known-good configuration when the rolling update is complete.
//! * `choose` reads that record, and selects the configuration for every start and every new member.
//!
//! Trials and backoffs protect the members that serve clients. A member that cannot serve gets whichever configuration has
//! not just failed for it, and in doubt the spec's.
//!
//! TLS settings and `serverOnly` are not part of a configuration, so they never fall back.
//!
//! A new member, and the first member of a restore or a recovery, also get whichever configuration has not just failed
//! for them. Otherwise, repairs, moves, scale-outs, restores and recoveries begin with the known-good configuration
//! while the candidate is rejected. A member whose etcd is running and has yet to find a quorum may be reading a large
//! database, so it is never restarted for a rejected edit.
//!
//! Only a trial that has run lifts a rejection by a trial. The backoff after a failed member is longer, because each
//! attempt restarts one member.

mod choice;
mod deadline;
mod edit;
mod health;
mod rejection;
mod versions;

pub(crate) use self::{
    choice::{
        Choice, Subject, build, candidate_for, choose, for_restart, goal, is_outdated_founder,
        is_retry_on_new_volume, is_usable_reservation,
    },
    deadline::has_failed,
    edit::{
        Edit, admitted, best_proven_member, candidate, edit, has_candidate, is_testing_candidate, known_good,
        last_failure, matches_spec, needed_by, recorded_candidate,
    },
    health::{is_open, is_shut_off, is_suspect},
    rejection::{rejection, rejection_by_failure},
    versions::{is_cluster_at, is_too_old},
};
pub use self::{
    choice::{assumed, for_restore, for_volume},
    edit::{is_rejected, options_in_effect},
};
pub(crate) use crate::world::FailureKind;
pub use crate::world::{Candidate, Configuration, ConfigurationRecord, MemberConfig, PodSettings};
