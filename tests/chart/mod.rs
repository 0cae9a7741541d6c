//! The chart, and what is made from it: `deploy/`, the chart's README and the golden files, which `make deploy` writes.
//!
//! Where helm can't be had, what needs it is not checked, and the test says so.

mod generated;
mod manifests;
mod render;
mod values;
mod versions;
