//! The Kubernetes objects that earlier operators wrote, as the API server returned them.
//!
//! 38b947e has the clusters `plain` and `tuned`. In e2e7a12, `tuned` also has a user, backups and a rejected edit,
//! `drill` restored one of those backups, and `issued` waits for cert-manager. 782ad6a adds `encrypted`, which has
//! encrypted backups and a user that was created twice.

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

use crate::{LAST, fixture, rejection};

const FIRST: &str = "38b947e";
/// The builds whose fixtures have users, backups and a rejected edit.
const WITH_FEATURES: [&str; 2] = ["e2e7a12", LAST];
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

    /// Renders the recorder of a cluster, and returns it with the recorded one.
    fn recorders(&self, name: &str, context: &RenderContext) -> (Value, &Value) {
        let cluster = self.cluster(name);
        let policy = cluster.spec.backup.as_ref().unwrap();
        let members = self.members();
        let members: Vec<_> = members.iter().filter(|member| member.spec.cluster == name).collect();

        let rendered = render::recorder(&cluster, policy, &members, context).unwrap().unwrap();
        let is_recorder = |pod: &&Value| pod["metadata"]["labels"]["quorate.dev/records"] == name;
        (json!(rendered), self.all("Pod").into_iter().find(is_recorder).unwrap())
    }

    /// Returns the record of a cluster's configurations, after asserting that it is read without loss.
    fn configurations(&self, name: &str) -> Value {
        let cluster = self.cluster(name);
        let (uid, text) = cluster.annotations()["quorate.dev/configurations"].split_once('/').unwrap();
        assert_eq!(Some(uid), cluster.metadata.uid.as_deref());

        let recorded: Value = serde_json::from_str(text).unwrap();
        assert_eq!(json!(parse::<ConfigurationRecord>(&recorded)), recorded);
        recorded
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

fn context(commit: &str) -> RenderContext {
    RenderContext {
        namespace: "formats".into(),
        cluster_domain: "cluster.local".into(),
        member_image: format!("quorate:{commit}-dev"),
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
    for commit in [FIRST].into_iter().chain(WITH_FEATURES) {
        let objects = Objects::read(commit);
        assert_round_trip::<EtcdCluster>(&objects, "EtcdCluster");
        assert_round_trip::<EtcdMember>(&objects, "EtcdMember");
    }

    for objects in WITH_FEATURES.map(Objects::read) {
        assert_round_trip::<EtcdBackup>(&objects, "EtcdBackup");
        assert_round_trip::<EtcdUser>(&objects, "EtcdUser");
    }

    let status = Objects::read(LAST).cluster("tuned").status.unwrap();
    assert!(status.decision.is_some());
}

#[test]
fn no_member_differs_from_its_cluster_and_no_pod_from_its_member() {
    for commit in [FIRST].into_iter().chain(WITH_FEATURES) {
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
fn members_get_the_same_pods_and_pvcs() {
    for commit in WITH_FEATURES {
        let objects = Objects::read(commit);
        for mut member in objects.members() {
            objects.assert_has(&render::pvc(&member).unwrap());

            // A Pod's settings describe its member at the time when the Pod was created.
            let settings =
                &objects.get("Pod", &member.name_any())["spec"]["containers"][0]["env"][0]["value"];
            let settings: Value = serde_json::from_str(settings.as_str().unwrap()).unwrap();
            if settings["admission"].is_null() {
                member.spec.admission = None;
            }
            objects.assert_has(&render::pod(&member, settings["started"] == true, &context(commit)).unwrap());
        }
    }
}

#[test]
fn clusters_get_the_same_services_and_budgets() {
    for objects in WITH_FEATURES.map(Objects::read) {
        for name in ["plain", "tuned", "drill"] {
            let cluster = objects.cluster(name);
            let members = objects.members().into_iter().filter(|member| member.spec.cluster == name);
            let listens: Vec<_> = members.map(|member| member.spec.transport.client.listen).collect();

            objects.assert_has(&render::peer_service(&cluster));
            objects.assert_has(&render::client_service(&cluster, &listens).unwrap());
        }

        objects.assert_has(&render::budget(&objects.cluster("plain"), 3));
    }
}

#[test]
fn backups_and_recorders_are_not_outdated() {
    for commit in WITH_FEATURES {
        let objects = Objects::read(commit);
        let cluster = objects.cluster("tuned");
        let policy = cluster.spec.backup.as_ref().unwrap();

        let is_scheduled = |backup: &&Value| {
            backup["spec"]["cluster"] == "tuned"
                && backup["metadata"]["labels"]["quorate.dev/scheduled"].is_string()
        };
        let recorded = objects.all("EtcdBackup").into_iter().find(is_scheduled).unwrap();
        let rendered = json!(render::scheduled_backup(&cluster, policy, Timestamp::UNIX_EPOCH));
        assert_eq!(rendered["spec"], recorded["spec"], "{commit}");
        assert_eq!(fingerprint(&rendered), fingerprint(recorded), "{commit}");

        let (rendered, recorded) = objects.recorders("tuned", &context(commit));
        assert_eq!(fingerprint(&rendered), fingerprint(recorded), "{commit}");
    }
}

#[test]
fn a_recorder_finds_the_stored_key_that_masks_its_digests() {
    let objects = Objects::read(LAST);
    let (rendered, recorded) = objects.recorders("encrypted", &context(LAST));
    assert_eq!(fingerprint(&rendered), fingerprint(recorded));

    let variables = rendered["spec"]["containers"][0]["env"].as_array().unwrap();
    let variable = variables
        .iter()
        .find(|variable| variable["name"] == "QUORATE_DIGEST_KEY")
        .unwrap();
    let reference = &variable["valueFrom"]["secretKeyRef"];
    let secret = objects.get("Secret", reference["name"].as_str().unwrap());
    assert!(secret["data"][reference["key"].as_str().unwrap()].is_string(), "{reference}");
}

#[test]
fn a_rejection_is_read_without_loss() {
    for objects in WITH_FEATURES.map(Objects::read) {
        let failure = &objects.configurations("tuned")["candidate"]["failure"];
        assert!(failure["message"].as_str().unwrap().contains(rejection::ERROR), "{failure}");

        let status = objects.cluster("tuned").status.unwrap();
        assert_eq!(status.reason(ConditionType::SpecApplied), Some(Reason::RolloutStopped));
    }
}

#[test]
fn the_generation_of_a_password_is_read_without_loss() {
    let record = Objects::read(LAST).configurations("encrypted");
    assert_eq!(record["passwordGenerations"], json!({ "twice": 1 }));
}
