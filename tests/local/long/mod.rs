//! The long tests, by feature. `.config/nextest.toml` selects those of the gate.

mod administrator;
mod clients;
mod crashes;
mod isolation;
mod maintenance;
mod members;
mod migration;
mod monitoring;
mod restored_clients;
mod restores;
mod scenarios;
mod slow;
mod stores;
mod sweep;
mod tls_clock;
mod updates;
mod versions;
