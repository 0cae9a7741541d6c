//! The `traefik` format: servers for Traefik's KV provider at
//! `PREFIX/http/services/NAME/loadbalancer/servers/N/url`.
//!
//! N must be a number, but gaps are allowed. It is a hash of the service ID, so every instance has its own
//! key on its host's lease. Traefik rejects the whole update if it cannot parse one entry, so names are
//! reduced to lowercase letters, digits and hyphens. No routers are written, because a container must not
//! decide what is exposed to the outside.

use super::{
    join_host_port,
    key::{digest, label},
};
use crate::service::Service;

/// Returns the path below the prefix, the last key segment, and the value. Returns `None` for SCTP.
pub(super) fn value(service: &Service) -> Option<(String, &'static str, String)> {
    let address = join_host_port(&service.ip, service.port);
    let name = label(&service.name);
    // Traefik parses N as a 32-bit index.
    let number = digest(&service.id) % 2_147_483_647;

    let scheme = service.attributes.get("scheme").map(String::as_str);
    let (family, field, value) = match (service.protocol.as_str(), scheme) {
        ("udp", _) => ("udp", "address", address),
        ("sctp", _) => return None,
        (_, Some("tcp")) => ("tcp", "address", address),
        (_, Some(scheme @ ("https" | "h2c"))) => ("http", "url", format!("{scheme}://{address}")),
        _ => ("http", "url", format!("http://{address}")),
    };

    Some((format!("{family}/services/{name}/loadbalancer/servers/{number}"), field, value))
}
