//! The part of a member template that covers connections: plaintext or TLS listeners, and the trusted CAs.

use std::{collections::BTreeSet, fmt};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::name::MemberName;

/// A pair of values, one for peer connections and one for client connections.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Sides<T> {
    /// The value for connections between members.
    pub peer: T,
    /// The value for connections between clients and members.
    pub client: T,
}

impl<T: Default + PartialEq> Sides<T> {
    /// Returns whether both values are the default.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

impl<T> Sides<T> {
    /// Creates a pair by calling `value_for` for each side.
    pub fn each(value_for: impl Fn(Side) -> T) -> Self {
        Self { peer: value_for(Side::Peer), client: value_for(Side::Client) }
    }

    /// Returns the value for `side`.
    pub fn get(&self, side: Side) -> &T {
        match side {
            Side::Peer => &self.peer,
            Side::Client => &self.client,
        }
    }

    /// Returns a mutable reference to the value for `side`.
    pub fn get_mut(&mut self, side: Side) -> &mut T {
        match side {
            Side::Peer => &mut self.peer,
            Side::Client => &mut self.client,
        }
    }
}

/// The kind of connection: peer or client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Side {
    /// Connections between members.
    Peer,
    /// Connections between clients and members.
    Client,
}

impl Side {
    /// Both sides.
    pub const ALL: [Self; 2] = [Self::Peer, Self::Client];

    /// Returns the name that is used in `spec.tls` and in the names of files and Secrets.
    pub fn name(self) -> &'static str {
        match self {
            Self::Peer => "peer",
            Self::Client => "client",
        }
    }
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A member's settings for peer or client connections.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Channel {
    /// The listeners that the member opens.
    pub listen: Listen,
    /// The trusted CAs. etcd loads them only at startup.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub trust: BTreeSet<CaId>,
}

/// A member's settings for both peer and client connections.
pub type Transport = Sides<Channel>;

/// The listeners of a member for peer or client connections. Plaintext and TLS use separate ports, so a port
/// never changes its scheme.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Listen {
    /// Plaintext only.
    #[default]
    Plain,
    /// Plaintext on one port and TLS on another.
    Both,
    /// TLS only.
    Tls,
}

impl Listen {
    /// Returns whether there is a listener for `scheme`.
    pub fn has(self, scheme: Scheme) -> bool {
        match scheme {
            Scheme::Http => self != Self::Tls,
            Scheme::Https => self != Self::Plain,
        }
    }

    /// Returns the name that is used in messages.
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Plain => "plain",
            Self::Both => "both",
            Self::Tls => "TLS",
        }
    }
}

/// The scheme of a URL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scheme {
    /// Plaintext.
    Http,
    /// TLS.
    Https,
}

impl Scheme {
    /// Returns the opposite scheme.
    pub(super) fn other(self) -> Self {
        match self {
            Self::Http => Self::Https,
            Self::Https => Self::Http,
        }
    }

    /// Returns the scheme as it appears before `://`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Https => "https",
        }
    }

    /// Returns the scheme of an etcd URL.
    pub fn from_url(url: &str) -> Self {
        if url.starts_with("https://") {
            Self::Https
        } else {
            Self::Http
        }
    }
}

/// The fingerprint of a CA: a prefix of the SHA-256 hash of its certificate, in hexadecimal.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CaId(pub String);

impl fmt::Display for CaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The DNS domain in which every member has a host name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerDomain(pub String);

impl PeerDomain {
    /// Returns the peer URL of a member for `scheme`. Each scheme has its own port.
    pub fn peer_url(&self, name: &MemberName, scheme: Scheme) -> String {
        let port = match scheme {
            Scheme::Http => 2380,
            Scheme::Https => 2383,
        };
        format!("{}://{name}.{}:{port}", scheme.name(), self.0)
    }

    /// Returns the primary peer URL of a member, and its TLS peer URL if it listens on both schemes.
    pub fn peer_urls(&self, name: &MemberName, listen: Listen) -> (String, Option<String>) {
        let url = |scheme| self.peer_url(name, scheme);
        match listen {
            Listen::Plain => (url(Scheme::Http), None),
            Listen::Both => (url(Scheme::Http), Some(url(Scheme::Https))),
            Listen::Tls => (url(Scheme::Https), None),
        }
    }
}
