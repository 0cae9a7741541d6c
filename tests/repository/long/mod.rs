//! The long suites.

mod arm64;
mod macos;
mod scenarios;
