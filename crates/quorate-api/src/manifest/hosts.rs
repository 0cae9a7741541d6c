//! `kind: EtcdHosts`: the document next to an EtcdCluster that lists the hosts to run the cluster on.

use std::{net::IpAddr, str::FromStr};

use quorate_util::yaml;
use serde::{Deserialize, Serialize, de::IgnoredAny};

use super::{API_VERSION, ManifestError, error, kind_of};

const KIND: &str = "EtcdHosts";

/// One host in an EtcdHosts document.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostSpec {
    /// The name that commands and the status use for the host.
    pub name: String,
    /// The IP address at which clients and the other hosts reach the host.
    pub address: IpAddr,
    /// The `ssh` destination, such as `admin@10.9.17.201`. Defaults to the address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ssh: Option<String>,
    /// The failure domain of the host, such as a rack.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
}

/// Parses `NAME=ADDRESS`.
impl FromStr for HostSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, address) =
            text.split_once('=').ok_or("expected NAME=ADDRESS, such as host4=10.9.17.204")?;
        let address = address.parse().map_err(|_| format!("{address:?} is not an IP address"))?;
        Ok(Self { name: name.to_owned(), address, ssh: None, zone: None })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    api_version: Option<String>,
    #[serde(rename = "kind")]
    _kind: String,
    #[serde(rename = "metadata")]
    _metadata: Option<std::collections::BTreeMap<String, IgnoredAny>>,
    #[serde(default)]
    hosts: Vec<HostSpec>,
    /// `spec.hosts` is accepted too, because Kubernetes users expect the list there.
    spec: Option<Spec>,
}

#[derive(Deserialize)]
struct Spec {
    hosts: Vec<HostSpec>,
}

/// Returns the hosts of a manifest, or `None` if it has no EtcdHosts document.
///
/// # Errors
/// Returns an error if an EtcdHosts document is malformed or fails [`check`].
pub fn read(text: &str) -> Result<Option<Vec<HostSpec>>, ManifestError> {
    let invalid =
        |field: &str, message| ManifestError::Invalid { at: None, field: field.to_owned(), message };
    let mut all: Option<Vec<_>> = None;
    for document in yaml::split(text) {
        let kind = kind_of(document);
        if kind != KIND {
            // Ignoring a misspelled kind like any other kind would create the cluster in local mode.
            if kind.trim_end_matches('s').eq_ignore_ascii_case("EtcdHost") {
                return Err(invalid("kind", format!("unknown kind {kind}: use {KIND}")));
            }
            continue;
        }
        let document = document.in_place();
        let (read, ignored) = yaml::from_str_with_ignored::<Document>(&document)
            .map_err(|why| error::from_yaml(why, &document))?;
        if let Some(field) = ignored.iter().find(|field| !field.starts_with("metadata")) {
            return Err(invalid(
                field,
                format!("unknown field in {KIND}: a host has the fields name, address, ssh and zone"),
            ));
        }
        if read.api_version.is_some_and(|version| version != API_VERSION) {
            return Err(invalid("apiVersion", format!("must be {API_VERSION} for {KIND}")));
        }
        all.get_or_insert_default()
            .extend(read.hosts.into_iter().chain(read.spec.into_iter().flat_map(|spec| spec.hosts)));
    }
    check(all.as_deref().unwrap_or_default()).map_err(|why| invalid("hosts", why))?;
    Ok(all)
}

/// Validates the hosts of one cluster.
///
/// # Errors
/// Returns the problem with the first invalid host.
pub fn check(hosts: &[HostSpec]) -> Result<(), String> {
    let is_word = |text: &str, punctuation: &str| {
        text.len() <= 253
            && text.starts_with(|first: char| first.is_ascii_alphanumeric())
            && text.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
    };
    for (index, HostSpec { name, address, ssh, zone }) in hosts.iter().enumerate() {
        if let Some(word) = [name].into_iter().chain(zone).find(|word| !is_word(word, "-._")) {
            return Err(format!(
                "{word:?} is not a valid host or zone name: use letters, digits, dashes, dots and \
                 underscores, and begin with a letter or digit"
            ));
        }
        if address.is_loopback() || address.is_unspecified() || address.is_multicast() {
            return Err(format!(
                "other hosts cannot reach {name} at {address}: use the host's address on the shared network"
            ));
        }
        if let Some(ssh) = ssh.as_ref().filter(|ssh| !is_word(ssh, "-._@:/[]")) {
            return Err(format!(
                "{ssh:?} is not a valid SSH destination: use USER@HOST or ssh://USER@HOST:PORT, and put \
                 options in ~/.ssh/config"
            ));
        }
        if let Some(duplicate) =
            hosts.iter().take(index).find(|other| other.name == *name || other.address == *address)
        {
            return Err(format!(
                "{}={} conflicts with {name}={address}: each host needs a unique name and address",
                duplicate.name, duplicate.address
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
    match usize::try_from(size).is_ok_and(|size| size <= hosts) {
        true => Ok(()),
        false => Err(format!(
            "{size} members need {size} hosts, but the cluster would have {hosts}: add a host first"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_read_or_refused_with_the_cause() {
        let one = "{name: a, address: 10.0.0.1}";
        for body in [format!("hosts: [{one}]"), format!("metadata: {{name: x}}\nspec: {{hosts: [{one}]}}")] {
            let hosts = read(&format!("kind: Other\n---\nkind: EtcdHosts\n{body}")).unwrap();
            assert_eq!(hosts, Some(vec!["a=10.0.0.1".parse().unwrap()]));
        }
        assert_eq!(read("kind: EtcdCluster"), Ok(None));
        assert!(read("kind: etcdHost").unwrap_err().to_string().contains("etcdHost: use EtcdHosts"));
        for (host, cause) in [
            ("name: b, address: 10.0.0.1", "unique name and address"),
            ("name: a, address: 10.0.0.2", "unique name and address"),
            ("name: b, address: b.example", "IP address"),
            ("name: b, address: 127.0.0.1", "cannot reach b"),
            ("name: b", "missing"),
            ("name: 'b c', address: 10.0.0.2", "is not a valid host or zone name"),
            ("name: b, address: 10.0.0.2, zon: x", "unknown field"),
            ("name: b, address: 10.0.0.2, ssh: -v", "not a valid SSH destination"),
        ] {
            let message =
                read(&format!("kind: EtcdHosts\nhosts: [{one}, {{{host}}}]")).unwrap_err().to_string();
            assert!(message.contains(cause), "{host}: {message}");
        }
    }
}
