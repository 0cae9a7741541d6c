//! Measurements and reports that several benchmarks share.

pub mod moves;
pub mod report;
