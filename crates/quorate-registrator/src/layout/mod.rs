//! Converts services into the keys and values that consumers read from etcd. Does no I/O.
//!
//! Every format except `plain` has a submodule, which names the consumer that the format is for.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

mod grpc;
mod json;
pub mod key;
mod skydns;
mod traefik;

use std::{fmt, str::FromStr};

use serde::Serialize;

use super::{
    family::{is_loopback_host, is_unspecified},
    service::Service,
};
use key::label;
pub use key::{BadKey, Prefix};

/// The layout of keys and values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Format {
    /// `ip:port`, as gliderlabs/registrator writes it, for confd, go-zero and scripts.
    Plain,
    /// All details of the service, as JSON.
    Json,
    /// Records for CoreDNS and SkyDNS.
    Skydns,
    /// Endpoints for the resolver of etcd's Go client (`clientv3/naming`).
    Grpc,
    /// Servers for Traefik's KV provider.
    Traefik,
}

impl Format {
    /// All formats.
    pub const ALL: [Format; 5] = [Format::Plain, Format::Json, Format::Skydns, Format::Grpc, Format::Traefik];

    /// Returns the name of the format on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Format::Plain => "plain",
            Format::Json => "json",
            Format::Skydns => "skydns",
            Format::Grpc => "grpc",
            Format::Traefik => "traefik",
        }
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// The error for an unknown format name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown format {0:?}; use plain, json, skydns, grpc or traefik")]
pub struct UnknownFormat(String);

impl FromStr for Format {
    type Err = UnknownFormat;

    fn from_str(text: &str) -> Result<Self, UnknownFormat> {
        Format::ALL
            .into_iter()
            .find(|format| format.name() == text)
            .ok_or_else(|| UnknownFormat(text.to_owned()))
    }
}

/// One set of keys: a format under a prefix.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Output {
    /// The layout of the keys and values.
    pub format: Format,
    /// The prefix of all keys.
    pub prefix: Prefix,
    /// This host's name.
    pub host: String,
    /// The TTL of DNS records, in seconds.
    pub ttl: i64,
}

/// A key with its value.
pub type Entry = (String, String);

/// The maximum value size in bytes. etcd limits a request to 1.5 MiB, and a request holds up to 128 values.
const VALUE_LIMIT: usize = 64 * 1024;

impl Output {
    /// Returns the key and value for a service, or `None` if the format does not support its protocol.
    ///
    /// # Errors
    /// Returns an error if the name and ID form no valid key under the prefix, or the value is too large.
    pub fn entry(&self, service: &Service) -> Result<Option<Entry>, BadKey> {
        let Service { name, id, .. } = service;
        let (key, value) = match self.format {
            // This must match gliderlabs/registrator exactly, because existing consumers parse it.
            Format::Plain => (self.prefix.key(name, id)?, join_host_port(&service.ip, service.port)),
            Format::Json => (self.prefix.key(name, id)?, json::value(&self.host, service)),
            Format::Skydns => (self.prefix.key(&label(name), &label(id))?, skydns::value(self.ttl, service)),
            Format::Grpc => (self.prefix.key(name, id)?, grpc::value(service)),
            Format::Traefik => match traefik::value(service) {
                Some((path, field, value)) => (self.prefix.key(&path, field)?, value),
                None => return Ok(None),
            },
        };

        if value.len() > VALUE_LIMIT {
            return Err(BadKey::ValueTooLong { key, bytes: value.len() });
        }
        Ok(Some((key, value)))
    }

    /// Returns all keys and values for a service: its [entry](Self::entry), and a second DNS record if
    /// gliderlabs/registrator gives the service another DNS name.
    pub(crate) fn entries(&self, service: &Service) -> Result<Vec<Entry>, BadKey> {
        let Some((key, value)) = self.entry(service)? else {
            return Ok(Vec::new());
        };

        if self.format == Format::Skydns
            && let Some(alias) = skydns::verbatim_key(&self.prefix, service)
            && alias != key
        {
            return Ok(vec![(key, value.clone()), (alias, value)]);
        }

        Ok(vec![(key, value)])
    }

    /// Returns whether the service ID in a key starts with this host's name, regardless of who wrote the key.
    pub fn names_host(&self, key: &str) -> bool {
        let ends_in_id = matches!(self.format, Format::Plain | Format::Json | Format::Grpc);
        let id = key.rsplit('/').next().unwrap_or_default();
        ends_in_id && id.strip_prefix(self.host.as_str()).is_some_and(|rest| rest.starts_with(':'))
    }
}

/// Extracts the IP address or host name from a value in any format.
pub(crate) fn address_in(value: &str) -> Option<String> {
    // JSON values have it in a field. All other values end with `ADDRESS:PORT`.
    let object: serde_json::Value = serde_json::from_str(value).unwrap_or_default();
    let field = ["ip", "host", "Addr"].iter().find_map(|name| object.get(name)?.as_str());
    let text = field.unwrap_or(value).rsplit('/').next()?;

    let address = match text.rsplit_once(':') {
        Some((address, _)) if !address.contains(':') || address.ends_with(']') => address,
        _ => text,
    };

    let address = address.trim_matches(['[', ']']);
    if address.is_empty() {
        None
    } else {
        Some(address.to_owned())
    }
}

/// Returns whether a URL leads to the machine that dials it.
pub(crate) fn is_local(url: &str) -> bool {
    address_in(url).is_some_and(|host| is_loopback_host(&host) || is_unspecified(&host))
}

/// Returns the part of a value in any format that clients connect to, such as `ADDRESS:PORT`.
pub(crate) fn target_in(value: &str) -> String {
    let object: serde_json::Value = serde_json::from_str(value).unwrap_or_default();
    let text = |field: &str| object.get(field)?.as_str();

    match (text("address").or(text("Addr")), text("host"), object.get("port")) {
        (Some(address), ..) => address.to_owned(),
        (None, Some(host), Some(port)) => format!("{host}:{port}"),
        _ => value.to_owned(),
    }
}

/// Returns the part of a key in any format that the instances of a service share.
pub(crate) fn service_in(key: &str) -> &str {
    key.rsplit_once("/loadbalancer/servers/")
        .or(key.rsplit_once('/'))
        .map_or(key, |(service, _)| service)
}

/// Returns whether a stored value is the desired one. Other registrators write only the host and the port of a
/// DNS record, which counts as the same.
pub(crate) fn is_same_value(stored: &str, desired: &str) -> bool {
    if stored == desired {
        return true;
    }

    let is_dns_record = desired.starts_with(r#"{"host":"#);
    let extra_fields = stored.strip_suffix('}').and_then(|fields| desired.strip_prefix(fields));
    is_dns_record && extra_fields.is_some_and(|fields| fields.starts_with(r#","ttl":"#))
}

/// Serializes a value to JSON. This cannot fail, because the values hold only strings and numbers.
fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

/// Formats `ip:port`, with brackets around an IPv6 address.
fn join_host_port(ip: &str, port: u16) -> String {
    if ip.contains(':') {
        format!("[{ip}]:{port}")
    } else {
        format!("{ip}:{port}")
    }
}
