//! The `json` format: all details of a service as one JSON object at `PREFIX/NAME/ID`, for confd's `json`
//! function and custom consumers.
//!
//! Fields may be added, but an existing field never changes its meaning.

use serde::Serialize;

use super::{join_host_port, to_json};
use crate::service::Service;

#[derive(Serialize)]
struct Value<'a> {
    name: &'a str,
    id: &'a str,
    address: String,
    ip: &'a str,
    port: u16,
    exposed_port: u16,
    protocol: &'a str,
    tags: &'a [String],
    attributes: &'a std::collections::BTreeMap<String, String>,
    host: &'a str,
    container: Container<'a>,
}

#[derive(Serialize)]
struct Container<'a> {
    id: &'a str,
    name: &'a str,
}

pub(super) fn value(host: &str, service: &Service) -> String {
    to_json(&Value {
        name: &service.name,
        id: &service.id,
        address: join_host_port(&service.ip, service.port),
        ip: &service.ip,
        port: service.port,
        exposed_port: service.exposed_port,
        protocol: &service.protocol,
        tags: &service.tags,
        attributes: &service.attributes,
        host,
        container: Container { id: &service.container_id, name: &service.container_name },
    })
}
