//! Measurements and reports that several benchmarks share.

pub mod api_server;
pub mod data;
pub mod large;
pub mod moves;
pub mod report;
