//! The long tests, by topic. `.config/nextest.toml` selects those of the gate.

mod administrator;
mod clients;
mod crashes;
mod failures;
mod isolation;
mod monitoring;
mod restored_clients;
mod restores;
mod scenarios;
mod slow;
mod stores;
mod sweep;
mod versions;
