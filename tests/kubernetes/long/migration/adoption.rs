//! Further cases of [`crate::adoption`].

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::{ResourceExt, api::ListParams};
use quorate_test::{kubernetes::namespace::TestNamespace, tag};

use crate::adoption::{delete, etcdctl, has_key, until};

const ADOPT: &str = "size: 3\nbootstrap: {adopt: true}";

#[tag(gate)]
#[test]
fn one_volume_is_enough_to_adopt_the_data() {
    let namespace = TestNamespace::with_cluster("quorate-one", 3);
    assert_eq!(etcdctl(&namespace, &["put", "before", "kept"]), "OK");
    let names = namespace.names();
    delete(&namespace);
    namespace.kubectl.must(&["delete", "pvc", &names[0], &names[1]], "");
    namespace.apply("demo", ADOPT);
    let elapsed = namespace.wait_ready("demo", 3);
    println!("three members from one volume after {:.1} s", elapsed.as_secs_f64());
    assert!(has_key(&namespace, "before"));
    let status = namespace.status("demo");
    assert!(status.members.iter().any(|member| member.name == names[2]), "{status:?}");
}

#[tag(gate)]
#[test]
fn volumes_are_deleted_or_retained_according_to_the_last_deletion_policy() {
    let namespace = TestNamespace::with_cluster("quorate-policy", 3);
    let owned = || {
        let list = namespace.wait_for(namespace.api::<PersistentVolumeClaim>().list(&ListParams::default()));
        list.expect("the request succeeds")
            .items
            .iter()
            .filter(|object| !object.owner_references().is_empty())
            .count()
    };
    assert_eq!(owned(), 0, "PVCs must be retained by default");
    for (policy, expected) in [("Delete", 3), ("Retain", 0), ("Delete", 3)] {
        namespace.apply("demo", &format!("size: 3\ndeletionPolicy: {policy}"));
        namespace.wait("demo", policy, |status| owned() == expected && status.is("SpecApplied"));
    }
    delete(&namespace);
    until("the PVCs were deleted", || namespace.pvcs(), Vec::is_empty);
}

#[tag(gate)]
#[test]
fn a_service_of_another_owner_is_not_modified() {
    let namespace = TestNamespace::new("quorate-foreign");
    namespace
        .kubectl
        .must(&["create", "service", "clusterip", "demo", "--tcp=80:80"], "");
    namespace.apply("demo", "size: 3");
    namespace.wait("demo", "a condition names the Service", |status| {
        status.conditions.iter().any(|condition| {
            condition
                .message
                .contains("Service demo already exists and is not managed by the operator")
        })
    });
    let ports = namespace
        .kubectl
        .must(&["get", "service", "demo", "--output=jsonpath={.spec.ports[*].port}"], "");
    assert_eq!(ports, "80");
    namespace.wait("demo", "the members serve, but not through the Service", |status| {
        status.ready_members == 3 && !status.is("Available")
    });
    namespace.kubectl.must(&["delete", "service", "demo"], "");
    namespace.wait_ready("demo", 3);
}

#[tag(gate)]
#[test]
fn a_namespace_is_deleted_without_hanging_even_when_etcd_is_down() {
    let namespace = TestNamespace::with_cluster("quorate-namespace", 3);
    namespace.delete_all_with_data(&namespace.names()[..2]);
    namespace.wait("demo", "QuorumLost", |status| status.is("QuorumLost"));
    // The namespace controller needs several rate-limited passes, and also deletes the namespaces of other tests.
    namespace
        .kubectl
        .must(&["delete", "namespace", namespace.kubectl.name(), "--timeout=300s"], "");
}

#[tag(gate)]
#[test]
fn a_member_object_that_is_deleted_is_recreated_from_its_volume() {
    let namespace = TestNamespace::with_cluster("quorate-object", 3);
    let name = namespace.follower();
    namespace.kubectl.must(&["delete", "etcdmember", &name], "");
    namespace.wait("demo", "the same three members are ready", |status| {
        status.is("Ready")
            && status.members.iter().any(|member| member.name == name)
            && namespace.members().len() == 3
    });
}
