//! Where a member listens, and the URLs at which it is reached.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
};

use quorate_etcd::Endpoint;
use quorate_plan::{Scheme, Side, Sides, Transport, transport::Listen};
use quorate_util::files::{self, FileError};
use serde::{Deserialize, Serialize};

use super::{
    cluster_dir::MemberDir,
    state::{MemberFile, Ports},
};

/// The network settings of a member on a host, `members/<name>/network.json`. A member with the default
/// settings has no such file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Network {
    /// The name that replaces the address in the member's URLs.
    pub dns_name: Option<String>,
    /// The addresses that accept peers and clients. An empty set stands for all addresses.
    pub listen: Sides<BTreeSet<IpAddr>>,
    /// Whether TLS clients connect without a certificate, as they did before the cluster was adopted.
    pub optional_client_certificates: bool,
}

impl Network {
    /// Reads a member's settings. A damaged file is an error, because the defaults would expose the member.
    pub(crate) fn read(member: &MemberDir) -> Result<Self, FileError> {
        let path = Self::path(member);
        let Some(text) = files::read(&path)? else {
            return Ok(Self::default());
        };
        serde_json::from_str(&text).map_err(|error| FileError::Invalid(path, error.to_string()))
    }

    pub(crate) fn write(&self, member: &MemberDir) -> Result<(), FileError> {
        let path = Self::path(member);
        if *self == Self::default() {
            return files::remove(&path);
        }

        let text = serde_json::to_string_pretty(self)
            .map_err(|error| FileError::Invalid(path.clone(), error.to_string()))?;
        files::write(&path, &text)
    }

    fn path(member: &MemberDir) -> PathBuf {
        member.root().join("network.json")
    }

    /// Returns the addresses for metrics and for the agent: those that accept both peers and clients.
    pub(crate) fn shared_addresses(&self) -> BTreeSet<IpAddr> {
        let Sides { peer, client } = &self.listen;
        if peer.is_empty() || client.is_empty() {
            peer | client
        } else {
            peer & client
        }
    }
}

/// A member's ports together with its network settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MemberAddresses {
    pub ports: Ports,
    pub network: Network,
}

impl MemberAddresses {
    pub(crate) fn for_member(member_dir: &MemberDir, file: &MemberFile) -> Result<Self, FileError> {
        Ok(Self { ports: file.ports, network: Network::read(member_dir)? })
    }

    /// Returns the DNS name or the IP address in the member's URLs.
    pub(crate) fn host(&self) -> String {
        self.network.dns_name.clone().unwrap_or_else(|| self.ports.host().to_string())
    }

    /// Returns the advertised peer or client URLs, with the `http` URL first.
    pub(crate) fn urls(&self, side: Side, listen: Listen) -> Vec<String> {
        self.ports.urls(side, listen).iter().map(|url| self.with_name(url)).collect()
    }

    pub(crate) fn metrics_url(&self) -> String {
        self.with_name(&self.ports.metrics_url())
    }

    /// Returns the endpoint for querying a member with this transport, preferring TLS.
    pub(crate) fn endpoint(&self, transport: &Transport) -> Endpoint {
        let Endpoint { client_url, peer_url, .. } = self.ports.endpoint(transport);
        Endpoint {
            client_url: self.with_name(&client_url),
            peer_url: self.with_name(&peer_url),
            metrics_url: Some(self.metrics_url()),
        }
    }

    fn with_name(&self, url: &str) -> String {
        url.replacen(&self.ports.host().to_string(), &self.host(), 1)
    }

    /// Returns the value of `--listen-peer-urls` or `--listen-client-urls`.
    pub(crate) fn listen_urls(&self, side: Side, listen: Listen) -> String {
        let bound = self.bound(self.network.listen.get(side));
        Vec::from_iter(bound.into_iter().flat_map(|ports| ports.urls(side, listen))).join(",")
    }

    /// Returns the value of `--listen-metrics-urls`.
    pub(crate) fn listen_metrics_urls(&self) -> String {
        let bound = self.bound(&self.network.shared_addresses());
        Vec::from_iter(bound.into_iter().map(Ports::metrics_url)).join(",")
    }

    /// Returns every socket that a member with this transport binds.
    pub(crate) fn sockets(&self, transport: &Transport) -> Vec<SocketAddr> {
        let mut sockets = Vec::new();
        for side in Side::ALL {
            for scheme in [Scheme::Http, Scheme::Https] {
                if transport.get(side).listen.has(scheme) {
                    let port = self.ports.port(side, scheme);
                    sockets.extend(self.sockets_on(self.network.listen.get(side), port));
                }
            }
        }

        sockets.extend(self.sockets_on(&self.network.shared_addresses(), self.ports.metrics));
        sockets
    }

    fn sockets_on(&self, addresses: &BTreeSet<IpAddr>, port: u16) -> impl Iterator<Item = SocketAddr> {
        self.bound(addresses)
            .into_iter()
            .map(move |ports| SocketAddr::new(ports.host(), port))
    }

    /// Returns the ports once for each address to bind.
    fn bound(&self, addresses: &BTreeSet<IpAddr>) -> Vec<Ports> {
        if addresses.is_empty() {
            return vec![self.ports.listening()];
        }

        addresses
            .iter()
            .map(|address| Ports { address: Some(*address), ..self.ports })
            .collect()
    }
}
