//! Tests of how an outdated Pod is detected.

use quorate_api::EtcdMember;
use quorate_kubernetes::{labels, render};

use super::{cluster, member, render_context};

#[test]
fn differences_name_the_fields_that_need_a_new_pod() {
    let existing = member("{size: 3, podTemplate: {spec: {priorityClassName: a, nodeSelector: {b: c}}}}");
    for (spec, expected) in [
        ("{size: 5, paused: true, podTemplate: {spec: {nodeSelector: {b: c}, priorityClassName: a}}}", None),
        (
            "{size: 3, version: 3.7.5, etcd: {snapshotCount: 5}, deletionPolicy: Delete, podTemplate: {spec: {priorityClassName: a, nodeSelector: {b: c}}}}",
            None,
        ),
        (
            "{size: 3, image: e:1, podTemplate: {spec: {priorityClassName: a, nodeSelector: {b: c}}}}",
            Some("image: quay.io/coreos/etcd:v3.6.18 → e:1"),
        ),
        (
            "{size: 3, imagePullPolicy: Never, podTemplate: {spec: {priorityClassName: b, nodeSelector: {b: c}}}}",
            Some("imagePullPolicy: Kubernetes default → Never, podTemplate.spec.priorityClassName: a → b"),
        ),
        ("{size: 3}", Some("podTemplate")),
        (
            "{size: 3, podTemplate: {spec: {tolerations: [], nodeSelector: {b: c}, priorityClassName: a}}}",
            Some("podTemplate.spec.tolerations"),
        ),
    ] {
        assert_eq!(render::difference(&existing, &cluster(spec)).as_deref(), expected, "{spec}");
    }
}

#[test]
fn the_fingerprint_changes_only_with_the_inputs_of_the_pod() {
    let fingerprint = |member: &EtcdMember| render::pod_fingerprint(member);
    let first = member("{size: 3}");
    let mut updated = first.clone();
    updated.spec.draining = Some("2026-11-22T15:00:00Z".into());
    updated.spec.deletion_policy = Some("Delete".into());
    assert_eq!(fingerprint(&first), fingerprint(&updated));
    for other in [
        "{size: 3, image: x}",
        "{size: 3, etcd: {snapshotCount: 5}}",
        "{size: 3, podTemplate: {spec: {nodeName: a}}}",
        "{size: 3, version: 3.7.5}",
    ] {
        assert_ne!(fingerprint(&first), fingerprint(&member(other)), "{other}");
    }
    let pod = render::pod(&first, true, &render_context()).unwrap();
    assert_eq!(pod.metadata.annotations.unwrap()[labels::FINGERPRINT], fingerprint(&first));
}
