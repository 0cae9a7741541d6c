//! The inputs besides the containers that determine the services: options and the host's identity.

use super::family::{self, Family};

/// The command-line options that determine which services are registered, and at which address.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rules {
    /// `-ip`: the address of every published port. `0.0.0.0` and `::` are no addresses that a client can use.
    /// They stand for `-ip-family`, and limit all registered addresses to their family.
    pub ip: Option<String>,
    /// `-internal`: register exposed ports at the container's own address.
    pub internal: bool,
    /// `-explicit`: register only ports that have an explicit service name.
    pub explicit: bool,
    /// `-useIpFromLabel`: the label whose value is the address.
    pub ip_label: Option<String>,
    /// `-network`: the network whose address `-internal` uses.
    pub network: Option<String>,
    /// `-published-only`: with `-internal`, skip the ports that are not published.
    pub published_only: bool,
    /// `-compose-project`: register only the services of this Compose project.
    pub compose_project: Option<String>,
    /// `-trim-service-tags`: remove the whitespace around each tag of `SERVICE_TAGS`.
    pub trim_service_tags: bool,
    /// Whether etcd has only loopback addresses, so that all its clients are on this host. The configured
    /// endpoints give the initial value, and the member list corrects it.
    pub is_etcd_on_loopback: bool,
}

impl Rules {
    /// Returns the address or host name that replaces the host's detected address.
    pub(super) fn forced_ip(&self) -> Option<&str> {
        self.ip.as_deref().filter(|ip| !family::is_unspecified(ip))
    }

    /// Returns whether etcd's member list decides what becomes of a loopback address.
    pub(super) fn depends_on_members(&self) -> bool {
        self.is_etcd_on_loopback && self.forced_ip().is_none_or(family::is_loopback_host)
    }

    /// Returns the address family of `-ip` or `-ip-family`.
    pub(super) fn family(&self) -> Option<Family> {
        self.ip.as_deref().and_then(Family::from_address)
    }

    /// Returns whether `-ip-family` allows addresses of a family.
    pub(super) fn allows(&self, family: Family) -> bool {
        self.forced_ip().is_some() || self.family().is_none_or(|only| only == family)
    }
}

/// The name and addresses of this host.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Host {
    /// The host name, which is the first part of default service IDs.
    pub name: String,
    /// The IPv4 address at which clients reach the host.
    pub ip4: Option<String>,
    /// The IPv6 address at which clients reach the host.
    pub ip6: Option<String>,
}

impl Host {
    /// Returns the IPv4 address, or the IPv6 address if there is none.
    pub(super) fn address(&self) -> Option<&str> {
        self.ip4.as_deref().or(self.ip6.as_deref())
    }

    /// Returns whether `ip` is one of the host's addresses.
    pub(super) fn has(&self, ip: &str) -> bool {
        let ip = family::ip(ip);
        ip.is_some() && self.ip4.iter().chain(&self.ip6).any(|current| family::ip(current) == ip)
    }
}
