//! Records on an EtcdCluster that the cluster has formed, and with which cluster ID.
//!
//! The annotation includes the UID of the EtcdCluster. Annotations are copied with a manifest, so an object
//! that was restored from a backup carries the annotations of a different cluster.

use kube::ResourceExt;
use quorate_api::{EtcdCluster, EtcdMember};
use quorate_plan::{ClusterId, ConfigurationRecord, Record, join::Join};
use serde::de::DeserializeOwned;

use crate::{cache::cached::ClusterView, labels, render};

/// Returns the cluster ID if the cluster has formed. Falls back to the status, because reapplying a manifest
/// can reset the annotations.
pub(crate) fn formed(cluster: &EtcdCluster) -> Option<ClusterId> {
    let uid = cluster.uid()?;
    cluster
        .annotations()
        .get(labels::FORMED)
        .and_then(|value| parse_id(strip_uid(value, &uid)?))
        .or_else(|| id_in_status(cluster))
}

/// Returns the cluster ID and the migration state.
pub(super) fn record(cluster: &EtcdCluster) -> Record {
    let join = parse_own_annotation(cluster, labels::JOIN).or_else(|| cluster.status.as_ref()?.join.clone());
    Record { cluster_id: formed(cluster), join, ..Record::default() }
}

/// Returns the name of an annotation that this object has recorded, and that cannot be parsed. Without it, a migration or
/// the authentication of restored data would be taken for absent.
pub(super) fn damaged_annotation(cluster: &EtcdCluster) -> Option<&'static str> {
    fn is_damaged<T: DeserializeOwned>(cluster: &EtcdCluster, name: &str) -> bool {
        let own = cluster.annotations().get(name).zip(cluster.uid());
        own.and_then(|(value, uid)| strip_uid(value, &uid))
            .is_some_and(|json| serde_json::from_str::<T>(json).is_err())
    }

    if is_damaged::<ConfigurationRecord>(cluster, labels::CONFIGURATIONS) {
        return Some(labels::CONFIGURATIONS);
    }
    // The status has a copy of a migration.
    (is_damaged::<Option<Join>>(cluster, labels::JOIN) && record(cluster).join.is_none())
        .then_some(labels::JOIN)
}

/// Parses an annotation of the form `<uid>/<json>`. Returns `None` unless the UID is this object's.
pub(super) fn parse_own_annotation<T: DeserializeOwned>(cluster: &EtcdCluster, name: &str) -> Option<T> {
    parse_annotation(cluster, name, &cluster.uid()?)
}

/// Like [`parse_own_annotation`], for the object with `uid`.
pub(super) fn parse_annotation<T: DeserializeOwned>(
    cluster: &EtcdCluster,
    name: &str,
    uid: &str,
) -> Option<T> {
    let value = cluster.annotations().get(name)?;
    serde_json::from_str(strip_uid(value, uid)?).ok()
}

fn strip_uid<'a>(value: &'a str, uid: &str) -> Option<&'a str> {
    value.strip_prefix(uid)?.strip_prefix('/')
}

/// Returns the ID of the cluster that a member belongs to. Returns `None` for a member that was created to
/// replace the cluster's data, because its cluster has not formed yet.
pub(crate) fn formed_with(cluster: &EtcdCluster, member: &EtcdMember) -> Option<ClusterId> {
    let cluster_id = formed(cluster)?;
    if render::succeeds(member, cluster) {
        return None;
    }
    Some(cluster_id)
}

/// Returns whether a member's cluster may have formed, in which case the member may have data. Assumes so if
/// the EtcdCluster cannot be parsed.
pub(crate) fn may_have_formed(cluster: &ClusterView, member: &EtcdMember) -> bool {
    match &cluster.object {
        Ok(cluster) => formed_with(cluster, member).is_some(),
        Err(_) => true,
    }
}

/// Formats the value of the annotation [`labels::FORMED`].
pub(crate) fn annotation(uid: &str, id: ClusterId) -> String {
    format!("{uid}/{id}")
}

fn id_in_status(cluster: &EtcdCluster) -> Option<ClusterId> {
    parse_id(cluster.status.as_ref()?.cluster_id.as_ref()?)
}

fn parse_id(text: &str) -> Option<ClusterId> {
    u64::from_str_radix(text, 16).ok().map(ClusterId)
}

#[cfg(test)]
mod tests {
    use kube::core::{ObjectMeta, error_boundary::InvalidObject};
    use serde_json::{Value, json};

    use super::*;

    fn cluster(annotations: Value, in_status: Option<&str>) -> EtcdCluster {
        let status = in_status.map(|id| json!({ "clusterId": id }));
        let metadata = json!({ "name": "demo", "uid": "new", "annotations": annotations });
        serde_json::from_value(json!({ "metadata": metadata, "spec": { "size": 3 }, "status": status }))
            .unwrap()
    }

    #[test]
    fn an_annotation_copied_from_another_object_is_ignored() {
        let formed = |annotation: &str, in_status| {
            formed(&cluster(json!({ labels::FORMED: annotation }), in_status)).map(|id| id.0)
        };
        for (case, annotation, in_status, expected) in [
            ("its own", "new/1a", None, Some(0x1a)),
            ("the annotation wins over the status", "new/1a", Some("2b"), Some(0x1a)),
            ("copied from an exported object", "old/1a", None, None),
            ("a manifest reapplied to a formed cluster", "old/1a", Some("2b"), Some(0x2b)),
            ("cleared manually", "", Some("2b"), Some(0x2b)),
            ("no number", "new/x", Some("2b"), Some(0x2b)),
            ("no UID", "1a", None, None),
        ] {
            assert_eq!(formed(annotation, in_status), expected, "{case}");
        }
        assert_eq!(formed(&annotation("new", ClusterId(0x1a)), None), Some(0x1a));
    }

    #[test]
    fn an_unreadable_cluster_may_have_formed() {
        let spec = json!({
            "cluster": "demo", "clusterUid": "new", "serial": 1, "version": "3.6.16", "image": "etcd",
        });
        let mut member = EtcdMember::new("demo-a", serde_json::from_value(spec).unwrap());
        let may = |object| may_have_formed(&ClusterView::new(object), &member);
        let invalid = InvalidObject { error: "spec.size: no number".into(), metadata: ObjectMeta::default() };
        assert!(may(Err(invalid)));
        assert!(may(Ok(cluster(json!({}), Some("1a")))));
        assert!(!may(Ok(cluster(json!({}), None))));
        let replaced = || cluster(json!({ labels::REPLACE_DATA: "{}" }), Some("1a"));
        assert!(may(Ok(replaced())));
        member.metadata.annotations = Some([(labels::REPLACE_DATA.to_owned(), "{}".to_owned())].into());
        assert!(
            !may_have_formed(&ClusterView::new(Ok(replaced())), &member),
            "the member belongs to the successor cluster"
        );
    }
}
