//! Planned changes, also those that cannot work.

mod changes;
mod configurations;
mod manifests;
mod network;
mod planned;
