//! Compares a manifest with the cluster that it is applied to. Performs no I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use quorate_api::{
    EtcdClusterSpec, Tls, added,
    manifest::{
        Manifest, UserSpecs,
        hosts::{HostSettings, HostSpec},
    },
};
use quorate_plan::{EtcdVersion, Side, quorum};
use serde_json::Value;

use super::stored_state::StoredState;
use crate::process::{logins::Logins, state::RecordFile};

/// The fields whose values are not printed, because they may hold secrets.
const HIDDEN: [&str; 3] = ["spec.etcd.extraEnv", "spec.podTemplate", "spec.backup.podTemplate"];

/// One difference between a manifest and its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// What changes.
    pub text: String,
    /// Why an outdated or wrong manifest would do harm here, as a phrase such as "shrinks the cluster".
    pub risk: Option<&'static str>,
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)?;
        self.risk.map_or(Ok(()), |risk| write!(f, " ({risk})"))
    }
}

/// Returns the changes from the accepted spec and users to `spec` and `users`.
pub fn of_spec(before: &RecordFile, spec: &EtcdClusterSpec, users: &UserSpecs) -> Vec<Change> {
    let [old, new] = [&before.spec, spec].map(|spec| {
        let mut fields = BTreeMap::new();
        flatten("spec", serde_json::to_value(spec).unwrap_or_default(), &mut fields);
        fields
    });
    let mut changes = of_fields(&old, &new);
    changes.extend(differences(&before.users, users).map(|(name, old, new)| {
        let (description, risk) = match (old, new) {
            (None, _) => ("added", None),
            (_, None) => ("removed", Some("deletes a user")),
            _ => ("access changed", None),
        };
        Change { text: format!("user {name}: {description}"), risk }
    }));
    changes
}

/// Returns the changes to the added fields.
pub fn of_added(before: &added::Manifest, added: &added::Manifest) -> Vec<Change> {
    of_fields(&added_fields(before), &added_fields(added))
}

/// Returns the added fields that are set, by dotted path.
pub(super) fn added_fields(added: &added::Manifest) -> BTreeMap<String, String> {
    let mut fields = BTreeMap::new();
    if let Ok(Value::Object(parts)) = serde_json::to_value(added) {
        parts.into_iter().for_each(|(name, part)| flatten(&name, part, &mut fields));
    }
    fields
}

fn of_fields(old: &BTreeMap<String, String>, new: &BTreeMap<String, String>) -> Vec<Change> {
    differences(old, new)
        .map(|(path, old, new)| {
            let text = match HIDDEN.iter().any(|hidden| path.starts_with(hidden)) {
                true => format!("{path}: changed"),
                false => format!("{path}: {} → {}", or_unset(old), or_unset(new)),
            };
            Change { text, risk: risk(path, &or_unset(old), &or_unset(new)) }
        })
        .collect()
}

/// Returns the changes to the users' passwords and file names. No password is shown.
pub fn of_logins(before: &Logins, logins: &Logins) -> Vec<Change> {
    let change = |user| Change { text: format!("user {user}: password or file names changed"), risk: None };
    logins.differences(before).into_iter().map(change).collect()
}

fn risk(path: &str, old: &str, new: &str) -> Option<&'static str> {
    let version = |text: &str| text.parse::<EtcdVersion>().ok();
    match path {
        "spec.size" if new.parse::<i64>().ok() < old.parse().ok() => Some("shrinks the cluster"),
        "spec.version" if version(new) < version(old) => Some("downgrades etcd"),
        "spec.auth.mode" if new == "Disabled" => Some("turns off authentication"),
        "spec.tls.peer.mode" | "spec.tls.client.mode" if new == "Disabled" => Some("turns off TLS"),
        "spec.tls.client.plaintext" if new == "true" => Some("accepts clients without TLS"),
        _ => None,
    }
}

/// Returns the changes to the hosts. `hosts` must be [completed](HostSpec::completed).
pub fn of_hosts(state: &StoredState, hosts: &[HostSpec], settings: &HostSettings) -> Vec<Change> {
    let mut changes = Vec::new();
    for host in hosts {
        let name = &host.name;
        let returns = state.was_removed(name).then_some("brings back a removed host");
        let Ok(known) = state.host(name).map(|known| &known.spec) else {
            changes.push(Change { text: format!("host {name}: added at {}", host.host()), risk: returns });
            continue;
        };
        let opens = |side| !known.listens_on(side).is_empty() && host.listens_on(side).is_empty();
        let opens = Side::ALL.into_iter().any(opens).then_some("listens on all addresses");
        changes.extend(differences(&fields(known), &fields(host)).map(|(field, old, new)| Change {
            text: format!("host {name}: {field} {} → {}", or_unset(old), or_unset(new)),
            risk: returns.or(opens.filter(|_| field.starts_with("listen"))),
        }));
    }
    if settings.require_client_certificates && state.has_optional_client_certificates() {
        let text = "requireClientCertificates: false → true".into();
        changes.push(Change { text, risk: Some("rejects clients without a certificate") });
    }
    let groups = differences(state.credential_groups(), &settings.credential_groups);
    changes.extend(groups.map(|(user, old, new)| Change {
        text: format!("credentialGroups.{user}: {} → {}", or_unset(old), or_unset(new)),
        risk: None,
    }));
    changes
}

