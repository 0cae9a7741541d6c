//! Quorate runs etcd clusters: it scales, replaces and repairs members without losing a write.
//!
//! This package holds the two binaries and the command line ([`cli`]). It re-exports the other crates of the
//! workspace:
//!
//! | Module | Purpose |
//! | --- | --- |
//! | [`plan`] | The pure planner: an observation goes in, a decision comes out |
//! | [`engine`] | The reconciler, which runs the planner on any platform |
//! | [`process`], [`hosts`], [`kubernetes`] | The three platforms: local mode, Linux hosts and Kubernetes |
//! | [`api`] | The custom resources and their validation |
//! | [`etcd`], [`pki`], [`member`] | The etcd client, certificates, and one member's process |
//! | [`backup`], [`join`] | Backups, restores and migration |
//! | [`keys`] | Usage by prefix, diffs, and the restore of one prefix |
//! | [`registrator`] | The second binary, which registers containers in etcd |
//! | [`telemetry`] | Logs, metrics and health endpoints |
//! | [`files`], [`programs`], [`shutdown`], [`yaml`] | Utilities |
//!
//! ```
//! use quorate::api::{manifest, validate};
//!
//! let manifest = manifest::read(
//!     "{apiVersion: quorate.dev/v1alpha1, kind: EtcdCluster, metadata: {name: demo}, spec: {size: 3}}",
//! )?;
//! let desired = validate::check(&manifest.name, &manifest.spec).map_err(|_| "invalid spec")?;
//! assert_eq!(quorate::plan::quorum(desired.size.get()), 2);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

pub mod cli;

pub use quorate_api as api;
pub use quorate_backup as backup;
pub use quorate_engine as engine;
pub use quorate_etcd as etcd;
pub use quorate_hosts::{hosts, process};
pub use quorate_join as join;
pub use quorate_keys as keys;
pub use quorate_kubernetes as kubernetes;
pub use quorate_member as member;
pub use quorate_pki as pki;
pub use quorate_plan as plan;
pub use quorate_registrator as registrator;
pub use quorate_telemetry as telemetry;
pub use quorate_util::{files, programs, shutdown, yaml};
