//! The long tests, by topic. `.config/nextest.toml` selects those of the gate.

mod arm64;
mod macos;
mod packages;
mod robustness;
mod scenarios;
