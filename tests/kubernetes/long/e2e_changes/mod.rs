//! The long suite `e2e-changes`.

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
