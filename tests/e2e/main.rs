//! End-to-end tests with the operator installed from `deploy/quorate.yaml`. `make e2e` runs them on the
//! Kubernetes cluster that `KUBECONFIG` selects.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests report failures by panicking"
)]

mod adoption;
mod api_calls;
mod authority;
mod backup;
mod ca_rotation;
mod cert_manager;
mod clients;
mod cluster_chart;
mod commands;
#[path = "../common/mod.rs"]
mod common;
mod consistency;
mod documentation;
mod drains;
mod encryption;
mod endpoints;
mod external_certificates;
mod free_node;
mod gitops;
mod invalid_specs;
mod isolation;
mod join;
mod keys;
mod lease;
mod lifecycle;
mod load_report;
mod loss;
mod lost_nodes;
mod machines;
mod maintenance;
mod metrics;
mod monitoring;
mod mounted_client;
mod moves;
mod namespace;
mod nodes;
mod operator;
mod other_site;
mod passwords;
mod pressure;
mod procedures;
mod recovery;
mod report;
mod resources;
mod restore;
mod restored_clients;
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
mod velero;
