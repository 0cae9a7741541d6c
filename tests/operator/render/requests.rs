//! The default CPU and memory requests.

use quorate_kubernetes::render;
use serde_json::json;

use super::{member, named, render_context, with_template};

#[test]
fn a_default_request_never_exceeds_a_limit_of_the_template() {
    let small = json!({"cpu": 0.05, "memory": "100M"});
    for spec in [
        json!({"containers": [{"name": "etcd", "resources": {"limits": small}}]}),
        json!({"resources": {"limits": small}}),
        json!({"resources": {"requests": small, "limits": {"cpu": 1}}}),
    ] {
        let pod = with_template(&json!({"spec": spec}));
        assert_eq!(
            pod["spec"]["containers"][0]["resources"]["requests"],
            json!({"cpu": "0.05", "memory": "100M"})
        );
        assert_eq!(
            pod["spec"]["initContainers"][0]["resources"]["requests"],
            json!({"cpu": "10m", "memory": "16Mi"})
        );
    }
}

#[test]
fn the_init_container_takes_no_more_quota_than_etcd() {
    let guard =
        |spec| with_template(&json!({"spec": spec}))["spec"]["initContainers"][0]["resources"].clone();
    let small =
        json!({"requests": {"cpu": "5m", "memory": "8Mi"}, "limits": {"cpu": "400m", "memory": "60Mi"}});
    let etcd = json!([{"name": "etcd", "resources": small}]);
    assert_eq!(guard(json!({"containers": etcd})), small);
    assert_eq!(guard(json!({"resources": small})), small);
    assert_eq!(guard(json!({"resources": {"limits": {"cpu": 2, "memory": "1Gi"}}})), guard(json!({})));
    let own = json!([{"name": "guard", "resources": {"limits": {"cpu": "1"}}}]);
    assert_eq!(guard(json!({"containers": etcd, "initContainers": own}))["limits"]["cpu"], "1");
}

#[test]
fn a_member_of_an_earlier_release_keeps_its_resources() {
    let mut member = member("{size: 3}");
    member.metadata.annotations = None;
    let etcd = &json!(render::pod(&member, true, &render_context()).unwrap())["spec"]["containers"][0];
    assert_eq!(etcd["resources"], json!({"requests": {"cpu": "10m", "memory": "64Mi"}}));
    assert!(named(&etcd["env"], "QUORATE_GOMEMLIMIT_PERCENT").is_null());
}
