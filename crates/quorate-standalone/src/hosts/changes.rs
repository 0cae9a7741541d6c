//! Compares a manifest with the cluster that it is applied to. Performs no I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use jiff::Timestamp;
use quorate_api::{
    EtcdClusterSpec, Tls,
    manifest::{
        Manifest, UserSpecs,
        hosts::{HostSettings, HostSpec},
    },
};
use quorate_backup::schedule;
use quorate_plan::{EtcdVersion, Side, quorum};
use serde_json::Value;

use super::stored_state::StoredState;
use crate::supervisor::{logins::Logins, state::RecordFile};

/// The most that a manifest may add to the cluster state, which must fit into one request to etcd or to an agent.
const MAX_STORED_BYTES: usize = 1 << 20;

/// The fields whose values are not printed, because they may hold secrets.
const HIDDEN: [&str; 3] = ["spec.etcd.extraEnv", "spec.podTemplate", "spec.backup.podTemplate"];

/// How a change shows a field without a value.
const UNSET: &str = "unset";

/// One difference between a manifest and its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// What changes.
    pub text: String,
    /// Why an outdated or wrong manifest would do harm here, as a phrase such as "shrinks the cluster".
    pub risk: Option<&'static str>,
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)?;
        if let Some(risk) = self.risk {
            write!(f, " ({risk})")?;
        }
        Ok(())
    }
}

/// Returns the changes from the accepted spec and users to `spec` and `users`.
pub fn to_spec(before: &RecordFile, spec: &EtcdClusterSpec, users: &UserSpecs) -> Vec<Change> {
    let mut changes = field_changes(&spec_fields(&before.spec), &spec_fields(spec));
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

fn spec_fields(spec: &EtcdClusterSpec) -> BTreeMap<String, String> {
    let mut fields = BTreeMap::new();
    flatten("spec", serde_json::to_value(spec).unwrap_or_default(), &mut fields);
    fields
}

fn field_changes(old: &BTreeMap<String, String>, new: &BTreeMap<String, String>) -> Vec<Change> {
    differences(old, new)
        .map(|(path, old, new)| field_change(path, &or_unset(old), &or_unset(new)))
        .collect()
}

fn field_change(path: &str, old: &str, new: &str) -> Change {
    let is_hidden = HIDDEN.iter().any(|hidden| path.starts_with(hidden));
    let text = if is_hidden {
        format!("{path}: changed")
    } else {
        format!("{path}: {old} → {new}")
    };
    Change { text, risk: risk(path, old, new) }
}

/// Returns the changes to the users' passwords and file names. No password is shown.
pub fn to_logins(before: &Logins, logins: &Logins) -> Vec<Change> {
    logins
        .differences(before)
        .into_iter()
        .map(|user| Change { text: format!("user {user}: password or file names changed"), risk: None })
        .collect()
}

fn risk(path: &str, old: &str, new: &str) -> Option<&'static str> {
    let version = |text: &str| text.parse::<EtcdVersion>().ok();
    match path {
        "spec.size" if new.parse::<i64>().ok() < old.parse().ok() => Some("shrinks the cluster"),
        "spec.version" if version(new) < version(old) => Some("downgrades etcd"),
        "spec.backup.schedule" if new == UNSET => Some("turns off backups"),
        "spec.backup.continuous" if old == "true" => Some("turns off the change log"),
        "spec.backup.keep" if is_shorter_retention(old, new) => Some("shortens the retention of backups"),
        "spec.auth.mode" if new == "Disabled" => Some("turns off authentication"),
        "spec.tls.peer.mode" | "spec.tls.client.mode" if new == "Disabled" => Some("turns off TLS"),
        "spec.tls.client.plaintext" if new == "true" => Some("accepts clients without TLS"),
        _ => None,
    }
}

/// Without a period, backups are kept forever.
fn is_shorter_retention(old: &str, new: &str) -> bool {
    let oldest = |keep| schedule::oldest(keep, Timestamp::UNIX_EPOCH);
    oldest(new) > oldest(old)
}

