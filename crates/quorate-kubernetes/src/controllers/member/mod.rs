//! The member controller: what is missing of a member's objects is planned from the caches alone, then made.

pub(crate) mod apply;
mod attempts;
pub mod plan;
pub mod run;
