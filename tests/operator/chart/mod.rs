//! Tests of the Helm charts and the files that `make deploy` generates from them: `deploy/`, the READMEs
//! and the golden files.

mod cluster;
mod generated;
mod manifests;
mod render;
mod values;
mod versions;