/// Returns the changes to the hosts. `hosts` must be [completed](HostSpec::completed).
pub fn to_hosts(state: &StoredState, hosts: &[HostSpec], settings: &HostSettings) -> Vec<Change> {
    let mut changes: Vec<_> = hosts.iter().flat_map(|host| host_changes(state, host)).collect();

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

fn host_changes(state: &StoredState, host: &HostSpec) -> Vec<Change> {
    let name = &host.name;
    let host_risk = state.was_removed(name).then_some("brings back a removed host");
    let Ok(known) = state.host(name).map(|known| &known.spec) else {
        return vec![Change { text: format!("host {name}: added at {}", host.host()), risk: host_risk }];
    };

    let lifts_restriction = Side::ALL
        .into_iter()
        .any(|side| !known.listens_on(side).is_empty() && host.listens_on(side).is_empty());

    let mut changes = Vec::new();
    for (field, old, new) in differences(&host_fields(known), &host_fields(host)) {
        let text = format!("host {name}: {field} {} → {}", or_unset(old), or_unset(new));
        let field_risk =
            (lifts_restriction && field.starts_with("listen")).then_some("listens on all addresses");
        changes.push(Change { text, risk: host_risk.or(field_risk) });
    }
    changes
}

/// Checks that the hosts of a cluster can be changed to `hosts`.
///
/// # Errors
/// Returns the reason why a change would take members down.
pub fn check_hosts(state: &StoredState, hosts: &[HostSpec], has_quorum: bool) -> Result<(), String> {
    let mut unreachable = Vec::new();
    for (_, known) in state.placed() {
        let Some(host) = hosts.iter().find(|host| host.name == known.spec.name) else {
            continue;
        };

        let name = &host.name;
        let known = &known.spec;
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
    if has_quorum && !unreachable.is_empty() && members - unreachable.len() < quorum(members) {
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
    let has_new_ip_address = new.dns_name.is_none() && new.host() != old.host();
    if !has_new_ip_address {
        return false;
    }

    Side::ALL.into_iter().any(|side| {
        let addresses = old.listens_on(side);
        !addresses.is_empty() && !addresses.contains(&new.address)
    })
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
    let size = serde_json::to_vec(&(&manifest.spec, &manifest.users)).map_or(0, |json| json.len());
    if size > MAX_STORED_BYTES {
        return Err(format!(
            "the spec and the users take {} KiB, but a cluster on hosts stores at most {} KiB",
            size.div_ceil(1024),
            MAX_STORED_BYTES / 1024
        ));
    }

    // A cluster whose stored spec has such a mode must still accept its manifest.
    let newly_external = Side::ALL.into_iter().find(|side| {
        has_external_ca(&manifest.spec, *side) && !before.is_some_and(|old| has_external_ca(old, *side))
    });
    if let Some(side) = newly_external {
        return Err(format!(
            "spec.tls.{side}.mode: Secrets and cert-manager exist only on Kubernetes; to use your own CA on \
             hosts, remove the mode and set tls.folder in the EtcdHosts document"
        ));
    }

    let unknown_user = settings
        .credential_groups
        .keys()
        .find(|user| !manifest.users.contains_key(*user));
    if let Some(user) = unknown_user {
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

fn has_external_ca(spec: &EtcdClusterSpec, side: Side) -> bool {
    Tls::external_source(spec.tls.as_ref(), side).is_some()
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

fn host_fields(host: &HostSpec) -> BTreeMap<String, String> {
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
            for (key, value) in object {
                flatten(&format!("{path}.{key}"), value, fields);
            }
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
    value.map_or_else(|| UNSET.to_owned(), |value| value.replace(char::is_control, " "))
}

#[test]
fn only_a_shorter_retention_is_a_risk() {
    for (old, new, is_risky) in
        [("2w", "13d", true), (UNSET, "1h", true), ("1h", "2w", false), ("1h", UNSET, false)]
    {
        assert_eq!(risk("spec.backup.keep", old, new).is_some(), is_risky, "{old} to {new}");
    }
}
