//! `SERVICE_*`: what a container says about its services in environment variables and labels.
//!
//! Pure. What names a port and its protocol wins over what names the port, that over what names a range of ports, and that
//! over what names none. Among equals labels win over variables, and the later entry wins.

use std::{collections::BTreeMap, ops::RangeInclusive};

use super::container::{Container, Port};

/// What is said about one port of a container. Keys are in lower case and without `SERVICE_`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Metadata {
    values: BTreeMap<String, Value>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Value {
    text: String,
    numbers: Numbers,
    names_protocol: bool,
}

/// Which ports an entry is about, from the widest to the narrowest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Numbers {
    All,
    Range,
    One,
}

/// Keys with a meaning of their own; all others are attributes of the service.
const RESERVED: [&str; 3] = ["name", "id", "tags"];

impl Metadata {
    /// Gathers what is said about one port of a container.
    pub(super) fn of(container: &Container, port: &Port) -> Self {
        let mut metadata = Self::default();
        for (key, text) in container.env.iter().filter_map(|entry| entry.split_once('=')) {
            metadata.add(key, text, port);
        }
        for (key, text) in &container.labels {
            metadata.add(key, text, port);
        }
        metadata
    }

    fn add(&mut self, key: &str, text: &str, port: &Port) {
        let Some(rest) = key.strip_prefix("SERVICE_") else { return };
        let rest = rest.to_lowercase();
        let (first, behind) = rest.split_once('_').unwrap_or((&rest, ""));
        let (numbers, is_meant, key) = match range(first) {
            // As text, like the original: 080 is not 80.
            None if is_integer(first) && !behind.is_empty() => (Numbers::One, first == port.number, behind),
            Some(range) if !behind.is_empty() => {
                (Numbers::Range, port.number.parse().is_ok_and(|number| range.contains(&number)), behind)
            }
            _ => (Numbers::All, true, rest.as_str()),
        };
        let (protocol, key) = match key.split_once('_') {
            Some((protocol @ ("tcp" | "udp" | "sctp"), key)) if numbers > Numbers::All => {
                (Some(protocol), key)
            }
            _ => (None, key),
        };
        if !is_meant || protocol.is_some_and(|protocol| protocol != port.protocol) {
            return;
        }
        // An empty name for a port would hide the name for all and take the suffix away: it counts as not given.
        if key == "name" && text.is_empty() && numbers > Numbers::All {
            return;
        }
        let value = Value { text: text.to_owned(), numbers, names_protocol: protocol.is_some() };
        let rank = |value: &Value| (value.numbers, value.names_protocol);
        if self.values.get(key).is_none_or(|known| rank(known) <= rank(&value)) {
            self.values.insert(key.to_owned(), value);
        }
    }

    /// The value of a key, unless it is empty.
    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(|value| value.text.as_str()).filter(|text| !text.is_empty())
    }

    /// Whether the port is not to be registered.
    pub(super) fn ignores(&self) -> bool {
        let says_no = |text: &str| ["false", "no", "0"].iter().any(|no| text.eq_ignore_ascii_case(no));
        self.get("ignore").is_some_and(|text| !says_no(text))
    }

    /// Whether the name was given for this very port, so that it needs no suffix to be told from others.
    pub(super) fn names_the_port(&self) -> bool {
        self.values.get("name").is_some_and(|value| value.numbers == Numbers::One)
    }

    /// All that has no meaning of its own. An `ignore` that ignores nothing stays, as in the original.
    pub(super) fn attributes(&self) -> BTreeMap<String, String> {
        let own = self.values.iter().filter(|(key, _)| !RESERVED.contains(&key.as_str()));
        own.map(|(key, value)| (key.clone(), value.text.clone())).collect()
    }
}

/// What Go's `strconv.Atoi` reads.
fn is_integer(text: &str) -> bool {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
}

/// `8000-8010`.
fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let (low, high) = text.split_once('-')?;
    Some(low.parse().ok()?..=high.parse().ok()?)
}
