//! Each module holds this binary's tests of the long suite with the same name. See `.config/nextest.toml`.

mod hosts;
mod mixed_versions;
mod upgrades;
