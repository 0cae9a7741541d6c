//! Endpoints for gRPC clients in Go: `go.etcd.io/etcd/client/v3/naming`.
//!
//! Pure. The resolver of `etcd:///grpc/web` watches `grpc/web/`, without a slash in front, so keys of this format begin
//! without one. Field names are those of the Go struct.

use std::collections::BTreeMap;

use serde::Serialize;

use super::{join_host_port, written};
use crate::service::Service;

#[derive(Serialize)]
struct Update<'a> {
    #[serde(rename = "Op")]
    operation: u8,
    #[serde(rename = "Addr")]
    address: String,
    #[serde(rename = "Metadata")]
    metadata: Option<&'a BTreeMap<String, String>>,
}

pub(super) fn value(service: &Service) -> String {
    written(&Update {
        operation: 0,
        address: join_host_port(&service.ip, service.port),
        metadata: Some(&service.attributes).filter(|attributes| !attributes.is_empty()),
    })
}
