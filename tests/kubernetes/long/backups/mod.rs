//! Backups, timelines and the commands for keys, beyond their main paths.

mod backup;
mod encryption;
mod keys;
mod pods;
mod timelines;
mod velero;
