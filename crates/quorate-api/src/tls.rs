//! `spec.tls`: peer TLS and client TLS, and the source of their certificates.

use std::{net::IpAddr, time::Duration};

use kube::KubeSchema;
use quorate_plan::{Side, certificates::Source};
use serde::{Deserialize, Serialize};

use super::{CaBundle, CertificateOptions, certificates, rules, scalars};

/// TLS configuration for peer and client connections. If a mode is unset, a new cluster uses Managed and an
/// existing cluster keeps its current setting.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Tls {
    /// TLS for connections between members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<PeerTls>,
    /// TLS for connections from clients to members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<ClientTls>,
    /// How long clients have to load their new files when a CA is rotated or replaced, such as 90s, 10m or
    /// 24h. The rotation waits this long twice: before the new CA issues certificates, and before the old CA
    /// is no longer trusted. Defaults to 2m, and to 5s in local mode. If this is unset, the automatic rotation
    /// of a managed client CA waits 30 days instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::window())]
    pub rotation_window: Option<String>,
}

/// TLS for connections between members.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(
    validation = rules::secret_name_matches_mode(),
    validation = rules::issuer_ref_matches_mode(),
    validation = certificates::options_need_cert_manager(),
    validation = certificates::bundle_needs_external_mode()
)]
#[serde(rename_all = "camelCase")]
pub struct PeerTls {
    /// Source of the peer certificates. Managed: the operator issues and renews them. Secret: you provide
    /// them in a Secret. CertManager: a cert-manager issuer issues them. Disabled: peers use plaintext. If
    /// unset, a new cluster uses Managed and an existing cluster keeps its current setting. Changing the mode
    /// starts a rolling update. Secret and CertManager are Kubernetes only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::one_of(&rules::TLS_MODES))]
    pub mode: Option<String>,
    /// Name of a Secret with ca.crt (the CAs that members trust), tls.crt and tls.key. tls.crt is either a
    /// certificate that all members present to each other, valid for server and client authentication, or a
    /// CA with which the operator signs a certificate for each member. Required when mode is Secret, and not
    /// allowed otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub secret_name: Option<String>,
    /// cert-manager issuer of the peer certificates. Required when mode is CertManager, and not allowed
    /// otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
    /// Settings for the Certificates that the operator requests from cert-manager. Requires mode CertManager.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<CertificateOptions>,
    /// CAs to trust in addition to ca.crt. Needed for an issuer that does not provide ca.crt. Requires mode Secret
    /// or CertManager.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_bundle: Option<CaBundle>,
}

/// TLS for connections from clients to members.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(
    validation = rules::plaintext_needs_tls(),
    validation = rules::secret_name_matches_mode(),
    validation = rules::client_secret_name_matches_mode(),
    validation = rules::issuer_ref_matches_mode(),
    validation = certificates::options_need_cert_manager(),
    validation = certificates::bundle_needs_external_mode()
)]
#[serde(rename_all = "camelCase")]
pub struct ClientTls {
    /// Source of the certificates for client connections. Managed: the operator issues and renews them.
    /// Secret: you provide them in Secrets. CertManager: a cert-manager issuer issues them. Disabled: clients
    /// use plaintext. If unset, a new cluster uses Managed and an existing cluster keeps its current setting.
    /// Unless serverOnly is set, TLS clients must present a certificate from a trusted CA, such as the one in
    /// the Secret <cluster>-client. Changing the mode starts a rolling update. Secret and CertManager are
    /// Kubernetes only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::one_of(&rules::TLS_MODES))]
    pub mode: Option<String>,
    /// Name of a Secret with ca.crt (the CAs that members and clients trust), tls.crt and tls.key. tls.crt is
    /// either the server certificate that all members present to clients, or a CA with which the operator
    /// signs a certificate for each member. Required when mode is Secret, and not allowed otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub secret_name: Option<String>,
    /// Name of a Secret with the client certificate (tls.crt and tls.key) that the operator presents to
    /// members. Defaults to secretName. Authentication needs a certificate with another common name than the
    /// members', unless serverOnly or plaintext is set. Only allowed when mode is Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub client_secret_name: Option<String>,
    /// cert-manager issuer of the server and client certificates. Required when mode is CertManager, and not
    /// allowed otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
    /// Settings for the Certificates that the operator requests from cert-manager. Requires mode CertManager.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<CertificateOptions>,
    /// CAs to trust in addition to ca.crt. Needed for an issuer that does not provide ca.crt. Requires mode Secret
    /// or CertManager.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_bundle: Option<CaBundle>,
    /// Serves clients in plaintext in addition to TLS, so that you can move clients to TLS gradually. Not
    /// allowed when mode is Disabled. Defaults to false.
    #[serde(default, deserialize_with = "scalars::flag", skip_serializing_if = "std::ops::Not::not")]
    #[schemars(extend("nullable" = true))]
    pub plaintext: bool,
    /// Uses TLS only to encrypt connections and to identify the members. Clients present no certificate, and log
    /// in with a password. Requires spec.auth.mode: Enabled, and is not allowed when mode is Disabled.
    /// Changing this field starts a rolling update. Defaults to false.
    #[serde(default, deserialize_with = "scalars::flag", skip_serializing_if = "std::ops::Not::not")]
    #[schemars(extend("nullable" = true))]
    pub server_only: bool,
    /// Additional DNS names and IP addresses (subject alternative names) for the server certificates that the
    /// operator or cert-manager issues. At most 64 entries, in lowercase. Changing this field does not
    /// restart members.
    #[serde(default, deserialize_with = "scalars::null_is_default", skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = rules::MAP_SIZE), inner(length(max = rules::NAME_LENGTH)), extend("nullable" = true))]
    #[x_kube(validation = rules::extra_names())]
    pub extra_names: Vec<String>,
}

