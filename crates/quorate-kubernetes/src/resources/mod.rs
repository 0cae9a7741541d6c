//! Reconciles per-cluster objects, updates running Pods in place, and adopts a former cluster's objects.

pub(crate) mod adopt;
pub(crate) mod ensure;
pub(crate) mod references;
pub(crate) mod reserve;
pub(crate) mod update_in_place;
