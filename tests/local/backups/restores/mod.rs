//! `quorate restore` and `quorate recover` return the right data or refuse, and weaken neither TLS nor authentication.

mod clients;
mod clocks;
mod configurations;
mod history;
mod in_place;
mod manifests;
pub mod recover;
mod refusals;
mod security;
mod succession;
