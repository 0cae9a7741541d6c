//! The reconciler.

pub use quorate_engine::{
    Clients, ConnectionLimit, Driver, Engine, Observed, Outcome, Pass, PassError, Platform, StepError, Turn,
    look,
};
