//! `kind: EtcdHosts`: the document next to an EtcdCluster that lists the hosts to run the cluster on.

mod document;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, SocketAddr},
    ops::RangeInclusive,
    str::FromStr,
};

use quorate_plan::Side;
use serde::{Deserialize, Serialize};

pub use self::document::{HostSettings, read};

/// etcd's standard client port.
pub const DEFAULT_PORT: u16 = 2379;
/// The valid client ports. The agent is not root, and a host also uses the five ports that follow.
const PORTS: RangeInclusive<u16> = 1024..=u16::MAX - 5;

/// One host in an EtcdHosts document.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HostSpec {
    /// The name that commands and the status use for the host.
    pub name: String,
    /// The IP address at which clients and the other hosts reach the host, or 0.0.0.0 if they use `dns_name`.
    pub address: IpAddr,
    /// The DNS name at which clients and the other hosts reach the host. It is resolved for each connection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns_name: Option<String>,
    /// The `ssh` destination, such as `admin@10.9.17.201`. Defaults to the address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ssh: Option<String>,
    /// The failure domain of the host, such as a rack.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The client port, unless it is [`DEFAULT_PORT`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// The local addresses to listen on. See [`Self::completed`] for the default.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub listen: BTreeSet<IpAddr>,
    /// The local addresses to accept peers on. Defaults to `listen`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub listen_peer: BTreeSet<IpAddr>,
}

impl HostSpec {
    /// Creates a host with default settings. `address` is an IP address or a DNS name.
    ///
    /// # Errors
    /// Returns an error if `address` is neither.
    pub fn new(name: &str, address: &str) -> Result<Self, String> {
        let (ip, dns_name) = match address.parse() {
            Ok(ip) => (ip, None),
            Err(_) => (Ipv4Addr::UNSPECIFIED.into(), Some(address.to_ascii_lowercase())),
        };
        if dns_name.as_deref().is_some_and(|name| !is_dns_name(name)) {
            return Err(format!("{address:?} is not an IP address or a DNS name"));
        }

        Ok(Self {
            name: name.to_owned(),
            address: ip,
            ssh: dns_name.clone(),
            dns_name,
            zone: None,
            port: None,
            listen: BTreeSet::new(),
            listen_peer: BTreeSet::new(),
        })
    }

    /// Returns the same host with another client port.
    pub fn with_port(self, port: Option<u16>) -> Self {
        Self { port: port.filter(|port| *port != DEFAULT_PORT), ..self }
    }

    /// Returns the DNS name or the IP address at which the host is reached.
    pub fn host(&self) -> String {
        self.dns_name.clone().unwrap_or_else(|| self.address.to_string())
    }

    /// Returns `HOST:PORT`, as in a URL.
    pub fn socket(&self, port: u16) -> String {
        match &self.dns_name {
            Some(name) => format!("{name}:{port}"),
            None => SocketAddr::new(self.address, port).to_string(),
        }
    }

    /// Returns the client port, which is the first of the host's six ports.
    pub fn client_port(&self) -> u16 {
        self.port.unwrap_or(DEFAULT_PORT)
    }

    /// Returns the addresses on which the host accepts peers or clients. An empty set stands for all of them.
    pub fn listens_on(&self, side: Side) -> BTreeSet<IpAddr> {
        let addresses = match side {
            Side::Peer if !self.listen_peer.is_empty() => &self.listen_peer,
            Side::Peer | Side::Client => &self.listen,
        };

        if addresses.iter().any(IpAddr::is_unspecified) {
            BTreeSet::new()
        } else {
            addresses.clone()
        }
    }

    /// Fills in omitted listen addresses, so that an omission never exposes a cluster more widely.
    ///
    /// A host that is in `cluster` keeps its listen addresses, which follow a change of its address. A new host
    /// listens only on its address, and on loopback like the others, if all hosts in `cluster` are restricted.
    ///
    /// # Errors
    /// Returns an error if a new host has to be restricted but has only a DNS name.
    pub fn completed(mut self, cluster: &[Self]) -> Result<Self, String> {
        if !self.listen.is_empty() {
            return Ok(self);
        }

        match cluster.iter().find(|previous| previous.name == self.name) {
            Some(previous) => self.keep_listeners(previous),
            None => self.restrict_listeners_like(cluster)?,
        }
        Ok(self)
    }

    fn keep_listeners(&mut self, previous: &Self) {
        let both_use_ips = previous.dns_name.is_none() && self.dns_name.is_none();
        let follow = |ip: &IpAddr| {
            if both_use_ips && *ip == previous.address {
                self.address
            } else {
                *ip
            }
        };

        self.listen = previous.listen.iter().map(follow).collect();
        if self.listen_peer.is_empty() {
            self.listen_peer = previous.listen_peer.iter().map(follow).collect();
        }
    }

