//! Tests of the Helm chart and the files that `make deploy` generates from it: `deploy/`, the chart's README
//! and the golden files.

mod generated;
mod manifests;
mod render;
mod values;
mod versions;
