//! The long suite `upgrades`.

mod operator_chart;
