//! The health checks for Argo CD.

mod argo_cd;
