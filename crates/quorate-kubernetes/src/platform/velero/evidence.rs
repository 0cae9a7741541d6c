//! Recognizes an EtcdCluster that Velero restored. Does no I/O.
//!
//! A manifest that was exported and applied again has the same labels and annotations as a restored object.
//! The difference is that Velero labels an object with each new restore. A formed cluster therefore records in
//! [`ORIGIN`] which restore it has already seen, and only a later restore counts.

use kube::ResourceExt;
use quorate_api::EtcdCluster;
use quorate_plan::join::{Join, JoinPhase};

use crate::{
    labels::{self, velero_restore},
    platform::formed::formed,
};

/// Annotation on a formed EtcdCluster: its namespace and, if Velero restored it, the names of the Velero
/// backup and restore, separated by slashes.
pub(crate) const ORIGIN: &str = "quorate.dev/origin";

/// The cluster that a restored EtcdCluster was when Velero backed it up.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FormerCluster<'c> {
    /// The UID that the labels of the restored objects still name.
    pub(crate) uid: &'c str,
    /// Unknown if an earlier release managed the cluster.
    pub(crate) namespace: Option<&'c str>,
}

/// Returns the value of [`ORIGIN`] for a formed cluster.
pub(crate) fn origin(cluster: &EtcdCluster) -> String {
    let parts: Vec<_> = cluster
        .namespace()
        .into_iter()
        .chain(velero_restore(cluster.labels()))
        .collect();
    parts.join("/")
}

/// Returns the former cluster if Velero restored this EtcdCluster and it has not formed since.
pub(crate) fn former_cluster(cluster: &EtcdCluster) -> Option<FormerCluster<'_>> {
    let restore = velero_restore(cluster.labels())?;
    if formed(cluster).is_some() {
        return None;
    }

    let annotations = cluster.annotations();
    let (uid, _) = annotations.get(labels::FORMED)?.split_once('/')?;
    let (namespace, recorded_restore) = annotations
        .get(ORIGIN)
        .map(|origin| origin.split_once('/').unwrap_or((origin, "")))
        .unzip();

    let is_copy = recorded_restore == Some(&restore);
    // During a migration, some of the voters are not among the restored objects.
    if is_copy || was_migrating(cluster) {
        return None;
    }

    Some(FormerCluster { uid, namespace })
}

fn was_migrating(cluster: &EtcdCluster) -> bool {
    cluster
        .annotations()
        .get(labels::JOIN)
        .and_then(|join| serde_json::from_str::<Join>(join.split_once('/')?.1).ok())
        .is_some_and(|join| join.phase != JoinPhase::Finished)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn cluster(restore: Option<&str>, formed: Option<&str>, origin: Option<&str>) -> EtcdCluster {
        let mut cluster: EtcdCluster = serde_json::from_value(json!({
            "metadata": { "name": "demo", "namespace": "prod", "uid": "new" }, "spec": { "size": 3 },
        }))
        .unwrap();
        let entry = |(name, value): (&str, Option<&str>)| Some((name.to_owned(), value?.to_owned()));
        let velero = labels::VELERO.into_iter().zip([restore.and(Some("nightly")), restore]);
        cluster.labels_mut().extend(velero.filter_map(entry));
        cluster
            .annotations_mut()
            .extend([(labels::FORMED, formed), (ORIGIN, origin)].into_iter().filter_map(entry));
        cluster
    }

    #[test]
    fn only_a_new_restore_of_a_formed_cluster_counts() {
        let (restore, old) = (Some("r2"), Some("old/1a"));
        for (case, restore, formed, origin, expected) in [
            ("restored", restore, old, Some("prod"), Some(Some("prod"))),
            ("restored a second time", restore, old, Some("prod/nightly/r1"), Some(Some("prod"))),
            ("restored into another namespace", restore, old, Some("test"), Some(Some("test"))),
            ("backed up under an earlier release", restore, old, None, Some(None)),
            ("exported and applied", None, old, Some("prod"), None),
            ("restored once, then exported and applied", restore, old, Some("prod/nightly/r2"), None),
            ("backed up before it formed", restore, None, None, None),
            ("formed since the restore", restore, Some("new/1a"), Some("prod"), None),
        ] {
            let expected = expected.map(|namespace| FormerCluster { uid: "old", namespace });
            assert_eq!(former_cluster(&cluster(restore, formed, origin)), expected, "{case}");
        }
    }

    #[test]
    fn the_recorded_origin_makes_a_copy_recognizable() {
        assert_eq!(origin(&cluster(None, None, None)), "prod");
        let recorded = origin(&cluster(Some("r1"), None, None));
        assert_eq!(former_cluster(&cluster(Some("r1"), Some("old/1a"), Some(&recorded))), None);
    }
}
