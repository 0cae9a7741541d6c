//! What the operator makes of the fields of a spec that the planner does not see.

use quorate_api::EtcdCluster;
use quorate_plan::{Admission, ClusterState, MemberName, MemberTemplate};

use super::*;
use crate::{api_server::cluster::ClusterObjects, platform::parsed::ParsedCluster, render};

fn cluster_with(field: &str, value: Value) -> EtcdCluster {
    let mut cluster = cluster();
    cluster["metadata"]["resourceVersion"] = json!("2");
    cluster["spec"][field] = value;
    serde_json::from_value(cluster).unwrap()
}

#[tokio::test]
async fn an_invalid_drain_policy_or_invalid_extra_backups_are_reported_and_stop_nothing_else() {
    let backup =
        json!({ "store": { "url": "s3://a" }, "schedule": "0 0 * * *", "extraBackups": { "keep": "1y" } });
    for (field, value, expected) in [
        ("drainPolicy", json!("Move"), "spec.drainPolicy: "),
        ("backup", backup, "spec.backup.extraBackups.keep: "),
    ] {
        let (_server, shared) = operator(BTreeMap::new(), Identity::default()).await;
        let cluster = cluster_with(field, value);
        assert_eq!(cluster.spec.backup.as_ref().and_then(render::unusable_policy), None);
        shared.writer.stores.clusters.learn(ClusterView::new(Ok(cluster)));

        let objects = ClusterObjects::new(shared.writer.clone(), &key("demo"), "c".into());
        let parsed = ParsedCluster::from_cache(&objects).unwrap();
        let messages: Vec<_> = parsed.desired.not_applied().collect();
        assert!(matches!(&messages[..], [message] if message.starts_with(expected)), "{messages:?}");
        assert!(!parsed.cluster.spec.replaces_on_drain());
    }
}

#[test]
fn a_drill_reaches_the_first_member_but_not_its_pod_fingerprint() {
    let first_member = |drill: bool| {
        let cluster =
            cluster_with("bootstrap", json!({ "from": { "store": { "url": "s3://a" }, "drill": drill } }));
        let template = MemberTemplate {
            version: "3.6.16".parse().unwrap(),
            options: Default::default(),
            transport: Default::default(),
        };
        let admission = Admission { state: ClusterState::New, ..Admission::over_data() };
        let pod = render::desired_pod(&cluster, template.version);
        render::new_member(&cluster, &MemberName("demo-b".into()), 2, &template, &pod, Some(admission))
    };

    let drill = first_member(true);
    assert_eq!(json!(drill.spec.restores)["drill"], true);
    assert_eq!(render::pod_fingerprint(&drill), render::pod_fingerprint(&first_member(false)));
}
