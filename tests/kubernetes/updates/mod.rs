//! Edits of the spec, also those that are invalid or cannot run.

mod invalid_specs;
pub mod node_pools;
mod preparation;
mod restarts;
mod rolling_change;
mod unready_pods;
mod update_in_place;
