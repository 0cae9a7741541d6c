//! Real clients, through changes of the cluster.

pub mod consumers;
mod real;
