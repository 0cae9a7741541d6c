//! Table-driven tests: small observed states, each with its expected decision.

mod advisories;
mod auth;
mod bootstrap;
pub(crate) mod builder;
mod comparing;
mod data_loss;
mod departure;
mod hosts;
mod joining;
mod links;
mod maintenance;
mod moves;
mod nodes;
mod old_members;
mod order;
mod platforms;
mod preparing;
mod properties;
mod relocating;
mod replacing;
mod resources;
mod retries;
mod rolling;
mod rotating;
mod tls_migration;
mod trust;
mod volumes;
