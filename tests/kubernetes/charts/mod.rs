//! Both charts with the real Helm, and clusters that the real Flux deploys.

mod cluster_chart;
mod flux;
mod gitops;
pub mod operator_chart;
mod teams;
