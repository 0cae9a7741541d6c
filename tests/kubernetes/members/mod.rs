//! Scaling, moves, and the loss of Pods, volumes and data.

mod data;
mod free_node;
mod lifecycle;
mod loss;
pub mod moves;
mod scaling;
mod storage;
