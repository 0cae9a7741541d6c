//! What decides about services beside the containers: what a person asked for, and how others know this host.
//!
//! Pure.

/// What a person asked for, as far as it decides about services.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rules {
    /// `-ip`: the address of every published port.
    pub ip: Option<String>,
    /// `-internal`: exposed ports at the container's own address.
    pub internal: bool,
    /// `-explicit`: only ports with a name of their own.
    pub explicit: bool,
    /// `-useIpFromLabel`: the label whose value is the address.
    pub ip_label: Option<String>,
    /// `-network`: whose address `-internal` takes.
    pub network: Option<String>,
    /// `-health`: only while the health check passes.
    pub healthy_only: bool,
    /// `-pause=remove`: not while the container is paused.
    pub unless_paused: bool,
}

/// The host, as it is known to others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Host {
    /// Its name, the first part of IDs.
    pub name: String,
    /// The IPv4 address that others reach it at, if there is one.
    pub ip4: Option<String>,
    /// The IPv6 address that others reach it at, if there is one.
    pub ip6: Option<String>,
}

impl Host {
    /// An address that others reach it at, if there is one.
    pub(super) fn address(&self) -> Option<&str> {
        self.ip4.as_deref().or(self.ip6.as_deref())
    }
}
