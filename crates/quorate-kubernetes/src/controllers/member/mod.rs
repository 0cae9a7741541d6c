//! The member controller, which finds a member's missing objects from the caches alone and creates them.

pub(crate) mod apply;
mod attempts;
pub(crate) mod plan;
pub(crate) mod run;
