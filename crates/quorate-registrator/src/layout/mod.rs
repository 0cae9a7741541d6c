//! Services to keys and values: what consumers of etcd read.
//!
//! Pure. Every format but the plain one has its module, with the consumer it was written for and checked with.

mod grpc;
mod json;
pub mod key;
mod skydns;
mod traefik;

use std::{fmt, str::FromStr};

use serde::Serialize;

use super::service::Service;
use key::label;
pub use key::{BadKey, Prefix};

/// What values look like, and where their keys are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Format {
    /// `ip:port`, as the original writes it: confd, go-zero, scripts.
    Plain,
    /// All that is known of the service, as JSON.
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

    /// Its name on the command line.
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

/// A name that is none of a format.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is no format: plain, json, skydns, grpc and traefik are")]
pub struct UnknownFormat(String);

impl FromStr for Format {
    type Err = UnknownFormat;

    fn from_str(text: &str) -> Result<Self, UnknownFormat> {
        let fits = |format: &&Format| format.name() == text;
        Format::ALL.iter().find(fits).copied().ok_or_else(|| UnknownFormat(text.to_owned()))
    }
}

/// One set of keys: a format under a prefix.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Output {
    /// What values look like.
    pub format: Format,
    /// What all keys begin with.
    pub prefix: Prefix,
    /// The name of the host, for values that hold it.
    pub host: String,
    /// How long a resolver may keep a record, in seconds.
    pub ttl: i64,
}

/// A key with its value.
pub type Entry = (String, String);

/// The largest value that is written, in bytes. etcd takes requests of 1.5 MiB with up to 128 of them.
const VALUE_LIMIT: usize = 64 * 1024;

impl Output {
    /// The key and value of a service; nothing if this format has none for its protocol.
    ///
    /// # Errors
    /// When a name or an ID makes no key within the prefix, or a value is too large.
    pub fn entry(&self, service: &Service) -> Result<Option<Entry>, BadKey> {
        let (name, id) = (&service.name, &service.id);
        let (key, value) = match self.format {
            // What the original writes. confd, go-zero and countless scripts read it.
            Format::Plain => (self.prefix.key(name, id)?, join_host_port(&service.ip, service.port)),
            Format::Json => (self.prefix.key(name, id)?, json::value(&self.host, service)),
            Format::Skydns => (self.prefix.key(&label(name), &label(id))?, skydns::value(self.ttl, service)),
            Format::Grpc => (self.prefix.key(name, id)?, grpc::value(service)),
            Format::Traefik => match traefik::value(service) {
                Some((path, field, value)) => (self.prefix.key(&path, field)?, value),
                None => return Ok(None),
            },
        };
        match value.len() > VALUE_LIMIT {
            true => Err(BadKey::ValueTooLong { key, bytes: value.len() }),
            false => Ok(Some((key, value))),
        }
    }

    /// Whether a key of this output belongs to the host by its ID, whoever wrote it.
    pub fn names_host(&self, key: &str) -> bool {
        let by_id = matches!(self.format, Format::Plain | Format::Json | Format::Grpc);
        let id = key.rsplit('/').next().unwrap_or_default();
        by_id && id.strip_prefix(self.host.as_str()).is_some_and(|rest| rest.starts_with(':'))
    }
}

/// The address that a value leads to.
pub fn address_in(value: &str) -> Option<String> {
    // Objects name it; all other values end with `ADDRESS:PORT`.
    let object: serde_json::Value = serde_json::from_str(value).unwrap_or_default();
    let named = ["ip", "host", "Addr"].iter().find_map(|field| object.get(field)?.as_str());
    let text = named.unwrap_or(value).rsplit('/').next()?;
    let address = match text.rsplit_once(':') {
        Some((address, _)) if !address.contains(':') || address.ends_with(']') => address,
        _ => text,
    };
    Some(address.trim_matches(['[', ']'])).filter(|address| !address.is_empty()).map(str::to_owned)
}

/// A value of texts and numbers alone, so that it always can be written.
fn written(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

/// `ip:port`, with brackets around an IPv6 address.
fn join_host_port(ip: &str, port: u16) -> String {
    if ip.contains(':') { format!("[{ip}]:{port}") } else { format!("{ip}:{port}") }
}
