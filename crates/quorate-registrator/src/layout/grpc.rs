//! The `grpc` format: endpoints for the Go resolver `go.etcd.io/etcd/client/v3/naming`.
//!
//! The resolver for `etcd:///grpc/web` watches `grpc/web/`, so these keys have no leading slash. The field
//! names are those of the Go struct.

use std::collections::BTreeMap;

use serde::Serialize;

use super::{join_host_port, to_json};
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
    to_json(&Update {
        operation: 0,
        address: join_host_port(&service.ip, service.port),
        metadata: if service.attributes.is_empty() {
            None
        } else {
            Some(&service.attributes)
        },
    })
}
