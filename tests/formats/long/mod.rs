//! The long tests, by topic. `.config/nextest.toml` selects those of the gate.

mod hosts;
mod mixed_versions;
mod upgrades;
