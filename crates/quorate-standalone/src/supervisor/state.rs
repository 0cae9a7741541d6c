//! The formats of the files in a cluster directory.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use jiff::Timestamp;
use quorate_api::{
    EtcdClusterSpec, PinnedDefaults,
    manifest::{Manifest, UserSpecs},
};
use quorate_backup::timeline::{Lineage, Provenance};
use quorate_etcd::Endpoint;
use quorate_plan::{
    Admission, EtcdOptions, EtcdVersion, MemberName, MemberTemplate, Record, Scheme, Side, Sides, Transport,
    configuration::ConfigurationRecord, join::Join, transport::Listen,
};
use serde::{Deserialize, Serialize};

use super::{added_format, is_default};

/// The cluster record, `record.yaml`: the facts that cannot be observed again, and the last accepted spec.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordFile {
    /// The name of the cluster. A directory always belongs to the same cluster.
    pub name: String,
    /// Distinguishes this cluster from others with the same name.
    pub uid: String,
    /// Increases with every accepted change, like `metadata.generation` on Kubernetes.
    pub generation: i64,
    /// The last accepted spec. It stays in effect while the manifest is invalid.
    #[serde(flatten, with = "added_format")]
    pub spec: EtcdClusterSpec,
    /// The users that were accepted with the spec.
    #[serde(default, skip_serializing_if = "UserSpecs::is_empty")]
    pub users: UserSpecs,
    /// The restore that the data came from, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored: Option<Restore>,
    /// Whether the cluster has formed, and which member names have been allocated.
    #[serde(flatten)]
    pub record: Record,
    /// Where the restored data came from. Use [`Self::provenance`] to read it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lineage: Option<Provenance>,
    /// The known-good configuration, and what is known about the candidate.
    #[serde(default, skip_serializing_if = "is_default")]
    pub configurations: ConfigurationRecord,
}

impl RecordFile {
    /// Creates the record for a cluster that is about to be migrated.
    pub fn from_join(manifest: &Manifest, join: Join) -> Self {
        let new = Self::new(manifest, PinnedDefaults::from_join(&join));
        Self { record: Record::from_join(join), ..new }
    }

    /// Creates the record for a new cluster from its manifest.
    pub fn new(manifest: &Manifest, pinned: PinnedDefaults) -> Self {
        Self {
            name: manifest.name.clone(),
            uid: uuid::Uuid::new_v4().to_string(),
            generation: 1,
            spec: manifest.spec.completed(pinned),
            users: manifest.users.clone(),
            restored: None,
            record: Record::default(),
            lineage: None,
            configurations: ConfigurationRecord::default(),
        }
    }

    /// Returns where the cluster's data came from. A record without `lineage` has it in the message of its restore.
    pub fn provenance(&self) -> Provenance {
        match (self.lineage, &self.restored) {
            (Some(provenance), _) => provenance,
            (None, Some(restore)) => Lineage::from_message(&restore.message).into(),
            (None, None) => Provenance::default(),
        }
    }
}

/// The record of a restore.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Restore {
    /// The revision that the restored cluster started at. The next restore starts above it.
    pub revision: i64,
    /// A description of the restored data, for the status.
    pub message: String,
}

/// The record of one member, `members/<name>/member.yaml`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
pub struct MemberFile {
    pub name: MemberName,
    /// The etcd version to run. Only a rolling update changes it.
    pub version: EtcdVersion,
    pub created: Timestamp,
    /// The member's ports, which are chosen once.
    pub ports: Ports,
    /// The etcd options for every start. Only a rolling update changes them.
    #[serde(default)]
    pub options: EtcdOptions,
    /// The TLS settings and trusted CAs for every start. Only a rolling update changes them.
    #[serde(default, skip_serializing_if = "Transport::is_default")]
    pub transport: Transport,
    /// How the member joins the cluster. Absent while it is only reserved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admission: Option<Admission>,
    /// Whether etcd has ever been started on the member's data directory.
    #[serde(default)]
    pub started: bool,
    /// When draining of the member's clients began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub draining: Option<Timestamp>,
    /// When the member was last reopened to clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returned: Option<Timestamp>,
}

