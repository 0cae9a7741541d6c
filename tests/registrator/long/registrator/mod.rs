//! The long suite `registrator`.

mod endpoints;
mod outages;
mod succession;
