//! The chart, and what is made from it: `deploy/`, the chart's README and the golden files, which `make deploy` writes.

mod generated;
mod manifests;
mod render;
mod values;
mod versions;
