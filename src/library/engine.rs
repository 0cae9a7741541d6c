//! The reconciler.

pub use crate::compat::engine::{Driver, Engine, Platform, look};
pub use quorate_engine::compat::Observed;
pub use quorate_engine::{Clients, ConnectionLimit, Outcome, Pass, PassError, StepError, Turn};