/// Checks that the hosts of a cluster can be changed to `hosts`. `serves` tells whether it has a quorum.
///
/// # Errors
/// Returns the reason why a change would take members down.
pub fn check_hosts(state: &StoredState, hosts: &[HostSpec], serves: bool) -> Result<(), String> {
    let mut unreachable = Vec::new();
    for (_, known) in state.placed() {
        let Some(host) = hosts.iter().find(|host| host.name == known.spec.name) else {
            continue;
        };
        let (name, known) = (&host.name, &known.spec);
        if host.client_port() != known.client_port() {
            return Err(format!(
                "host {name} has a member on port {}, which cannot change to {}: keep the port, or move the \
                 member with `quorate host remove {name}` first (a host runs only one cluster)",
                known.client_port(),
                host.client_port()
            ));
        }
        if misses_new_address(known, host) {
            unreachable.push(name.as_str());
        }
    }
    let members = state.members.len();
    if serves && !unreachable.is_empty() && members - unreachable.len() < quorum(members) {
        return Err(format!(
            "the members on {} do not listen on their new addresses, so the cluster would lose quorum: add \
             those addresses to listen first, or change one host at a time",
            unreachable.join(", ")
        ));
    }
    Ok(())
}

/// Returns whether the member of a host gets an address on which it does not listen until it restarts.
pub(super) fn misses_new_address(old: &HostSpec, new: &HostSpec) -> bool {
    let misses = |side| !old.listens_on(side).is_empty() && !old.listens_on(side).contains(&new.address);
    new.dns_name.is_none() && new.host() != old.host() && Side::ALL.into_iter().any(misses)
}

/// Checks the parts of a manifest that hosts cannot apply. `before` is the accepted spec, if there is one.
///
/// # Errors
/// Returns the first problem.
pub fn check_manifest(
    manifest: &Manifest,
    settings: &HostSettings,
    before: Option<&EtcdClusterSpec>,
) -> Result<(), String> {
    let is_given = |spec: &EtcdClusterSpec, side| Tls::external_source(spec.tls.as_ref(), side).is_some();
    // The first release accepted these modes with a warning, and such a cluster must still accept its manifest.
    let is_new =
        |side: &Side| is_given(&manifest.spec, *side) && !before.is_some_and(|old| is_given(old, *side));
    if let Some(side) = Side::ALL.into_iter().find(is_new) {
        return Err(format!(
            "spec.tls.{side}.mode: Secrets and cert-manager exist only on Kubernetes; to use your own CA on \
             hosts, remove the mode and set tls.folder in the EtcdHosts document"
        ));
    }
    if let Some(user) = settings
        .credential_groups
        .keys()
        .find(|user| !manifest.users.contains_key(*user))
    {
        return Err(format!("credentialGroups: the manifest has no EtcdUser {user:?}"));
    }
    let adopts = manifest.spec.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.adopt);
    if before.is_none() && settings.login.is_some() && !adopts {
        return Err("login: only spec.bootstrap.adopt uses this field; remove it".into());
    }
    if settings.tls.is_some() && manifest.spec.join().is_some() {
        return Err("tls: a migration takes its CAs from spec.bootstrap.join.tls; remove this field".into());
    }
    Ok(())
}

/// Checks the users of a manifest for a cluster that accepts TLS clients without a certificate.
///
/// # Errors
/// Returns an error if the members could not identify these users.
pub fn check_users(manifest: &Manifest, settings: &HostSettings) -> Result<(), String> {
    if manifest.users.is_empty()
        || settings.require_client_certificates
        || Tls::server_only(manifest.spec.tls.as_ref())
    {
        return Ok(());
    }
    Err("EtcdUsers authenticate with certificates, but this cluster does not ask clients for one: manage users \
         with etcdctl, or set requireClientCertificates: true in the EtcdHosts document"
        .into())
}

fn fields(host: &HostSpec) -> BTreeMap<String, String> {
    let list = |addresses: &BTreeSet<_>| {
        (!addresses.is_empty()).then(|| Vec::from_iter(addresses.iter().map(ToString::to_string)).join(","))
    };
    let fields = [
        ("address", Some(host.host())),
        ("ssh", host.ssh.clone().filter(|ssh| *ssh != host.host())),
        ("zone", host.zone.clone()),
        ("port", Some(host.client_port().to_string())),
        ("listen", list(&host.listen)),
        ("listenPeer", list(&host.listen_peer)),
    ];
    fields
        .into_iter()
        .filter_map(|(name, value)| Some((name.to_owned(), value?)))
        .collect()
}

/// Adds the values below `path` to `fields`, by dotted path. A list counts as one value.
fn flatten(path: &str, value: Value, fields: &mut BTreeMap<String, String>) {
    match value {
        Value::Object(object) => {
            object
                .into_iter()
                .for_each(|(key, value)| flatten(&format!("{path}.{key}"), value, fields));
        }
        Value::Null => {}
        Value::String(text) => _ = fields.insert(path.to_owned(), text),
        other => _ = fields.insert(path.to_owned(), other.to_string()),
    }
}

/// Returns each key whose value differs, with the old and the new value.
fn differences<'m, V: PartialEq>(
    old: &'m BTreeMap<String, V>,
    new: &'m BTreeMap<String, V>,
) -> impl Iterator<Item = (&'m String, Option<&'m V>, Option<&'m V>)> {
    let keys: BTreeSet<_> = old.keys().chain(new.keys()).collect();
    keys.into_iter()
        .map(|key| (key, old.get(key), new.get(key)))
        .filter(|(_, old, new)| old != new)
}

fn or_unset(value: Option<&String>) -> String {
    value.map_or_else(|| "unset".to_owned(), |value| value.replace(char::is_control, " "))
}
