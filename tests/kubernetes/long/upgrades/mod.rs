//! The upgrade from the chart of a released build.

mod operator_chart;
