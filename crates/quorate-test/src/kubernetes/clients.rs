//! Clients that follow the client Service from plain text to TLS, and back.

use std::{fs, path::Path};

use k8s_openapi::api::core::v1::Secret;
use tempfile::TempDir;

use super::namespace::{TestNamespace, addresses, port};
use crate::{etcd::wait_until, load::Load};

/// A member's client ports for plain text and for TLS.
const PLAIN: i32 = 2379;
const TLS: i32 = 2384;

/// The direction of a TLS migration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    Tls,
    PlainText,
}

/// Waits for the client Secret of the cluster `demo` and writes the TLS client's files to `dir`.
pub fn fetch(namespace: &TestNamespace, dir: &Path) {
    fetch_for_cluster(namespace, "demo", dir);
}

/// Like [`fetch`], for any cluster. The certificate is that of the administrator.
pub fn fetch_for_cluster(namespace: &TestNamespace, cluster: &str, dir: &Path) {
    let secret = format!("{cluster}-client");
    let read = || namespace.wait_for(namespace.api::<Secret>().get_opt(&secret)).unwrap()?.data;
    wait_until("the client Secret exists", || read().is_some());

    let data = read().unwrap();
    let name = format!("{cluster}.{}.svc", namespace.kubectl.name()).into_bytes();
    for (file, text) in [
        ("name", &name),
        ("client.crt", &data["tls.crt"].0),
        ("client.key", &data["tls.key"].0),
        ("ca.crt", &data["ca.crt"].0),
    ] {
        fs::write(dir.join(file), text).unwrap();
    }
}

/// Starts a write load through the client Service, which switches to the target port as soon as it appears.
/// The clients read their certificates from `dir`, and use plain text until the certificates are there.
pub fn load(namespace: &TestNamespace, rate: u32, to: Direction, dir: &TempDir) -> Load {
    let path = dir.path().to_owned();
    let ca_file = path.join("ca.crt");
    let endpoints = namespace.endpoints_by("demo", move |slice| {
        let has_plain = port(slice, "client") == Some(PLAIN);
        let has_tls = port(slice, "client-tls") == Some(TLS) && ca_file.exists();
        let uses_tls = (to == Direction::Tls && has_tls) || !has_plain;

        let (scheme, port) = if uses_tls { ("https", TLS) } else { ("http", PLAIN) };
        addresses(slice).map(|address| format!("{scheme}://{address}:{port}")).collect()
    });

    namespace.load_at(endpoints, path, rate)
}