impl MemberFile {
    /// Returns the member template.
    pub fn template(&self) -> MemberTemplate {
        MemberTemplate {
            version: self.version,
            options: self.options.clone(),
            transport: self.transport.clone(),
        }
    }
}

/// The offset from the first client or peer port to the second, which serves the other URL scheme.
const SECOND_PORT_OFFSET: u16 = 3;

/// The ports of one member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ports {
    /// The address at which other hosts reach the member. Absent in local mode, where members listen only on
    /// 127.0.0.1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
    /// The first client port.
    pub client: u16,
    /// The first peer port.
    pub peer: u16,
    /// The port for health checks and metrics. It responds even when the client port stays closed for lack of
    /// a quorum.
    pub metrics: u16,
    /// Whether the first client and peer ports use TLS. If not, TLS uses the second ports. A port never
    /// serves both schemes.
    #[serde(default, skip_serializing_if = "Sides::is_default")]
    #[serde(rename = "secured")]
    pub uses_tls: Sides<bool>,
}

impl Ports {
    /// Returns the address used in the member's URLs.
    pub fn host(self) -> IpAddr {
        self.address.unwrap_or(Ipv4Addr::LOCALHOST.into())
    }

    /// Returns the same ports with the address to bind. In Go, 0.0.0.0 binds all IPv4 and IPv6 addresses.
    pub fn listening(self) -> Self {
        Self { address: self.address.map(|_| Ipv4Addr::UNSPECIFIED.into()), ..self }
    }

    /// Returns the peer or client port for a scheme.
    pub fn port(self, side: Side, scheme: Scheme) -> u16 {
        let first = match side {
            Side::Client => self.client,
            Side::Peer => self.peer,
        };

        let is_tls = scheme == Scheme::Https;
        if is_tls == *self.uses_tls.get(side) {
            first
        } else {
            first.saturating_add(SECOND_PORT_OFFSET)
        }
    }

    /// Returns the peer or client URL for a scheme.
    pub fn url(self, side: Side, scheme: Scheme) -> String {
        format!("{}://{}", scheme.name(), SocketAddr::new(self.host(), self.port(side, scheme)))
    }

    /// Returns the peer or client URLs that a member listens on, with the `http` URL first.
    pub fn urls(self, side: Side, listen: Listen) -> Vec<String> {
        let schemes = [Scheme::Http, Scheme::Https].into_iter().filter(|scheme| listen.has(*scheme));
        schemes.map(|scheme| self.url(side, scheme)).collect()
    }

    /// Returns the endpoint for querying a member with this transport, preferring TLS.
    pub fn endpoint(self, transport: &Transport) -> Endpoint {
        let safest = |side| self.urls(side, transport.get(side).listen).pop().unwrap_or_default();
        Endpoint {
            client_url: safest(Side::Client),
            peer_url: safest(Side::Peer),
            metrics_url: Some(self.metrics_url()),
        }
    }

    /// Returns the URL for health checks and metrics, which never uses TLS.
    pub fn metrics_url(self) -> String {
        format!("http://{}", SocketAddr::new(self.host(), self.metrics))
    }

    /// Returns all ports that are reserved for the member, including unused ports.
    pub fn all(self) -> [u16; 5] {
        let second = |port: u16| port.saturating_add(SECOND_PORT_OFFSET);
        [self.client, self.peer, self.metrics, second(self.client), second(self.peer)]
    }

    /// Returns the ports that a member with this transport listens on.
    pub fn in_use(self, transport: &Transport) -> Vec<u16> {
        let mut ports = Vec::new();
        for side in Side::ALL {
            for scheme in [Scheme::Http, Scheme::Https] {
                if transport.get(side).listen.has(scheme) {
                    ports.push(self.port(side, scheme));
                }
            }
        }

        ports.push(self.metrics);
        ports
    }
}
