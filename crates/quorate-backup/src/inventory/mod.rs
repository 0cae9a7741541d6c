//! Finds out what a store can restore, and tells it which timeline is current.

pub(crate) mod announce;
pub(crate) mod check;
pub(crate) mod choice;
