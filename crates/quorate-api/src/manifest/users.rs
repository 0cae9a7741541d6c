//! `kind: EtcdUser` beside an EtcdCluster, where there is no API server to check it.

use std::collections::BTreeMap;

use quorate_plan::MemberName;
use quorate_util::yaml;
use serde::{Deserialize, de::IgnoredAny};

use super::{API_VERSION, ManifestError, Metadata, error, kind_of};
use crate::{Access, EtcdUserSpec, user_rules as rules};

const KIND: &str = "EtcdUser";

/// The users of a manifest, by name.
pub type UserSpecs = BTreeMap<String, Vec<Access>>;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    api_version: Option<String>,
    #[serde(rename = "kind")]
    _kind: String,
    metadata: Metadata,
    spec: EtcdUserSpec,
    #[serde(rename = "status")]
    _status: Option<IgnoredAny>,
}

pub(super) fn read(text: &str, cluster: &str) -> Result<UserSpecs, ManifestError> {
    let mut users = UserSpecs::new();
    for document in yaml::split(text) {
        let kind = kind_of(document);
        if !kind.trim_end_matches('s').eq_ignore_ascii_case(KIND) {
            continue;
        }
        let (read, ignored) = yaml::from_str_with_ignored::<Document>(document.alone())
            .or_else(|_| yaml::from_str_with_ignored(&document.in_place()))
            .map_err(|why| error::of_yaml(why, &document.in_place()))?;
        let name = read.metadata.name.unwrap_or_default();
        let unknown =
            ignored.iter().find(|field| !field.starts_with("metadata") && !field.starts_with("status"));
        let problem = match unknown {
            Some(field) => Some(format!("there is no field {field}")),
            // Passed over like other kinds, it would be deleted.
            None if kind != KIND || read.api_version.is_some_and(|version| version != API_VERSION) => {
                Some(format!("write apiVersion: {API_VERSION} and kind: {KIND}"))
            }
            None if read.spec.cluster != cluster => {
                Some(format!("there is no cluster {:?} here, only {cluster}", read.spec.cluster))
            }
            None if users.contains_key(&name) => Some("it is there twice".into()),
            None => problem(&name, &read.spec),
        };
        if let Some(message) = problem {
            return Err(ManifestError::Invalid { at: None, field: format!("{KIND} {name:?}"), message });
        }
        users.insert(name, read.spec.access);
    }
    Ok(users)
}

/// The first rule of the definition that a user breaks.
fn problem(name: &str, EtcdUserSpec { cluster, access, .. }: &EtcdUserSpec) -> Option<String> {
    let letter = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let shaped =
        name.len() <= 63 && name.starts_with(letter) && name.chars().all(|c| letter(c) || ".-".contains(c));
    let mut keys = access.iter().flat_map(|one| [&one.prefix, &one.from, &one.to]).flatten();
    let bounded = (1..=rules::ENTRIES).contains(&access.len())
        && keys.all(|key| key.chars().count() <= rules::KEY_LENGTH);
    let bounds = format!(
        "access has 1 to {} entries, with keys of at most {} characters",
        rules::ENTRIES,
        rules::KEY_LENGTH
    );
    let either =
        |one: &Access| one.from.is_some() == one.to.is_some() && one.prefix.is_some() != one.from.is_some();
    let prefixes = || access.iter().filter_map(|one| one.prefix.as_deref());
    let checks = [
        (shaped, rules::NAME_SHAPE),
        (!rules::RESERVED.contains(&name) && !MemberName::is_of(cluster, name), rules::NAME_RESERVED),
        (bounded, &bounds),
        (access.iter().all(either), rules::PREFIX_OR_RANGE),
        (access.iter().all(|one| one.from.is_none() || one.from < one.to), rules::DESCENDS),
        (
            prefixes().all(|one| prefixes().filter(|other| one.starts_with(other)).count() == 1),
            rules::OVERLAP,
        ),
    ];
    checks.into_iter().find(|(holds, _)| !holds).map(|(_, message)| message.to_owned())
}
