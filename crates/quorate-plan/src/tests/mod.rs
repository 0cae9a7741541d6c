//! Table-driven tests: small observed states, each with its expected decision.

mod advisories;
mod auth;
mod bootstrap;
pub(crate) mod builder;
mod comparing;
mod hosts;
mod joining;
mod leaving;
mod losing;
mod maintenance;
mod moving;
mod nodes;
mod old_members;
mod order;
mod platforms;
mod properties;
mod relocating;
mod replacing;
mod rolling;
mod rotating;
mod trust;
mod worlds;
