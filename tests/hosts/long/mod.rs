//! The long tests, by feature. `.config/nextest.toml` selects those of the gate.

mod backups;
mod certificates;
mod exit_codes;
mod helpers;
mod installation;
mod isolation;
mod migration;
mod monitoring;
mod outages;
mod passwords;
mod report;
mod scenarios;
mod slow;
mod sweep;
mod systemd;
mod updates;
