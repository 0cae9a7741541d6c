//! The long suites.

mod macos;
mod scenarios;
