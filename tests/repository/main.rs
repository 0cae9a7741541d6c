//! Checks of the repository itself: the manual, the order of modules, and the scripts that test and release.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests report failure by panicking"
)]
#![allow(unreachable_pub, reason = "a binary exports nothing")]

mod arm64;
mod checkout;
mod directions;
mod docs;
mod exit_codes;
mod features;
mod images;
mod layout;
mod macos;
mod noise;
mod packages;
mod purity;
mod quick_start;
mod recording;
mod release;
mod robustness;
mod runner;
mod suites;
mod workflows;
mod workstation;
