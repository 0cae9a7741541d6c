//! The logs, Prometheus metrics and health endpoints of Quorate's binaries.
//!
//! ```
//! use quorate_telemetry::metrics::Metrics;
//!
//! let metrics = Metrics::for_operator();
//! metrics.operator().leader(true);
//! assert!(metrics.render()?.contains("quorate_leader 1"));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod clusters;
pub mod health;
pub mod http;
pub mod last_error;
pub mod logs;
pub mod metrics;
mod operator;
mod planned;
pub mod redact;
mod register;

pub use register::Register;
