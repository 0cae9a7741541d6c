//! The long tests, by topic. `.config/nextest.toml` selects those of the gate.

mod simulation;
mod stores;