/// A reference to a cert-manager issuer.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct IssuerRef {
    /// Name of the issuer.
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub name: String,
    /// Kind of the issuer, such as ClusterIssuer. Defaults to Issuer, which must be in the cluster's
    /// namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub kind: Option<String>,
    /// API group of the issuer. Defaults to cert-manager.io.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub group: Option<String>,
}

/// The source of peer or client certificates that Quorate does not manage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExternalCertificates {
    /// The user provides the certificates in Secrets.
    Secrets {
        /// The name of the Secret with `ca.crt`, `tls.crt` and `tls.key` for the members.
        members: String,
        /// The name of the Secret with the client certificate.
        clients: String,
    },
    /// A cert-manager issuer issues the certificates.
    Issuer(IssuerRef),
}

/// The fields that peer TLS and client TLS have in common.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct SideTls<'a> {
    pub(super) mode: Option<&'a str>,
    pub(super) secret_name: Option<&'a str>,
    pub(super) client_secret_name: Option<&'a str>,
    pub(super) issuer: Option<&'a IssuerRef>,
    pub(super) certificate: Option<&'a CertificateOptions>,
    pub(super) ca_bundle: Option<&'a CaBundle>,
}

impl Tls {
    /// Returns the peer or client settings of `spec`.
    pub(super) fn side(spec: Option<&Self>, side: Side) -> SideTls<'_> {
        let settings = match side {
            Side::Peer => spec.and_then(|tls| tls.peer.as_ref()).map(|peer| SideTls {
                mode: peer.mode.as_deref(),
                secret_name: peer.secret_name.as_deref(),
                client_secret_name: None,
                issuer: peer.issuer_ref.as_ref(),
                certificate: peer.certificate.as_ref(),
                ca_bundle: peer.ca_bundle.as_ref(),
            }),
            Side::Client => spec.and_then(|tls| tls.client.as_ref()).map(|client| SideTls {
                mode: client.mode.as_deref(),
                secret_name: client.secret_name.as_deref(),
                client_secret_name: client.client_secret_name.as_deref(),
                issuer: client.issuer_ref.as_ref(),
                certificate: client.certificate.as_ref(),
                ca_bundle: client.ca_bundle.as_ref(),
            }),
        };
        settings.unwrap_or_default()
    }

    /// Returns the certificate source that the spec requests, or `None` if the mode is unset. See
    /// [`quorate_plan::security::tls_source`] for the default.
    pub fn requested_source(spec: Option<&Self>, side: Side) -> Option<Source> {
        Some(match Self::side(spec, side).mode? {
            "Managed" => Source::Managed,
            "Secret" | "CertManager" => Source::Given,
            _ => Source::None,
        })
    }

    /// Returns the external certificate source if the mode is `Secret` or `CertManager`, and `None`
    /// otherwise.
    pub fn external_source(spec: Option<&Self>, side: Side) -> Option<ExternalCertificates> {
        let settings = Self::side(spec, side);
        match settings.mode? {
            "Secret" => {
                let members = settings.secret_name?;
                Some(ExternalCertificates::Secrets {
                    members: members.to_owned(),
                    clients: settings.client_secret_name.unwrap_or(members).to_owned(),
                })
            }
            "CertManager" => Some(ExternalCertificates::Issuer(settings.issuer?.clone())),
            _ => None,
        }
    }

    /// Returns the settings for the Certificates of a side, if any are set.
    pub fn certificate_options(spec: Option<&Self>, side: Side) -> Option<&CertificateOptions> {
        Self::side(spec, side).certificate
    }

    /// Returns the reference to the additional CAs of a side, if it is set.
    pub fn ca_bundle(spec: Option<&Self>, side: Side) -> Option<&CaBundle> {
        Self::side(spec, side).ca_bundle
    }

    /// Returns `extraNames`, with IP addresses in the canonical form in which they are read from a
    /// certificate.
    pub fn extra_names(spec: Option<&Self>) -> Vec<String> {
        let Some(client) = spec.and_then(|tls| tls.client.as_ref()) else {
            return Vec::new();
        };

        client
            .extra_names
            .iter()
            .map(|name| match name.parse::<IpAddr>() {
                Ok(address) => address.to_string(),
                Err(_) => name.clone(),
            })
            .collect()
    }

    /// Returns `rotationWindow`, or `None` if it is unset or invalid.
    pub fn rotation_window(spec: Option<&Self>) -> Option<Duration> {
        rules::parse_window(spec?.rotation_window.as_deref()?)
    }

    /// Returns whether members accept TLS clients without a certificate.
    pub fn server_only(spec: Option<&Self>) -> bool {
        spec.and_then(|tls| tls.client.as_ref())
            .is_some_and(|client| client.server_only)
    }

    /// Returns whether clients are served in plaintext in addition to TLS.
    pub fn client_plaintext(spec: Option<&Self>) -> bool {
        spec.and_then(|tls| tls.client.as_ref()).is_some_and(|client| client.plaintext)
    }
}
