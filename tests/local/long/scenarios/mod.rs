//! The long suite `scenarios`.

mod exit_codes;
mod observer;
mod passwords;
mod repair;
mod scenario;
mod users;
