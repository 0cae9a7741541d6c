//! Objects of a cluster, put right: those that it has once, Pods that run, and what a former cluster of its name left.

pub(crate) mod adopt;
pub(crate) mod ensure;
pub(crate) mod update_in_place;
