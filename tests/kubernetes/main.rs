//! End-to-end tests with the operator installed from `deploy/quorate.yaml`. `make e2e` runs them on the
//! Kubernetes cluster that `KUBECONFIG` selects.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests report failure by panicking"
)]
#![allow(unreachable_pub, reason = "a binary exports nothing")]

mod admission;
mod adoption;
mod backup;
mod commands;
mod consistency;
mod documentation;
mod endpoints;
mod external_certificates;
mod invalid_specs;
mod isolation;
mod join;
mod lease;
mod lifecycle;
mod load_report;
mod long;
mod loss;
mod maintenance;
mod metrics;
mod moves;
mod operator_chart;
mod permissions;
mod report;
mod restore;
mod rolling_change;
mod rules;
mod scaling;
mod scenario;
mod sleep;
mod storage;
mod timelines;
mod tls;
mod update_in_place;
mod users;