    fn restrict_listeners_like(&mut self, cluster: &[Self]) -> Result<(), String> {
        let addresses = if is_restricted(cluster, Side::Client) {
            &mut self.listen
        } else if is_restricted(cluster, Side::Peer) && self.listen_peer.is_empty() {
            &mut self.listen_peer
        } else {
            return Ok(());
        };

        if self.dns_name.is_some() {
            return Err(format!(
                "the other hosts listen only on some of their addresses: set listen for host {} too",
                self.name
            ));
        }

        addresses.insert(self.address);
        let loopback = Ipv4Addr::LOCALHOST.into();
        if cluster.iter().all(|host| host.listen.contains(&loopback)) {
            self.listen.insert(loopback);
        }
        Ok(())
    }

    fn check(&self) -> Result<(), String> {
        let Self { name, address, dns_name, ssh, zone, .. } = self;
        if let Some(word) = [name].into_iter().chain(zone).find(|word| !is_word(word, "-._")) {
            return Err(format!(
                "{word:?} is not a valid host or zone name: use letters, digits, dashes, dots and \
                 underscores, and begin with a letter or digit"
            ));
        }

        let is_unreachable = match dns_name {
            Some(dns_name) => dns_name == "localhost",
            None => is_local(address),
        };
        if is_unreachable {
            return Err(format!(
                "other hosts cannot reach {name} at {}: use the host's address on the shared network",
                self.host()
            ));
        }

        if let Some(ssh) = ssh
            && !is_word(ssh, "-._@:/[]")
        {
            return Err(format!(
                "{ssh:?} is not a valid SSH destination: use USER@HOST or ssh://USER@HOST:PORT, and put \
                 options in ~/.ssh/config"
            ));
        }

        if !PORTS.contains(&self.client_port()) {
            return Err(format!("the port of {name} must be between {} and {}", PORTS.start(), PORTS.end()));
        }

        if !self.has_reachable_listener() {
            return Err(format!(
                "other hosts cannot reach {name}: add the local address of {} to listen and to listenPeer",
                self.host()
            ));
        }

        Ok(())
    }

    /// Returns whether both peers and clients are accepted on an address that other hosts can reach.
    fn has_reachable_listener(&self) -> bool {
        let lists = Side::ALL.map(|side| self.listens_on(side));
        if lists.iter().all(BTreeSet::is_empty) {
            return true;
        }

        lists
            .iter()
            .flatten()
            .filter(|ip| !is_local(ip))
            .any(|ip| lists.iter().all(|list| list.is_empty() || list.contains(ip)))
    }
}

/// Returns whether there are hosts, and none of them listens on all of its addresses.
fn is_restricted(cluster: &[HostSpec], side: Side) -> bool {
    !cluster.is_empty() && cluster.iter().all(|host| !host.listens_on(side).is_empty())
}

fn is_local(ip: &IpAddr) -> bool {
    ip.is_loopback() || ip.is_unspecified() || ip.is_multicast()
}

/// Parses `NAME=ADDRESS`.
impl FromStr for HostSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, address) =
            text.split_once('=').ok_or("expected NAME=ADDRESS, such as host4=10.9.17.204")?;
        Self::new(name, address)
    }
}

/// Returns whether `text` is a lowercase DNS name that cannot be mistaken for an IP address.
pub fn is_dns_name(text: &str) -> bool {
    let last_label = text.rsplit('.').next().unwrap_or_default();
    let looks_like_ip = last_label.chars().all(|c| c.is_ascii_digit());
    let has_uppercase = text.contains(|c: char| c.is_ascii_uppercase());

    text.len() <= 253 && text.split('.').all(is_dns_label) && !has_uppercase && !looks_like_ip
}

fn is_dns_label(label: &str) -> bool {
    label.len() <= 63 && is_word(label, "-") && !label.ends_with('-')
}

fn is_word(text: &str, punctuation: &str) -> bool {
    text.len() <= 253
        && text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
}

/// Validates the hosts of one cluster.
///
/// # Errors
/// Returns the problem with the first invalid host.
pub fn check(hosts: &[HostSpec]) -> Result<(), String> {
    let mut names = BTreeMap::new();
    let mut addresses = BTreeMap::new();
    for host in hosts {
        host.check()?;

        let name = &host.name;
        let address = host.host();
        let same_name = names.insert(name, host);
        let same_address = addresses.insert(address.clone(), host);
        if let Some(duplicate) = same_name.or(same_address) {
            return Err(format!(
                "{}={} conflicts with {name}={address}: each host needs a unique name and address",
                duplicate.name,
                duplicate.host()
            ));
        }
    }

    Ok(())
}

/// Checks that there are enough hosts for a cluster of `size` members.
///
/// # Errors
/// Returns an error if there are fewer hosts than members.
pub fn check_size(size: i64, hosts: usize) -> Result<(), String> {
    if usize::try_from(size).is_ok_and(|size| size <= hosts) {
        return Ok(());
    }

    Err(format!("{size} members need {size} hosts, but the cluster would have {hosts}: add a host first"))
}
