//! The Kubernetes objects that earlier operators wrote, as the API server returned them.
//!
//! 38b947e has the clusters `plain` and `tuned`. In e2e7a12, `tuned` also has a user, backups and a rejected edit,
//! `drill` restored one of those backups, and `issued` waits for cert-manager.

use std::fs::File;

use flate2::read::GzDecoder;
use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::{EtcdBackup, EtcdCluster, EtcdMember, EtcdUser, PinnedDefaults, validate};
use quorate_kubernetes::render::{self, RenderContext};
use quorate_plan::{
    ConfigurationRecord,
    status::{ConditionType, Reason},
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::{fixture, rejection};

const FIRST: &str = "38b947e";
const LAST: &str = "e2e7a12";
const FINGERPRINT: &str = "quorate.dev/fingerprint";

struct Objects(Vec<Value>);

impl Objects {
    fn read(commit: &str) -> Self {
        let file = File::open(fixture(commit).join("kubernetes.json.gz")).unwrap();
        let mut list: Value = serde_json::from_reader(GzDecoder::new(file)).unwrap();
        Self(serde_json::from_value(list["items"].take()).unwrap())
    }

    /// Returns the objects of a kind, of which there must be some.
    fn all(&self, kind: &str) -> Vec<&Value> {
        let found: Vec<_> = self.0.iter().filter(|object| object["kind"] == kind).collect();
        assert!(!found.is_empty(), "no {kind} was recorded");
        found
    }

    fn get(&self, kind: &str, name: &str) -> &Value {
        let found = self.all(kind).into_iter().find(|object| object["metadata"]["name"] == name);
        found.unwrap_or_else(|| panic!("{kind} {name} was not recorded"))
    }

    fn cluster(&self, name: &str) -> EtcdCluster {
        parse(self.get("EtcdCluster", name))
    }

    fn members(&self) -> Vec<EtcdMember> {
        self.all("EtcdMember").into_iter().map(parse).collect()
    }

    /// Asserts that the recorded object has every field of the rendered one. The API server adds defaults.
    fn assert_has(&self, rendered: &impl Serialize) {
        let rendered = json!(rendered);
        let kind = rendered["kind"].as_str().unwrap();
        let name = rendered["metadata"]["name"].as_str().unwrap();
        assert_contains(self.get(kind, name), &rendered, &format!("{kind} {name}"));
    }
}

fn parse<K: DeserializeOwned>(object: &Value) -> K {
    serde_json::from_value(object.clone()).unwrap_or_else(|error| panic!("{error}: {object}"))
}

fn fingerprint(object: &Value) -> &str {
    object["metadata"]["annotations"][FINGERPRINT].as_str().unwrap()
}

fn context() -> RenderContext {
    RenderContext {
        namespace: "formats".into(),
        cluster_domain: "cluster.local".into(),
        member_image: format!("quorate:{LAST}-dev"),
    }
}

/// Asserts that `whole` has every field of `part`, with the same value.
fn assert_contains(whole: &Value, part: &Value, path: &str) {
    match (whole, part) {
        (Value::Object(_), Value::Object(fields)) => {
            for (name, value) in fields {
                assert_contains(&whole[name], value, &format!("{path}.{name}"));
            }
        }
        (Value::Array(all), Value::Array(items)) if all.len() == items.len() => {
            for (index, item) in items.iter().enumerate() {
                assert_contains(&all[index], item, &format!("{path}[{index}]"));
            }
        }
        _ => assert_eq!(whole, part, "{path}"),
    }
}

fn assert_round_trip<K: DeserializeOwned + Serialize>(objects: &Objects, kind: &str) {
    for recorded in objects.all(kind) {
        let name = format!("{kind} {}", recorded["metadata"]["name"]);
        let written = json!(parse::<K>(recorded));

        assert_contains(&written, recorded, &name);
        // A new field in a spec would change its fingerprint.
        assert_eq!(written["spec"], recorded["spec"], "{name}");
    }
}

#[test]
fn custom_resources_are_read_and_written_without_loss() {
    for commit in [FIRST, LAST] {
        let objects = Objects::read(commit);
        assert_round_trip::<EtcdCluster>(&objects, "EtcdCluster");
        assert_round_trip::<EtcdMember>(&objects, "EtcdMember");
    }

    let objects = Objects::read(LAST);
    assert_round_trip::<EtcdBackup>(&objects, "EtcdBackup");
    assert_round_trip::<EtcdUser>(&objects, "EtcdUser");
}

#[test]
fn no_member_differs_from_its_cluster_and_no_pod_from_its_member() {
    for commit in [FIRST, LAST] {
        let objects = Objects::read(commit);
        for member in objects.members() {
            let name = member.name_any();
            let cluster = objects.cluster(&member.spec.cluster);
            assert_eq!(render::difference(&member, &cluster), None, "{commit}: {name}");

            let pinned = PinnedDefaults::from_members(member.spec.version, &member.spec.options);
            let mut desired = validate::check(&cluster.name_any(), &cluster.spec.completed(pinned)).unwrap();
            desired.options.extra_args.remove(rejection::FLAG);
            assert_eq!(desired.version, member.spec.version, "{commit}: {name}");
            assert_eq!(desired.options, member.spec.options, "{commit}: {name}");

            let pod = objects.get("Pod", &name);
            assert_eq!(render::pod_fingerprint(&member), fingerprint(pod), "{commit}: {name}");
        }
    }
}

#[test]
fn the_members_of_e2e7a12_get_the_same_pods_and_pvcs() {
    let objects = Objects::read(LAST);
    for mut member in objects.members() {
        objects.assert_has(&render::pvc(&member).unwrap());

        // A Pod's settings describe its member at the time when the Pod was created.
        let settings = &objects.get("Pod", &member.name_any())["spec"]["containers"][0]["env"][0]["value"];
        let settings: Value = serde_json::from_str(settings.as_str().unwrap()).unwrap();
        if settings["admission"].is_null() {
            member.spec.admission = None;
        }
        objects.assert_has(&render::pod(&member, settings["started"] == true, &context()).unwrap());
    }
}

#[test]
fn the_clusters_of_e2e7a12_get_the_same_services_budgets_and_certificates() {
    let objects = Objects::read(LAST);
    for name in ["plain", "tuned", "drill"] {
        let cluster = objects.cluster(name);
        let members = objects.members().into_iter().filter(|member| member.spec.cluster == name);
        let listens: Vec<_> = members.map(|member| member.spec.transport.client.listen).collect();

        objects.assert_has(&render::peer_service(&cluster));
        objects.assert_has(&render::client_service(&cluster, &listens).unwrap());
    }

    objects.assert_has(&render::budget(&objects.cluster("plain"), 3));
}

#[test]
fn the_backups_and_the_recorder_of_e2e7a12_are_not_outdated() {
    let objects = Objects::read(LAST);
    let cluster = objects.cluster("tuned");
    let policy = cluster.spec.backup.as_ref().unwrap();
    let labeled = |kind, label: &str| {
        let mut all = objects.all(kind).into_iter();
        all.find(|object| object["metadata"]["labels"][label].is_string()).unwrap()
    };

    let recorded = labeled("EtcdBackup", "quorate.dev/scheduled");
    let rendered = json!(render::scheduled_backup(&cluster, policy, Timestamp::UNIX_EPOCH));
    assert_eq!(rendered["spec"], recorded["spec"]);
    assert_eq!(fingerprint(&rendered), fingerprint(recorded));

    let members = objects.members();
    let members: Vec<_> = members.iter().filter(|member| member.spec.cluster == "tuned").collect();
    let rendered = json!(render::recorder(&cluster, policy, &members, &context()).unwrap().unwrap());
    assert_eq!(fingerprint(&rendered), fingerprint(labeled("Pod", "quorate.dev/records")));
}

#[test]
fn the_rejection_of_e2e7a12_is_read_without_loss() {
    let cluster = Objects::read(LAST).cluster("tuned");
    let (uid, text) = cluster.annotations()["quorate.dev/configurations"].split_once('/').unwrap();
    assert_eq!(Some(uid), cluster.metadata.uid.as_deref());

    let recorded: Value = serde_json::from_str(text).unwrap();
    assert!(
        recorded["candidate"]["failure"]["message"]
            .as_str()
            .unwrap()
            .contains(rejection::ERROR)
    );
    assert_eq!(json!(parse::<ConfigurationRecord>(&recorded)), recorded);

    let status = cluster.status.unwrap();
    assert_eq!(status.reason(ConditionType::SpecApplied), Some(Reason::RolloutStopped));
}
