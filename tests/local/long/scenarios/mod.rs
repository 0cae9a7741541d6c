//! The long suite `scenarios`.

mod passwords;
mod repair;
mod scenario;
mod users;
