//! Each module holds this binary's tests of the long suite with the same name. See `.config/nextest.toml`.

mod e2e_busy_node;
mod e2e_cert_manager;
mod e2e_changes;
mod e2e_charts;
mod e2e_cloud;
mod e2e_drains;
mod e2e_failures;
mod e2e_faults;
mod e2e_first_hour;
mod e2e_isolation;
mod e2e_monitoring;
mod e2e_nodes;
mod e2e_oldest;
mod e2e_permissions;
mod e2e_portable;
mod e2e_procedures;
mod e2e_recovery;
mod e2e_resources;
mod e2e_restored_clients;
mod e2e_safety;
mod e2e_scenarios;
mod e2e_slow;
mod e2e_sweep;
mod e2e_vm;
mod mixed_versions;
mod upgrades;
