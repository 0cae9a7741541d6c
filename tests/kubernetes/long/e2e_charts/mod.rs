//! The long suite `e2e-charts`.

mod cluster_chart;
mod flux;
mod gitops;
mod operator_chart;
mod teams;
