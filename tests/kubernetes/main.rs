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

mod administrator;
mod admission;
mod api_calls;
mod backups;
mod busy_node;
mod charts;
mod cloud;
mod commands;
mod common_metadata;
mod consistency;
mod documentation;
mod drains;
mod endpoints;
mod first_hour;
mod helpers;
mod isolation;
mod lease;
mod load_report;
mod maintenance;
mod members;
mod migration;
mod monitoring;
mod nested_json;
mod nodes;
mod operator_faults;
mod permissions;
mod portable;
mod procedures;
mod report;
mod resources;
mod robustness;
mod rules;
mod scenario;
mod sleep;
mod slow;
mod storage;
mod sweep;
mod tls;
mod updates;
mod upgrades;
mod users;
mod vm;
