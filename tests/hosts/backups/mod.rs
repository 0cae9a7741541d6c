//! Backups, restores and recoveries.

mod keys;
mod procedures;
mod recorder;
mod restores;
mod unread_store;
mod workstation;
