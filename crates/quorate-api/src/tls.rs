//! `spec.tls`: whether members and clients talk under TLS, and who their certificates are from.

use std::net::IpAddr;

use kube::KubeSchema;
use quorate_plan::{Side, certificates::Source};
use serde::{Deserialize, Serialize};

use super::{rules, scalars};

/// TLS of the two sides of every member. A side whose mode is absent is under TLS in a new cluster, and stays as it is in
/// one that is there.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Tls {
    /// Among members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<PeerTls>,
    /// Between clients and members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<ClientTls>,
}

/// TLS among members.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = rules::secret_of_a_side(), validation = rules::issuer_of_a_side())]
#[serde(rename_all = "camelCase")]
pub struct PeerTls {
    /// Managed (the operator makes the certificates and renews them), Secret (they are in a Secret that you keep),
    /// CertManager (an issuer of cert-manager makes them) or Disabled (plain text). When absent, a new cluster gets Managed,
    /// and one that is there stays as it is. A change reaches the members one by one, while the cluster serves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::one_of(&rules::TLS_MODES))]
    pub mode: Option<String>,
    /// With the mode Secret: the Secret with ca.crt (whom members trust), tls.crt and tls.key. Those two are a certificate
    /// that all members show each other, as servers and as clients; or an authority that the operator signs theirs with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub secret_name: Option<String>,
    /// With the mode CertManager: the issuer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
}

/// TLS between clients and members.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(
    validation = rules::plaintext_beside_tls(),
    validation = rules::secret_of_a_side(),
    validation = rules::secret_of_clients(),
    validation = rules::issuer_of_a_side()
)]
#[serde(rename_all = "camelCase")]
pub struct ClientTls {
    /// Managed (the operator makes the certificates and renews them), Secret (they are in Secrets that you keep),
    /// CertManager (an issuer of cert-manager makes them) or Disabled (plain text). When absent, a new cluster gets Managed,
    /// and one that is there stays as it is. Under TLS a member takes clients with a certificate of the right authority
    /// only; one for them is in the Secret <cluster>-client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::one_of(&rules::TLS_MODES))]
    pub mode: Option<String>,
    /// With the mode Secret: the Secret with ca.crt (whom members and clients trust), tls.crt and tls.key. Those two are a
    /// certificate that all members show clients; or an authority that the operator signs theirs with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub secret_name: Option<String>,
    /// With the mode Secret: the Secret with tls.crt and tls.key that the operator shows members as a client. When absent,
    /// those of secretName.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub client_secret_name: Option<String>,
    /// With the mode CertManager: the issuer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
    /// Whether members that listen for clients under TLS do so in plain text too, so that clients can be moved to TLS one
    /// after the other.
    #[serde(default, deserialize_with = "scalars::flag", skip_serializing_if = "std::ops::Not::not")]
    #[schemars(extend("nullable" = true))]
    pub plaintext: bool,
    /// More DNS names and IP addresses by which clients reach the members, for the certificates that the operator or cert-manager
    /// makes. A change restarts nobody.
    #[serde(default, deserialize_with = "scalars::null_is_default", skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = rules::MAP_SIZE), inner(length(max = rules::NAME_LENGTH)), extend("nullable" = true))]
    #[x_kube(validation = rules::extra_names())]
    pub extra_names: Vec<String>,
}

/// An issuer of cert-manager.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct IssuerRef {
    /// Its name.
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub name: String,
    /// Its kind; Issuer when absent, which is one of the cluster's own namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub kind: Option<String>,
    /// The group of its kind; cert-manager.io when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub group: Option<String>,
}

/// Certificates of a side that others make.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExternalCertificates {
    /// They are in Secrets.
    Secrets {
        /// That with `ca.crt`, `tls.crt` and `tls.key` for members.
        members: String,
        /// That for clients.
        clients: String,
    },
    /// An issuer of cert-manager signs them.
    Issuer(IssuerRef),
}

/// What the spec says of a side, under the same names for both.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct SideTls<'a> {
    pub(super) mode: Option<&'a str>,
    pub(super) secret_name: Option<&'a str>,
    pub(super) client_secret_name: Option<&'a str>,
    pub(super) issuer: Option<&'a IssuerRef>,
}

impl Tls {
    /// What the spec says of a side.
    pub(super) fn side(spec: Option<&Self>, side: Side) -> SideTls<'_> {
        let said = match side {
            Side::Peer => spec.and_then(|tls| tls.peer.as_ref()).map(|peer| SideTls {
                mode: peer.mode.as_deref(),
                secret_name: peer.secret_name.as_deref(),
                client_secret_name: None,
                issuer: peer.issuer_ref.as_ref(),
            }),
            Side::Client => spec.and_then(|tls| tls.client.as_ref()).map(|client| SideTls {
                mode: client.mode.as_deref(),
                secret_name: client.secret_name.as_deref(),
                client_secret_name: client.client_secret_name.as_deref(),
                issuer: client.issuer_ref.as_ref(),
            }),
        };
        said.unwrap_or_default()
    }

    /// Who the certificates of a side shall be from; `None` for a mode that is absent, see [`Source::of`].
    pub fn asked(spec: Option<&Self>, side: Side) -> Option<Source> {
        Some(match Self::side(spec, side).mode? {
            "Managed" => Source::Managed,
            "Secret" | "CertManager" => Source::Given,
            _ => Source::None,
        })
    }

    /// Where the certificates of a side come from that others make; `None` for any other side.
    pub fn given(spec: Option<&Self>, side: Side) -> Option<ExternalCertificates> {
        let said = Self::side(spec, side);
        match said.mode? {
            "Secret" => {
                let members = said.secret_name?;
                Some(ExternalCertificates::Secrets {
                    members: members.to_owned(),
                    clients: said.client_secret_name.unwrap_or(members).to_owned(),
                })
            }
            "CertManager" => Some(ExternalCertificates::Issuer(said.issuer?.clone())),
            _ => None,
        }
    }

    /// More names for the members' certificates, addresses written as they are read from one.
    pub fn extra_names(spec: Option<&Self>) -> Vec<String> {
        let names =
            spec.and_then(|tls| tls.client.as_ref()).into_iter().flat_map(|client| &client.extra_names);
        names
            .map(|name| name.parse::<IpAddr>().map_or_else(|_| name.clone(), |address| address.to_string()))
            .collect()
    }

    /// Whether clients are served in plain text beside TLS.
    pub fn client_plaintext(spec: Option<&Self>) -> bool {
        spec.and_then(|tls| tls.client.as_ref()).is_some_and(|client| client.plaintext)
    }
}
