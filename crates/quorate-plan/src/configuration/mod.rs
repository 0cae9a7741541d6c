//! Decides which configuration a member is built from.
//!
//! A cluster has one known-good configuration, which has served in it. A spec that differs is a candidate.
//!
//! * [`crate::review`] keeps the [`ConfigurationRecord`] up to date. It has the candidate tried, rejects and retries the
//!   candidate, and makes it the known-good configuration when the rolling update is complete.
//! * `choose` reads that record, and selects the configuration for every start and every new member.
//!
//! TLS settings and `serverOnly` are not part of a configuration, so they never fall back.

mod choice;
mod health;
mod standing;

pub(crate) use self::{
    choice::{
        Choice, Subject, build, candidate_for, choose, for_restart, goal, is_outdated_founder,
        is_retry_on_new_volume, is_usable_reservation,
    },
    health::{has_failed, is_open, is_suspect},
    standing::{
        Standing, admitted, best_proven_member, candidate, has_candidate, is_edited, is_known_good,
        is_testing_candidate, is_unproven, known_good, last_failure, matches_spec, recorded_candidate,
        rejection, rejection_by_failure, standing,
    },
};
pub use self::{
    choice::{assumed, for_restore, for_volume},
    standing::{is_rejected, options_in_effect},
};
pub use crate::world::{
    Candidate, CandidateFailure, Configuration, ConfigurationRecord, FailureKind, MemberConfig, PodSettings,
};
