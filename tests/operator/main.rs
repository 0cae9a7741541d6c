//! What needs no Kubernetes cluster: the CRDs, the charts, the rendered objects and leader election.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests report failure by panicking"
)]
#![allow(unreachable_pub, reason = "a binary exports nothing")]

mod argo_cd;
mod chart;
mod crds;
mod leader_election;
mod render;
mod validation;
