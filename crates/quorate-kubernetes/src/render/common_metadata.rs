//! Adds the labels and annotations of `spec.commonMetadata` to objects, and computes the patch after a change.
//!
//! Each object has a *record* of the keys that it was given, so an entry that is removed from the spec can be told from
//! one that somebody else has set.

use std::collections::{BTreeMap, BTreeSet};

use kube::core::ObjectMeta;
use quorate_api::{CommonMetadata, EtcdCluster};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::hash;
use crate::labels::COMMON_METADATA;

type Entries = BTreeMap<String, String>;

/// The value of [`COMMON_METADATA`].
#[derive(Default, Serialize, Deserialize)]
struct Record {
    labels: BTreeSet<String>,
    annotations: BTreeSet<String>,
    /// Changes with the values.
    fingerprint: String,
}

impl Record {
    fn parse(text: Option<&str>) -> Self {
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }
}

/// Returns what a cluster's spec asks for.
pub(crate) fn desired(cluster: &EtcdCluster) -> CommonMetadata {
    cluster.spec.common_metadata.clone().unwrap_or_default()
}

/// Returns what an object has been given. An EtcdMember passes this on to the objects of its member.
pub(crate) fn applied(object: &ObjectMeta) -> CommonMetadata {
    let record = Record::parse(stored_record(object));
    let select = |entries: &Option<Entries>, keys: &BTreeSet<String>| {
        let mut selected = entries.clone().unwrap_or_default();
        selected.retain(|key, _| keys.contains(key));
        selected
    };

    CommonMetadata {
        labels: select(&object.labels, &record.labels),
        annotations: select(&object.annotations, &record.annotations),
    }
}

/// Returns the record of an object.
pub(crate) fn stored_record(object: &ObjectMeta) -> Option<&str> {
    Some(object.annotations.as_ref()?.get(COMMON_METADATA)?)
}

/// Returns the record of an object that has been given `common`.
pub(crate) fn record(common: &CommonMetadata) -> Option<String> {
    if common.is_empty() {
        return None;
    }

    let record = Record {
        labels: common.labels.keys().cloned().collect(),
        annotations: common.annotations.keys().cloned().collect(),
        fingerprint: hash::fingerprint(common),
    };
    Some(json!(record).to_string())
}

/// Adds `common` to a new object. The entries that the object already has take precedence.
pub(crate) fn add(object: &mut ObjectMeta, common: &CommonMetadata) {
    let Some(record) = record(common) else {
        return;
    };

    for (entries, added) in
        [(&mut object.labels, &common.labels), (&mut object.annotations, &common.annotations)]
    {
        for (key, value) in added {
            entries
                .get_or_insert_default()
                .entry(key.clone())
                .or_insert_with(|| value.clone());
        }
    }
    object
        .annotations
        .get_or_insert_default()
        .insert(COMMON_METADATA.to_owned(), record);
}

/// Returns the merge patch for the metadata of an object with the record `stored`, or `None` if it is up to date. The
/// patch leaves the keys of `own` alone, which a template or the operator sets.
pub(crate) fn patch(stored: Option<&str>, common: &CommonMetadata, own: &ObjectMeta) -> Option<Value> {
    let record = record(common);
    if stored == record.as_deref() {
        return None;
    }

    let before = Record::parse(stored);
    let labels = entries_patch(before.labels, &common.labels, own.labels.as_ref());
    let mut annotations = entries_patch(before.annotations, &common.annotations, own.annotations.as_ref());
    annotations.insert(COMMON_METADATA.to_owned(), json!(record));
    Some(json!({ "labels": labels, "annotations": annotations }))
}

fn entries_patch(before: BTreeSet<String>, after: &Entries, own: Option<&Entries>) -> Map<String, Value> {
    let mut patch: Map<_, _> = before.into_iter().map(|key| (key, Value::Null)).collect();
    patch.extend(after.iter().map(|(key, value)| (key.clone(), json!(value))));
    patch.retain(|key, _| own.is_none_or(|own| !own.contains_key(key)));
    patch
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_labels<T: serde::de::DeserializeOwned>(labels: &Value) -> T {
        serde_json::from_value(json!({ "labels": labels })).unwrap()
    }

    #[test]
    fn a_change_sets_and_removes_only_the_entries_that_are_not_the_objects_own() {
        let own: ObjectMeta = with_labels(&json!({ "tier": "template" }));
        let first = with_labels(&json!({ "team": "a", "cost": "1", "tier": "common" }));
        let mut object = own.clone();
        add(&mut object, &first);
        assert_eq!(json!(object.labels), json!({ "team": "a", "cost": "1", "tier": "template" }));

        let stored = stored_record(&object);
        assert_eq!(patch(stored, &first, &own), None);

        let second = patch(stored, &with_labels(&json!({ "team": "b" })), &own).unwrap();
        assert_eq!(second["labels"], json!({ "team": "b", "cost": null }));

        let removal = patch(stored, &CommonMetadata::default(), &own).unwrap();
        assert_eq!(removal["annotations"], json!({ COMMON_METADATA: null }));
    }

    #[test]
    fn without_the_field_an_object_is_unchanged() {
        let mut object = ObjectMeta::default();
        add(&mut object, &CommonMetadata::default());

        assert_eq!(object, ObjectMeta::default());
        assert_eq!(patch(None, &CommonMetadata::default(), &object), None);
    }
}
