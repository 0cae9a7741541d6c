//! Each module holds this binary's tests of the long suite with the same name. See `.config/nextest.toml`.

mod hosts;
mod hosts_safety;
mod isolation;
mod monitoring;
mod scenarios;
mod slow;
mod sweep_hosts;
mod systemd;
