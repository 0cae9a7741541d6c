//! Reads the EtcdHosts documents of a manifest.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use quorate_util::yaml;
use serde::{Deserialize, de::IgnoredAny};

use super::{HostSpec, check, is_word};
use crate::{
    API_VERSION, JoinSecret,
    manifest::{ManifestError, error, is_within, kind_of},
};

const KIND: &str = "EtcdHosts";

/// The fields of an EtcdHosts document that apply to the whole cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostSettings {
    /// The directory with the user's own CAs, in the layout of `spec.bootstrap.join.tls`.
    pub tls: Option<JoinSecret>,
    /// The directory with the admin credentials of a cluster to adopt, as in `spec.bootstrap.join.login`.
    pub login: Option<JoinSecret>,
    /// Whether an adopted cluster that accepts TLS clients without a certificate stops doing so.
    pub require_client_certificates: bool,
    /// The Unix group that can read the credentials of an EtcdUser on the hosts, by user.
    pub credential_groups: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    api_version: Option<String>,
    #[serde(rename = "kind")]
    _kind: Option<String>,
    #[serde(rename = "metadata")]
    _metadata: Option<BTreeMap<String, IgnoredAny>>,
    #[serde(default)]
    hosts: Vec<Host>,
    port: Option<u16>,
    tls: Option<JoinSecret>,
    login: Option<JoinSecret>,
    #[serde(default)]
    require_client_certificates: bool,
    #[serde(default)]
    credential_groups: BTreeMap<String, String>,
    /// The fields are accepted below `spec` too, because Kubernetes users expect them there.
    spec: Option<Box<Document>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Host {
    name: String,
    address: String,
    ssh: Option<String>,
    zone: Option<String>,
    port: Option<u16>,
    #[serde(default)]
    listen: BTreeSet<IpAddr>,
    #[serde(default)]
    listen_peer: BTreeSet<IpAddr>,
}

/// Returns the hosts of a manifest and the fields that apply to the whole cluster, or `None` if it has no EtcdHosts
/// document.
///
/// # Errors
/// Returns an error if an EtcdHosts document is malformed or fails [`check`].
pub fn read(text: &str) -> Result<Option<(Vec<HostSpec>, HostSettings)>, ManifestError> {
    let documents = documents(text)?;
    if documents.is_empty() {
        return Ok(None);
    }

    let default_port = documents.iter().find_map(|document| document.port);
    let mut hosts = Vec::new();
    let mut settings = HostSettings::default();
    for document in documents {
        for Host { name, address, ssh, zone, port, listen, listen_peer } in document.hosts {
            let host = HostSpec::new(&name, &address).map_err(|error| invalid("hosts", error))?;
            let host = HostSpec { ssh: ssh.or(host.ssh), zone, listen, listen_peer, ..host };
            hosts.push(host.with_port(port.or(default_port)));
        }

        settings.tls = settings.tls.or(document.tls);
        settings.login = settings.login.or(document.login);
        settings.require_client_certificates |= document.require_client_certificates;
        settings.credential_groups.extend(document.credential_groups);
    }

    check(&hosts).map_err(|error| invalid("hosts", error))?;
    check_settings(&settings)?;
    Ok(Some((hosts, settings)))
}

fn check_settings(settings: &HostSettings) -> Result<(), ManifestError> {
    for (field, location) in [("tls", &settings.tls), ("login", &settings.login)] {
        if let Some(location) = location
            && (location.folder.is_none() || location.secret_name.is_some())
        {
            return Err(invalid(field, "set only folder, to the directory that holds the files".into()));
        }
    }

    if let Some(group) = settings.credential_groups.values().find(|group| !is_group_name(group)) {
        return Err(invalid("credentialGroups", format!("{group:?} is not a valid name of a Unix group")));
    }

    Ok(())
}

fn is_group_name(name: &str) -> bool {
    is_word(name.trim_start_matches('_'), "-._")
}

/// Returns each EtcdHosts document, followed by its `spec` if it has one.
fn documents(text: &str) -> Result<Vec<Document>, ManifestError> {
    let mut documents = Vec::new();
    for document in yaml::split(text) {
        let kind = kind_of(document);
        if kind != KIND {
            // Ignoring a misspelled kind like any other kind would create the cluster in local mode.
            if kind.trim_end_matches('s').eq_ignore_ascii_case("EtcdHost") {
                return Err(invalid("kind", format!("unknown kind {kind}: use {KIND}")));
            }
            continue;
        }

        // Only the position of an error needs a copy of the whole text.
        let (root, ignored) = parse(document.alone()).or_else(|_| parse(&document.in_place()))?;
        if let Some(field) = ignored.iter().find(|field| !is_within(field, "metadata")) {
            let known = "the fields are hosts, port, tls, login, requireClientCertificates and \
                         credentialGroups, and a host has name, address, ssh, zone, port, listen and listenPeer";
            return Err(invalid(field, format!("unknown field in {KIND}: {known}")));
        }
        if root.api_version.as_ref().is_some_and(|version| version != API_VERSION) {
            return Err(invalid("apiVersion", format!("must be {API_VERSION} for {KIND}")));
        }

        let mut next = Some(root);
        while let Some(mut part) = next {
            next = part.spec.take().map(|spec| *spec);
            documents.push(part);
        }
    }

    Ok(documents)
}

/// Parses one EtcdHosts document. Also returns the paths of its unknown fields.
fn parse(document: &str) -> Result<(Document, Vec<String>), ManifestError> {
    yaml::parse_with_ignored(document).map_err(|error| error::from_yaml(error, document))
}

fn invalid(field: &str, message: String) -> ManifestError {
    ManifestError::Invalid { at: None, field: field.to_owned(), message }
}
