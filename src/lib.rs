//! Quorate runs etcd clusters: it scales, replaces and repairs members without losing a write.
//!
//! This package holds the two binaries and the command line ([`cli`]). It re-exports the released items of
//! the other crates of the workspace:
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

mod commands;
mod compat;
mod library;

pub use library::{
    api, backup, cli, engine, etcd, files, hosts, join, keys, kubernetes, member, pki, plan, process,
    programs, registrator, shutdown, telemetry, yaml,
};
