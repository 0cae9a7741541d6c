//! Sends the added field `testOnly` through the caches and the writes.
#![cfg(debug_assertions)]

use quorate_api::{
    EtcdBackup, EtcdCluster, EtcdMember,
    added::{self, Extended},
};
use quorate_plan::{Admission, ClusterState, MemberName, MemberTemplate};

use super::*;
use crate::{api_server::cluster::ClusterObjects, platform::parsed::ParsedCluster, render};

fn cluster_with(version: u64, spec: Value) -> Value {
    let mut cluster = cluster();
    cluster["metadata"]["resourceVersion"] = json!(version.to_string());
    cluster["spec"]
        .as_object_mut()
        .unwrap()
        .extend(spec.as_object().unwrap().clone());
    cluster
}

#[tokio::test]
async fn every_response_puts_its_added_fields_into_the_cache() {
    let with = |version, text| cluster_with(version, json!({ "storage": { "testOnly": text } }));
    let objects = [("/etcdclusters/demo", with(2, "read")), ("/etcdclusters/demo/status", with(3, "status"))];
    let (_server, shared) = operator(objects.into(), Identity::default()).await;
    let objects = ClusterObjects::new(shared.writer.clone(), &key("demo"), "c".into());
    let (writer, identity) = (&shared.writer, &objects.view().unwrap().identity);
    let cached = || json!(objects.added())["spec"]["storage"]["testOnly"].clone();
    writer.refresh("ns", "demo", "demo-a").await.unwrap();
    assert_eq!(cached(), "read");
    writer.show_status(identity, &Default::default(), None).await.unwrap();
    assert_eq!(cached(), "status");
    // The mock responds with the patch.
    for (patch, expected) in [
        (with(5, "patch"), json!("patch")),
        (with(4, "late"), json!("patch")),
        (cluster_with(6, json!({})), json!(null)),
    ] {
        writer.change::<EtcdCluster>(identity, patch).await.unwrap();
        assert_eq!(cached(), expected);
    }
    writer
        .change::<EtcdCluster>(identity, cluster_with(7, json!({ "testOnly": "invalid" })))
        .await
        .unwrap();
    let refusal = ParsedCluster::from_cache(&objects).err().unwrap();
    assert!(refusal.to_string().contains("spec.testOnly: "), "{refusal}");
}

#[tokio::test]
async fn a_new_member_gets_a_copy_of_the_added_fields() {
    let (_server, shared) = operator(BTreeMap::new(), Identity::default()).await;
    let from = json!({ "store": { "url": "s3://a" }, "testOnly": "source" });
    let spec = json!({ "storage": { "testOnly": "storage" }, "bootstrap": { "from": from } });
    let cluster: Extended<EtcdCluster, added::Cluster> =
        serde_json::from_value(cluster_with(2, spec)).unwrap();
    let member_template = MemberTemplate {
        version: "3.6.16".parse().unwrap(),
        options: Default::default(),
        transport: Default::default(),
    };
    let admission = Admission { state: ClusterState::New, ..Admission::over_data() };
    let member =
        render::member_spec(&cluster, &MemberName("demo-b".into()), 2, &member_template, Some(admission));
    let member: Extended<EtcdMember, _> = render::with_added_fields(member, &cluster, &cluster.added.spec);
    shared.writer.create_member(&member).await.unwrap();
    let cached: added::Member = shared.writer.stores.members.added(&key("demo-b"));
    let expected = json!({ "storage": { "testOnly": "storage" }, "restores": { "testOnly": "source" } });
    assert_eq!(json!(cached.spec), expected);
}

#[tokio::test]
async fn the_status_write_of_a_backup_or_a_user_returns_its_added_fields() {
    let added = json!({ "spec": { "testOnly": "spec" }, "status": { "testOnly": "status" } });
    let mut object = added.clone();
    object["metadata"] = json!({ "name": "a", "namespace": "ns" });
    for (field, value) in [("cluster", json!("demo")), ("store", json!({})), ("access", json!([]))] {
        object["spec"][field] = value;
    }
    let backup: EtcdBackup = serde_json::from_value(object.clone()).unwrap();
    let (_server, shared) = operator([("/a/status", object)].into(), Identity::default()).await;
    assert_eq!(json!(shared.writer.write_backup_status(&backup, &()).await.unwrap().added), added);
    let user = Identity::of(&backup.metadata);
    assert_eq!(json!(shared.writer.write_user_status(&user, &()).await.unwrap().added), added);
}
