//! The Pods that work with backups, and the Pod of a member that restores one.

use jiff::Timestamp;
use quorate_api::{BackupIdentity, EtcdCluster, EtcdMember};
use quorate_backup::{
    pod::{REFUSED, SELECTION},
    timeline::Selection,
};
use quorate_kubernetes::{
    labels,
    render::{self, StoreTask},
};
use quorate_plan::ClusterId;
use serde_json::{Value, json};

use super::{cluster, member, named, render_context};

/// Returns a cluster with `spec.backup`, which was restored in place and has a database of `bytes`.
fn restored(backup: &str, bytes: i64) -> EtcdCluster {
    let mut cluster = cluster(&format!("{{size: 3, backup: {{schedule: '0 3 * * *', {backup}}}}}"));
    let message = "restored: s3://a/b. parent: timeline ab at revision 7. replaces: timeline ab";
    let restored = json!({"type": "Restored", "status": "True", "reason": "", "message": message, "lastTransitionTime": ""});
    let status =
        json!({"clusterId": "cd", "members": [{"name": "a", "dbSize": bytes}], "conditions": [restored]});
    cluster.status = Some(serde_json::from_value(status).unwrap());
    cluster
}

/// Renders the backup Pod, the recorder and the check Pod.
fn pods(cluster: &EtcdCluster, member: &EtcdMember) -> [Result<Value, String>; 3] {
    let (policy, members, around) = (cluster.spec.backup.as_ref().unwrap(), [member], render_context());
    let backup = render::scheduled_backup(cluster, policy, Timestamp::UNIX_EPOCH);
    let check = StoreTask::Check { cluster_id: ClusterId(0xcd), expected: Some("s3://a/b") };
    [
        render::backup_pod_with_lineage(
            &backup,
            cluster.status.as_ref(),
            render::lineage(cluster),
            Some(policy),
            &members,
            &around,
        ),
        render::recorder(cluster, policy, &members, &around),
        render::store_pod(check, &policy.store, policy.pod_template.as_ref(), &members, &around),
    ]
    .map(|pod| pod.unwrap().map(|pod| json!(pod)).map_err(|error| error.to_string()))
}

fn container(pod: &Value) -> &Value {
    &pod["spec"]["containers"][0]
}

