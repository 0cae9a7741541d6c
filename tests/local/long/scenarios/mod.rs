//! The long suite `scenarios`.

mod exit_codes;
mod passwords;
mod repair;
mod scenario;
mod users;
