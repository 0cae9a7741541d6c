//! Each module holds this binary's tests of the long suite with the same name. See `.config/nextest.toml`.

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