#[test]
fn the_pods_name_their_cluster_and_its_lineage() {
    let cluster = restored("store: {url: s3://a, secretName: keys}", 0);
    let [backup, recorder, check] = pods(&cluster, &member("{size: 3}")).map(Result::unwrap);
    for pod in [backup, recorder] {
        let command = container(&pod)["command"].to_string();
        assert!(command.ends_with(r#""--cluster-id=cd","--parent=ab@7","--replaces=ab"]"#), "{command}");
    }
    let flags = ["check", "--of=tests/demo", "--to=s3://a", "--cluster-id=cd", "--expected=s3://a/b"];
    assert_eq!(container(&check)["command"].as_array().unwrap()[2..], flags);
    assert_eq!(secrets(&check), ["keys"], "a check needs no access to the members");
}

#[test]
fn the_stored_lineage_does_not_depend_on_the_message() {
    let flags = |annotation: &str, message: Option<String>| {
        let mut cluster = restored("store: {url: s3://a}", 0);
        cluster.metadata.annotations = Some([(labels::LINEAGE.to_owned(), annotation.to_owned())].into());
        let condition = &mut cluster.status.as_mut().unwrap().conditions[0];
        condition.message = message.unwrap_or(condition.message.clone());
        let [backup, recorder, _] = pods(&cluster, &member("{size: 3}")).map(Result::unwrap);
        let [backup, recorder] = [backup, recorder].map(|pod| {
            let command = container(&pod)["command"].to_string();
            command.split_once(r#""--cluster-id=cd""#).unwrap().1.to_owned()
        });
        assert_eq!(backup, recorder);
        backup
    };
    let lineage = r#"{"parent":{"timeline":"ef-2","revision":9},"replaces":"ef"}"#;
    for message in [None, Some(Timestamp::now().to_string())] {
        assert_eq!(flags(&format!("cd/{lineage}"), message), r#","--parent=ef-2@9","--replaces=ef"]"#);
    }
    let outdated = flags(&format!("ab/{lineage}"), None);
    assert_eq!(
        outdated, r#","--parent=ab@7","--replaces=ab"]"#,
        "an older operator restored the cluster again"
    );
}

#[test]
fn the_pods_inherit_the_identity_and_the_nodes_of_the_members_but_not_their_priority() {
    let affinity = "{nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: []}}, \
                    podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: a}]}}";
    let template =
        format!("{{spec: {{serviceAccountName: etcd, priorityClassName: high, affinity: {affinity}}}}}");
    let member = member(&format!("{{size: 3, podTemplate: {template}}}"));
    for pod in pods(&restored("store: {claimName: a}", 0), &member) {
        let spec = &pod.unwrap()["spec"];
        assert_eq!((&spec["serviceAccountName"], &spec["priorityClassName"]), (&json!("etcd"), &Value::Null));
        assert!(
            spec["affinity"]["nodeAffinity"].is_object() && spec["affinity"]["podAntiAffinity"].is_null()
        );
    }
    let own = restored("store: {claimName: a}, podTemplate: {spec: {priorityClassName: backups}}", 0);
    for pod in pods(&own, &member) {
        assert_eq!(pod.unwrap()["spec"]["priorityClassName"], "backups");
    }
}

#[test]
fn a_handwritten_backup_without_a_template_gets_that_of_the_cluster() {
    let cluster = restored("store: {url: s3://a}, podTemplate: {spec: {nodeSelector: {pool: backups}}}", 0);
    let policy = cluster.spec.backup.as_ref();
    let member = member("{size: 3}");
    let selector = |template: Option<Value>| {
        let mut backup = render::scheduled_backup(&cluster, policy.unwrap(), Timestamp::UNIX_EPOCH);
        backup.spec.pod_template = template;

        let status = cluster.status.as_ref();
        let lineage = render::lineage(&cluster);
        let pod =
            render::backup_pod_with_lineage(&backup, status, lineage, policy, &[&member], &render_context());
        json!(pod.unwrap().unwrap())["spec"]["nodeSelector"]["pool"].clone()
    };
    assert_eq!(selector(None), "backups");
    assert_eq!(selector(Some(json!({"spec": {"nodeSelector": {"zone": "a"}}}))), Value::Null);
}

#[test]
fn a_template_cannot_change_the_labels_that_select_the_pods() {
    let with_labels = |entries: &str| {
        restored(&format!("store: {{url: s3://a}}, podTemplate: {{metadata: {{labels: {{{entries}}}}}}}"), 0)
    };
    let rendered = |cluster: &EtcdCluster| {
        pods(cluster, &member("{size: 3}")).map(|pod| pod.unwrap()["metadata"]["labels"].clone())
    };
    let expected = rendered(&with_labels("team: a"));
    assert!(
        expected
            .iter()
            .all(|all| all["team"] == "a" && all[labels::APP_NAME] == "etcd-backup")
    );
    for key in labels::RESERVED.into_iter().chain([labels::BACKUP_OF, labels::RECORDS]) {
        for value in ["shop", "null"] {
            let cluster = with_labels(&format!("team: a, {key}: {value}"));
            assert_eq!(rendered(&cluster), expected, "{key}: {value}");
            let message = render::not_applied(&cluster.spec).concat();
            assert!(
                message.starts_with(&format!("spec.backup.podTemplate.metadata.labels.{key} ")),
                "{message}"
            );
        }
    }
}

#[test]
fn a_large_database_gets_scratch_space_without_restarting_the_recorder() {
    let rendered =
        |backup: &str, bytes| pods(&restored(backup, bytes), &member("{size: 3}")).map(Result::unwrap);
    let requests = |pods: &[Value; 3]| {
        json!(
            pods.each_ref()
                .map(|pod| &container(pod)["resources"]["requests"]["ephemeral-storage"])
        )
    };
    let (small, large) =
        (rendered("store: {url: s3://a}", 1 << 20), rendered("store: {url: s3://a}", 1 << 30));
    assert_eq!(
        (requests(&small), requests(&large)),
        (json!([null, null, null]), json!(["2304Mi", "2304Mi", null]))
    );
    assert_eq!(small[1]["metadata"]["annotations"], large[1]["metadata"]["annotations"]);
    let limited = "store: {url: s3://a}, \
                   podTemplate: {spec: {containers: [{name: backup, resources: {limits: {ephemeral-storage: 2Gi}}}]}}";
    assert_eq!(
        requests(&rendered(limited, 1 << 30)),
        requests(&small),
        "a request must not exceed the limit"
    );
}

#[test]
fn a_pod_that_verifies_requests_memory_for_the_database() {
    let requests = |is_new: bool, resources: &str, mib: i64| {
        let mut member = member("{size: 3}");
        member.metadata.annotations = is_new.then(|| [(labels::RESOURCE_DEFAULTS.into(), "2".into())].into());
        let backup = format!(
            "store: {{url: s3://a}}, podTemplate: {{spec: {{containers: [{{name: backup, resources: {{{resources}}}}}]}}}}"
        );
        pods(&restored(&backup, mib << 20), &member)
            .map(|pod| container(&pod.unwrap())["resources"]["requests"]["memory"].clone())
    };
    assert_eq!(requests(true, "", 100), ["228Mi", "64Mi", "64Mi"]);
    assert_eq!(requests(true, "", 8000), ["512Mi", "64Mi", "64Mi"]);
    assert_eq!(requests(true, "limits: {memory: 200Mi}", 100), ["200Mi", "64Mi", "64Mi"]);
    assert_eq!(requests(true, "requests: {memory: 32Mi}", 100), ["32Mi"; 3]);
    assert_eq!(requests(false, "", 100), ["64Mi"; 3], "an older cluster keeps its defaults");
}

#[test]
fn the_init_container_takes_no_more_quota_than_the_backup_container() {
    for (guard, expected) in [(json!({}), "200m"), (json!({"requests": {"cpu": "300m"}}), "500m")] {
        let template = json!({"spec": {
            "initContainers": [{"name": "guard", "resources": guard}],
            "containers": [{"name": "backup", "resources": {"limits": {"cpu": "200m"}}}],
        }});
        let cluster = restored(&format!("store: {{url: s3://a}}, podTemplate: {template}"), 0);
        for pod in pods(&cluster, &member("{size: 3}")) {
            assert_eq!(pod.unwrap()["spec"]["initContainers"][0]["resources"]["limits"]["cpu"], expected);
        }
    }
}

#[test]
fn a_directory_is_a_store_only_on_a_persistent_volume() {
    for (url, volume, fits) in [
        ("file:///mnt/nfs/etcd", "nfs: {server: a, path: /}", true),
        ("file:///mnt/nfs/etcd", "emptyDir: {}", false),
        ("file:///mnt/nfs2", "nfs: {server: a, path: /}", false),
        ("file:///mnt/nfs/../../work", "nfs: {server: a, path: /}", false),
        ("file:///work/backups", "nfs: {server: a, path: /}", false),
        ("s3://a", "emptyDir: {}", true),
    ] {
        let mounts = "containers: [{name: backup, volumeMounts: [{name: v, mountPath: /mnt/nfs}]}]";
        let template = format!("{{spec: {{{mounts}, volumes: [{{name: v, {volume}}}]}}}}");
        let cluster = restored(&format!("store: {{url: '{url}'}}, podTemplate: {template}"), 0);
        assert_eq!(render::not_applied(&cluster.spec).is_empty(), fits, "{url} on {volume}");
        assert!(
            pods(&cluster, &member("{size: 3}")).iter().all(|pod| pod.is_ok() == fits),
            "{url} on {volume}"
        );
    }
}

fn secrets(pod: &Value) -> Vec<&str> {
    let volumes = pod["spec"]["volumes"].as_array().unwrap().iter();
    volumes.filter_map(|volume| volume["secret"]["secretName"].as_str()).collect()
}

#[test]
fn every_pod_that_writes_encrypts_and_has_the_cas_only_on_request() {
    for included in [false, true] {
        let encryption = format!("encryption: {{recipients: [a, b], includeCredentials: {included}}}");
        let mut cluster = restored(&format!("store: {{url: s3://a}}, compression: zstd, {encryption}"), 0);
        let certificates = json!({"peer": {"source": "Managed"}, "client": {"source": "Given"}});
        cluster.status.as_mut().unwrap().certificates = serde_json::from_value(certificates).unwrap();
        let [backup, recorder, check] = pods(&cluster, &member("{size: 3}")).map(Result::unwrap);
        for pod in [backup, recorder] {
            let command = container(&pod)["command"].to_string();
            assert!(command.contains(r#""--compress","--recipients=a,b""#), "{command}");
            assert_eq!(command.contains("--include-credentials"), included);
            assert_eq!(command.contains("--managed-peer-ca"), included);
            assert!(!command.contains("--managed-client-ca"), "{command}");
            assert_eq!(
                ["demo-peer-ca", "demo-client-ca"].map(|name| secrets(&pod).contains(&name)),
                [included; 2]
            );
        }
        assert_eq!(secrets(&check), [] as [&str; 0]);
    }
}

#[test]
fn only_a_pod_that_reads_a_backup_has_the_private_key() {
    let identity = BackupIdentity { secret_name: Some("key".into()), files: Vec::new() };
    let first = restoring(json!({"identity": identity}));
    let task = StoreTask::Run { verb: "verify", arguments: &[], identity: Some(&identity), status: None };
    let store = &first.spec.restores.as_ref().unwrap().store;
    let verifying = render::store_pod(task, store, None, &[&first], &render_context())
        .unwrap()
        .unwrap();
    assert_eq!(secrets(&json!(verifying)), ["key"]);
    let has_key =
        |started| secrets(&json!(render::pod(&first, started, &render_context()).unwrap())).contains(&"key");
    assert_eq!((has_key(false), has_key(true)), (true, false));
}

fn restoring(mut from: Value) -> EtcdMember {
    from.as_object_mut().unwrap().entry("store").or_insert(json!({"url": "s3://a"}));
    let mut member = member("{size: 3}");
    member.spec.restores = Some(serde_json::from_value(from).unwrap());
    member
}

#[test]
fn only_a_member_that_has_not_started_gets_the_selection() {
    let selection = |member: &EtcdMember, started| {
        let pod = json!(render::pod(member, started, &render_context()).unwrap());
        named(&container(&pod)["env"], SELECTION)["value"]
            .as_str()
            .map(|text| serde_json::from_str(text).unwrap())
    };
    let mut first = restoring(json!({"timeline": "ab-2", "nearest": true, "optional": true}));
    let (timeline, version) = (Some("ab-2".parse().unwrap()), Some(first.spec.version));
    let requested = Selection { timeline, replaces: None, nearest: true, optional: true, version };
    assert_eq!((selection(&first, false), selection(&first, true)), (Some(requested), None));
    assert_eq!(render::pod_fingerprint(&first), render::pod_fingerprint(&member("{size: 3}")));
    first.metadata.annotations = Some([(labels::REPLACES.to_owned(), "cd".to_owned())].into());
    let in_place = Selection { replaces: Some(ClusterId(0xcd)), optional: false, ..requested };
    assert_eq!(selection(&first, false), Some(in_place));
}

#[test]
fn an_invalid_restore_request_is_refused_instead_of_restoring_the_latest_data() {
    let lost_with_the_pod = json!({"store": {"url": "file:///mnt/backups"}, "optional": true});
    for from in [
        json!({"at": "2026-13-45T00:00:00Z"}),
        json!({"timeline": "newest"}),
        lost_with_the_pod,
        json!({"identity": {"files": ["key.txt"]}}),
    ] {
        let member = restoring(from);
        let error = render::pod(&member, false, &render_context()).unwrap_err().to_string();
        assert!(error.contains(REFUSED), "{error}");
        render::pod(&member, true, &render_context()).expect("a started member has data and must get a Pod");
    }
}
