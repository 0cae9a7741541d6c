//! The upgrade from the last release, and the rollback to it.

mod mixed_versions;
mod operator_chart;
