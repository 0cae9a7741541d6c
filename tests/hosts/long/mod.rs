//! The long tests, by topic. `.config/nextest.toml` selects those of the gate.

mod hosts;
mod hosts_safety;
mod isolation;
mod monitoring;
mod scenarios;
mod slow;
mod sweep_hosts;
mod systemd;
