//! The reconciler.

pub use crate::compat::engine::{Driver, Engine, Platform, look};
pub use quorate_engine::compat::{Observed, Outcome, Pass};
pub use quorate_engine::{Clients, ConnectionLimit, PassError, StepError, Turn};
