//! A real Kubernetes, with the operator installed from `deploy/quorate.yaml`: `make e2e`, on the cluster of `KUBECONFIG`.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a panic is how a test says that it failed"
)]

mod adoption;
mod api_calls;
mod authority;
mod backup;
mod cert_manager;
mod clients;
mod commands;
#[path = "../common/mod.rs"]
mod common;
mod consistency;
mod documentation;
mod endpoints;
mod external_certificates;
mod free_node;
mod invalid_specs;
mod join;
mod lease;
mod life;
mod load_report;
mod loss;
mod maintenance;
mod metrics;
mod namespace;
mod operator;
mod rolling_change;
mod rules;
mod scaling;
mod sleep;
mod storage;
mod tls;
mod update_in_place;
mod users;
