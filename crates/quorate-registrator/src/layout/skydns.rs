//! The `skydns` format: records for SkyDNS and CoreDNS's `etcd` plugin at `PREFIX/NAME/ID`, where the name
//! and the ID are each one DNS label.
//!
//! With the prefix `/skydns/local/cluster`, the service `web` resolves as `web.cluster.local` (A, AAAA, SRV).
//! CoreDNS looks up keys in lowercase, and fails the whole response if one value is not JSON. The TTL is
//! always written, because CoreDNS before 1.12.4 derives it from the lease.

use serde::Serialize;

use super::to_json;
use crate::service::Service;

#[derive(Serialize)]
struct Record<'a> {
    host: &'a str,
    port: u16,
    ttl: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    priority: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    weight: Option<u16>,
}

pub(super) fn value(ttl: i64, service: &Service) -> String {
    let number = |name: &str| service.attributes.get(name).and_then(|text| text.parse().ok());
    to_json(&Record {
        host: &service.ip,
        port: service.port,
        ttl,
        priority: number("priority"),
        weight: number("weight"),
    })
}
