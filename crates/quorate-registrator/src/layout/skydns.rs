//! The `skydns` format: records for SkyDNS and CoreDNS's `etcd` plugin at `PREFIX/NAME/ID`, where the name
//! and the ID are each one DNS label. If that changes a name that DNS could resolve, a second record keeps
//! the name as it is.
//!
//! With the prefix `/skydns/local/cluster`, the service `web` resolves as `web.cluster.local` (A, AAAA, SRV).
//! CoreDNS looks up keys in lowercase, and fails the whole response if one value is not JSON. The TTL is
//! always written, because CoreDNS before 1.12.4 derives it from the lease.

use serde::Serialize;

use super::{Prefix, key::label, to_json};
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

/// Returns the key that keeps the slashes, underscores and hyphens of the name and the ID, as
/// gliderlabs/registrator does. Returns `None` if the service name is not a path of DNS labels.
pub(super) fn verbatim_key(prefix: &Prefix, service: &Service) -> Option<String> {
    if !service.name.split('/').all(is_label) {
        return None;
    }

    let id: Vec<String> = service.id.split('/').map(to_label).collect();
    prefix.key(&service.name.to_ascii_lowercase(), &id.join("/")).ok()
}

fn is_label(part: &str) -> bool {
    part.len() <= 63 && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

fn to_label(part: &str) -> String {
    if is_label(part) {
        part.to_ascii_lowercase()
    } else {
        label(part)
    }
}
