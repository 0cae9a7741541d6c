//! Parses the `SERVICE_*` environment variables and labels of a container. Does no I/O.
//!
//! The most specific entry wins: a single port, then a port range, then an entry for all ports. For the same
//! ports, an entry that names the protocol wins. Among equally specific entries, labels override environment
//! variables, and later entries override earlier ones.
//!
//! Only labels set free-form attributes. Applications keep secrets in variables such as `SERVICE_KEY`.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use super::container::{Container, Port};

/// The metadata of one container port. Keys are lowercase and have no `SERVICE_` prefix.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Metadata {
    values: BTreeMap<String, Value>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Value {
    text: String,
    scope: Scope,
    names_protocol: bool,
}

impl Value {
    fn specificity(&self) -> (Scope, bool) {
        (self.scope, self.names_protocol)
    }
}

/// The ports that an entry applies to, from the least to the most specific.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    All,
    Range,
    One,
}

/// The keys with a special meaning. All other keys are attributes of the service.
const RESERVED: [&str; 3] = ["name", "id", "tags"];

/// The attributes that the registrator itself reads, and that a variable may therefore set.
const DEFINED_ATTRIBUTES: [&str; 4] = ["ignore", "priority", "weight", "scheme"];

const PROTOCOLS: [&str; 3] = ["tcp", "udp", "sctp"];

impl Metadata {
    /// Collects the entries that apply to one port of a container.
    pub(super) fn for_port(container: &Container, port: &Port) -> Self {
        let mut metadata = Self::default();
        for (key, text) in container.env.iter().filter_map(|entry| entry.split_once('=')) {
            metadata.add(key, text, port);
        }
        metadata
            .values
            .retain(|key, _| RESERVED.contains(&key.as_str()) || DEFINED_ATTRIBUTES.contains(&key.as_str()));

        for (key, text) in &container.labels {
            metadata.add(key, text, port);
        }
        metadata
    }

    fn add(&mut self, key: &str, text: &str, port: &Port) {
        let Some(rest) = key.strip_prefix("SERVICE_") else {
            return;
        };

        let rest = rest.to_lowercase();
        let (first, tail) = rest.split_once('_').unwrap_or((&rest, ""));
        let (scope, matches_number, key) = match range(first) {
            // Compare as strings, like gliderlabs/registrator: 080 does not match 80.
            None if is_integer(first) && !tail.is_empty() => (Scope::One, first == port.number, tail),
            Some(range) if !tail.is_empty() => {
                let is_in_range = port.number.parse().is_ok_and(|number| range.contains(&number));
                (Scope::Range, is_in_range, tail)
            }
            _ => (Scope::All, true, rest.as_str()),
        };
        let (protocol, key) = match key.split_once('_') {
            Some((protocol, key)) if PROTOCOLS.contains(&protocol) && scope > Scope::All => {
                (Some(protocol), key)
            }
            _ => (None, key),
        };

        let matches_protocol = protocol.is_none_or(|protocol| protocol == port.protocol);
        if !matches_number || !matches_protocol {
            return;
        }
        // Ignore an empty port-specific name. It would hide `SERVICE_NAME` and suppress the port suffix.
        if key == "name" && text.is_empty() && scope > Scope::All {
            return;
        }

        let value = Value { text: text.to_owned(), scope, names_protocol: protocol.is_some() };
        let current = self.values.get(key);
        if current.is_none_or(|current| current.specificity() <= value.specificity()) {
            self.values.insert(key.to_owned(), value);
        }
    }

    /// Returns the value of a key, unless it is empty.
    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.values
            .get(key)
            .map(|value| value.text.as_str())
            .filter(|text| !text.is_empty())
    }

    /// Returns whether `SERVICE_IGNORE` excludes the port.
    pub(super) fn is_ignored(&self) -> bool {
        self.get("ignore").is_some_and(|text| !is_false(text))
    }

    /// Returns whether the name was set for this port alone, in which case it needs no port suffix.
    pub(super) fn has_port_specific_name(&self) -> bool {
        self.values.get("name").is_some_and(|value| value.scope == Scope::One)
    }

    /// Returns all entries that are not reserved. As in gliderlabs/registrator, this includes an `ignore`
    /// entry that does not exclude the port.
    pub(super) fn attributes(&self) -> BTreeMap<String, String> {
        self.values
            .iter()
            .filter(|(key, _)| !RESERVED.contains(&key.as_str()))
            .map(|(key, value)| (key.clone(), value.text.clone()))
            .collect()
    }
}

/// Returns the ports for which a container sets `SERVICE_<port>_NAME`, with or without a protocol.
pub(super) fn named_ports(container: &Container) -> BTreeSet<Port> {
    let variables = container.env.iter().filter_map(|entry| Some(entry.split_once('=')?.0));
    let labels = container.labels.keys().map(String::as_str);

    variables
        .chain(labels)
        .filter_map(port_in_name_key)
        .filter(|port| {
            let metadata = Metadata::for_port(container, port);
            metadata.has_port_specific_name() && !metadata.is_ignored()
        })
        .collect()
}

/// Returns the port in a key such as `SERVICE_53_UDP_NAME`.
fn port_in_name_key(key: &str) -> Option<Port> {
    let rest = key.strip_prefix("SERVICE_")?.to_lowercase();
    let port = Port::parse(&rest.strip_suffix("_name")?.replacen('_', "/", 1));

    let is_valid = port.number.parse::<u16>().is_ok() && PROTOCOLS.contains(&port.protocol.as_str());
    is_valid.then_some(port)
}

pub(super) fn is_true(text: &str) -> bool {
    ["true", "yes", "1"].iter().any(|word| text.eq_ignore_ascii_case(word))
}

pub(super) fn is_false(text: &str) -> bool {
    ["false", "no", "0"].iter().any(|word| text.eq_ignore_ascii_case(word))
}

/// Returns whether `text` has the syntax that Go's `strconv.Atoi` accepts.
fn is_integer(text: &str) -> bool {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
}

/// Parses a port range such as `8000-8010`.
fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let (low, high) = text.split_once('-')?;
    Some(low.parse().ok()?..=high.parse().ok()?)
}
