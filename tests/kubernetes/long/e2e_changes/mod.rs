//! Backups, certificates, migrations and rolling updates beyond their main paths.

mod api_calls;
mod backup;
mod ca_rotation;
mod encryption;
mod external_certificates;
mod join;
mod keys;
mod moves;
mod passwords;
mod rolling_change;
mod scaling;
mod timelines;
mod tls;
mod update_in_place;
