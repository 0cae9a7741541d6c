//! The scenario with TLS, and tests that mostly overlap with it.

mod exit_codes;
mod observer;
mod passwords;
mod repair;
mod scenario;
mod users;
