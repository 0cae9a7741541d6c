//! Kills of the operator and of members at every step.

mod adoption;
mod backup;
mod chaos;
mod crash;
mod join;
mod keys;
mod maintenance;
mod users;
