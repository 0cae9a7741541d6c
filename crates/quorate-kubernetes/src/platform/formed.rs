//! That a cluster formed, and under which ID: written on its EtcdCluster, with the UID of the object that it is true of.
//! Annotations go wherever a manifest goes, so an object that is made from a backup bears those of another cluster.

use kube::ResourceExt;
use quorate_api::{EtcdCluster, EtcdMember};
use quorate_plan::{ClusterId, Record};
use serde::de::DeserializeOwned;

use crate::{cache::cached::ClusterView, labels, render};

/// The ID under which the cluster is recorded to have formed. What its status shows counts as well: people and programs that
/// apply a manifest again put the annotations back to what that says.
pub(crate) fn formed(cluster: &EtcdCluster) -> Option<ClusterId> {
    let uid = cluster.uid()?;
    let own = |written: &String| id(written.strip_prefix(&uid)?.strip_prefix('/')?);
    cluster.annotations().get(labels::FORMED).and_then(own).or_else(|| shown(cluster))
}

/// The same, with how it was joined.
pub(super) fn record(cluster: &EtcdCluster) -> Record {
    let join = own_json(cluster, labels::JOIN).or_else(|| cluster.status.as_ref()?.join.clone());
    Record { cluster_id: formed(cluster), join, ..Record::default() }
}

/// What an annotation says after the UID of this very object.
pub(super) fn own_json<T: DeserializeOwned>(cluster: &EtcdCluster, name: &str) -> Option<T> {
    serde_json::from_str(cluster.annotations().get(name)?.strip_prefix(&cluster.uid()?)?.strip_prefix('/')?)
        .ok()
}

/// The same of the cluster that a member is of: the one that is to take the place of another has not formed yet.
pub(crate) fn formed_with(cluster: &EtcdCluster, member: &EtcdMember) -> Option<ClusterId> {
    formed(cluster).filter(|_| !render::succeeds(member, cluster))
}

/// Whether a member may have data. Of a cluster that can't be read nobody can say that it has none.
pub(crate) fn may_have_formed(cluster: &ClusterView, member: &EtcdMember) -> bool {
    cluster.object.as_ref().ok().is_none_or(|cluster| formed_with(cluster, member).is_some())
}

/// What the annotation [`labels::FORMED`] says then.
pub(crate) fn annotation(uid: &str, id: ClusterId) -> String {
    format!("{uid}/{id}")
}

fn shown(cluster: &EtcdCluster) -> Option<ClusterId> {
    id(cluster.status.as_ref()?.cluster_id.as_ref()?)
}

fn id(text: &str) -> Option<ClusterId> {
    u64::from_str_radix(text, 16).ok().map(ClusterId)
}

#[cfg(test)]
mod tests {
    use kube::core::{ObjectMeta, error_boundary::InvalidObject};
    use serde_json::{Value, json};

    use super::*;

    fn cluster(annotations: Value, shown: Option<&str>) -> EtcdCluster {
        let status = shown.map(|id| json!({ "clusterId": id }));
        let metadata = json!({ "name": "demo", "uid": "new", "annotations": annotations });
        serde_json::from_value(json!({ "metadata": metadata, "spec": { "size": 3 }, "status": status }))
            .unwrap()
    }

    #[test]
    fn what_is_recorded_of_another_object_is_not_true_of_this_one() {
        let formed = |annotation: &str, shown| {
            formed(&cluster(json!({ labels::FORMED: annotation }), shown)).map(|id| id.0)
        };
        for (case, annotation, shown, expected) in [
            ("its own", "new/1a", None, Some(0x1a)),
            ("its own before what is shown", "new/1a", Some("2b"), Some(0x1a)),
            ("that of the object it was exported from", "old/1a", None, None),
            ("a manifest that is applied again to a cluster that formed", "old/1a", Some("2b"), Some(0x2b)),
            ("emptied by hand", "", Some("2b"), Some(0x2b)),
            ("no number", "new/x", Some("2b"), Some(0x2b)),
            ("no UID", "1a", None, None),
        ] {
            assert_eq!(formed(annotation, shown), expected, "{case}");
        }
        assert_eq!(formed(&annotation("new", ClusterId(0x1a)), None), Some(0x1a));
    }

    #[test]
    fn a_cluster_that_can_not_be_read_may_have_formed() {
        let spec = json!({
            "cluster": "demo", "clusterUid": "new", "serial": 1, "version": "3.6.16", "image": "etcd",
        });
        let mut member = EtcdMember::new("demo-a", serde_json::from_value(spec).unwrap());
        let may = |object| may_have_formed(&ClusterView::of(object), &member);
        let invalid = InvalidObject { error: "spec.size: no number".into(), metadata: ObjectMeta::default() };
        assert!(may(Err(invalid)));
        assert!(may(Ok(cluster(json!({}), Some("1a")))));
        assert!(!may(Ok(cluster(json!({}), None))));
        let replaced = || cluster(json!({ labels::REPLACE_DATA: "{}" }), Some("1a"));
        assert!(may(Ok(replaced())));
        member.metadata.annotations = Some([(labels::REPLACE_DATA.to_owned(), "{}".to_owned())].into());
        assert!(
            !may_have_formed(&ClusterView::of(Ok(replaced())), &member),
            "it is of the cluster that comes"
        );
    }
}
