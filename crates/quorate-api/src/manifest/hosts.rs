//! `kind: EtcdHosts`: the document beside an EtcdCluster that says on which hosts it runs.

use std::{net::IpAddr, str::FromStr};

use quorate_util::yaml;
use serde::{Deserialize, Serialize, de::IgnoredAny};

use super::{API_VERSION, ManifestError, error, kind_of};

const KIND: &str = "EtcdHosts";

/// One host, as a person names it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostSpec {
    /// What commands and the status call it.
    pub name: String,
    /// Where clients and the other hosts reach it.
    pub address: IpAddr,
    /// What `ssh` takes as its destination, such as `admin@10.9.17.201`; the address when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ssh: Option<String>,
    /// What fails together with it, such as a rack.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
}

/// `NAME=ADDRESS`.
impl FromStr for HostSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, address) = text.split_once('=').ok_or("write NAME=ADDRESS, such as host4=10.9.17.204")?;
        let address = address.parse().map_err(|_| format!("{address:?} is no IP address"))?;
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
    /// Where people who know Kubernetes write them.
    spec: Option<Spec>,
}

#[derive(Deserialize)]
struct Spec {
    hosts: Vec<HostSpec>,
}

/// The hosts of a manifest; `None` when it has no such document.
///
/// # Errors
/// When they are not written as they have to be.
pub fn read(text: &str) -> Result<Option<Vec<HostSpec>>, ManifestError> {
    let invalid =
        |field: &str, message| ManifestError::Invalid { at: None, field: field.to_owned(), message };
    let mut all: Option<Vec<_>> = None;
    for document in yaml::split(text) {
        let kind = kind_of(document);
        if kind != KIND {
            // Passed over like other kinds, it would make a cluster on this machine.
            if kind.trim_end_matches('s').eq_ignore_ascii_case("EtcdHost") {
                return Err(invalid("kind", format!("{kind} is written {KIND}")));
            }
            continue;
        }
        let document = document.in_place();
        let (read, ignored) = yaml::from_str_with_ignored::<Document>(&document)
            .map_err(|why| error::of_yaml(why, &document))?;
        if let Some(field) = ignored.iter().find(|field| !field.starts_with("metadata")) {
            return Err(invalid(
                field,
                format!("it is no field of {KIND}, whose hosts have name, address, ssh and zone"),
            ));
        }
        if read.api_version.is_some_and(|version| version != API_VERSION) {
            return Err(invalid("apiVersion", format!("that of {KIND} is {API_VERSION}")));
        }
        all.get_or_insert_default()
            .extend(read.hosts.into_iter().chain(read.spec.into_iter().flat_map(|spec| spec.hosts)));
    }
    check(all.as_deref().unwrap_or_default()).map_err(|why| invalid("hosts", why))?;
    Ok(all)
}

/// Checks hosts that are to be those of one cluster.
///
/// # Errors
/// What is wrong with the first one that can't be used.
pub fn check(hosts: &[HostSpec]) -> Result<(), String> {
    let is_word = |text: &str, signs: &str| {
        text.len() <= 253
            && text.starts_with(|first: char| first.is_ascii_alphanumeric())
            && text.chars().all(|one| one.is_ascii_alphanumeric() || signs.contains(one))
    };
    for (index, HostSpec { name, address, ssh, zone }) in hosts.iter().enumerate() {
        if let Some(word) = [name].into_iter().chain(zone).find(|word| !is_word(word, "-._")) {
            return Err(format!("{word:?} is no name: use letters and digits, and - . _ after the first"));
        }
        if address.is_loopback() || address.is_unspecified() || address.is_multicast() {
            return Err(format!(
                "other hosts can't reach {name} at {address}: name the address of its network"
            ));
        }
        if let Some(ssh) = ssh.as_ref().filter(|ssh| !is_word(ssh, "-._@:/[]")) {
            return Err(format!(
                "{ssh:?} is no destination of ssh: write USER@HOST or ssh://USER@HOST:PORT, and options into ~/.ssh/config"
            ));
        }
        if let Some(twin) = hosts.iter().take(index).find(|one| one.name == *name || one.address == *address)
        {
            return Err(format!(
                "{}={} and {name}={address}: no two hosts have one name or address",
                twin.name, twin.address
            ));
        }
    }
    Ok(())
}

/// Checks that so many hosts are enough for a size.
///
/// # Errors
/// When they are not.
pub fn check_size(size: i64, hosts: usize) -> Result<(), String> {
    match usize::try_from(size).is_ok_and(|size| size <= hosts) {
        true => Ok(()),
        false => {
            Err(format!("{size} members need {size} hosts, and there would be {hosts}: add a host first"))
        }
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
        assert!(read("kind: etcdHost").unwrap_err().to_string().contains("is written EtcdHosts"));
        for (host, cause) in [
            ("name: b, address: 10.0.0.1", "no two hosts"),
            ("name: a, address: 10.0.0.2", "no two hosts"),
            ("name: b, address: b.example", "IP address"),
            ("name: b, address: 127.0.0.1", "can't reach b"),
            ("name: b", "missing"),
            ("name: 'b c', address: 10.0.0.2", "is no name"),
            ("name: b, address: 10.0.0.2, zon: x", "no field"),
            ("name: b, address: 10.0.0.2, ssh: -v", "no destination"),
        ] {
            let said = read(&format!("kind: EtcdHosts\nhosts: [{one}, {{{host}}}]")).unwrap_err().to_string();
            assert!(said.contains(cause), "{host}: {said}");
        }
    }
}
