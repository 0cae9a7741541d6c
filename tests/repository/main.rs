//! Checks of the repository itself: the manual, the order of modules, and the scripts that run the tests.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests report failure by panicking"
)]

mod checkout;
mod directions;
mod docs;
mod layout;
mod purity;
mod results;
mod suites;
