//! The upgrade from the chart of a released build.

mod mixed_versions;
mod operator_chart;
