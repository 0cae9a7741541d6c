//! Records for the `etcd` plugin of CoreDNS, and for SkyDNS: `PREFIX/NAME/ID` where each is one label of the DNS name.
//!
//! Pure. With the prefix `/skydns/local/cluster`, the service `web` is `web.cluster.local` (A, AAAA, SRV). CoreDNS asks in
//! lower case, fails a whole answer for one value that is not JSON, and takes the lease for the TTL before 1.12.4, so
//! the TTL is always written.

use serde::Serialize;

use super::written;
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
    written(&Record {
        host: &service.ip,
        port: service.port,
        ttl,
        priority: number("priority"),
        weight: number("weight"),
    })
}
