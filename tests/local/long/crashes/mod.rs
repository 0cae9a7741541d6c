//! The long suite `crashes`.

mod adoption;
mod backup;
mod chaos;
mod crash;
mod join;
mod keys;
mod maintenance;
mod users;
