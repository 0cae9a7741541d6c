//! Rolling updates: changed flags and versions, and wrong images and flags.

use std::time::Duration;

use quorate_api::EtcdCluster;
use quorate_test::{
    SECONDS,
    etcd::WRONG_OPTIONS,
    kubernetes::namespace::{IN_PLAIN_TEXT, TestNamespace},
    load::{RATE, connect},
    tag,
};

use crate::{endpoints::EndpointWatch, load_report::planned};

/// The time within which three Pods must be recreated, one at a time.
pub const ROLLOUT_TIMEOUT: Duration = Duration::from_secs(480);

/// A sidecar that satisfies the restricted Pod Security Standard, but whose image cannot be pulled.
const BAD_SIDECAR: &str = "size: 3
podTemplate:
  spec:
    containers:
    - name: beside
      image: localhost:1/beside:v0.0.0
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}";

/// Applies a spec that cannot work and checks that the rolling update stops at one member, with that member's
/// name and `expected` in the condition. Then reverts the spec. With `returns`, the member must first come
/// back by itself.
fn stops_at_one(namespace: &TestNamespace, description: &str, spec: &str, expected: &[&str], returns: bool) {
    let previous = namespace.pod_uids();
    let untouched = || {
        namespace
            .pod_uids()
            .iter()
            .filter(|uid| uid.is_some() && previous.contains(uid))
            .count()
    };
    namespace.apply("demo", spec);
    // Keep the matching status, because a crash-looping container runs briefly at each restart.
    let seen = std::cell::RefCell::default();
    let stopped = namespace.wait_up_to(
        "demo",
        &format!("{description}: the rolling update stopped"),
        ROLLOUT_TIMEOUT,
        |status| {
            seen.replace(status.clone());
            let stopped = status
                .condition("Progressing")
                .filter(|condition| condition.reason == "RolloutStopped");
            stopped
                .is_some_and(|condition| expected.iter().all(|fragment| condition.message.contains(fragment)))
        },
    );
    let status = seen.into_inner();
    let output = &status.condition("Progressing").unwrap().message;
    assert!(status.is("Available") && status.ready_members >= 2, "{description}: {status:?}");
    assert_eq!(untouched(), 2, "{description}: two members must be unchanged");
    let uids = namespace.pod_uids();
    let at = namespace
        .names()
        .into_iter()
        .zip(&uids)
        .find(|(_, uid)| !previous.contains(uid))
        .unwrap()
        .0;
    for word in expected.iter().copied().chain([at.as_str()]) {
        assert!(output.contains(word), "{description}: {word:?} is not in {output:?}");
    }

    if returns {
        namespace.wait_up_to(
            "demo",
            &format!("{description}: the member returned"),
            ROLLOUT_TIMEOUT,
            |status| {
                let applied = &status.condition("SpecApplied").unwrap().message;
                status.members_are_ready() && expected.iter().all(|fragment| applied.contains(fragment))
            },
        );
    }

    namespace.apply("demo", "size: 3");
    let recovered = namespace.wait("demo", &format!("{description}: recovered"), |status| {
        status.is("Ready") && status.is("SpecApplied") && status.ready_members == 3
    });
    println!(
        "{description}: the rolling update stopped after {:.1} s, recovered {:.1} s after the revert",
        stopped.as_secs_f64(),
        recovered.as_secs_f64()
    );
    assert_eq!(untouched(), 2, "{description}: two members must be unchanged");
}

#[tag(slow)]
#[test]
fn a_bad_update_stops_at_one_member() {
    let namespace = TestNamespace::with_cluster("quorate-bad-update", 3);

    let previous = namespace.pod_uids();
    for (options, error) in WRONG_OPTIONS.last_chunk::<2>().unwrap() {
        namespace.apply_spec("demo", &format!("size: 3\n{IN_PLAIN_TEXT}\netcd: {{{options}}}"));
        namespace.wait("demo", error, |status| {
            status
                .condition("SpecApplied")
                .is_some_and(|condition| condition.message.contains(error))
        });
        assert_eq!(namespace.pod_uids(), previous, "{options}");
    }

    // With another Pod template, the running Pod cannot try the flag.
    let crashes = "size: 3\netcd: {extraArgs: {auth-token: nonsense}}\npodTemplate: {spec: {terminationGracePeriodSeconds: 31}}";
    stops_at_one(&namespace, "a flag that makes etcd exit", crashes, &["auth: invalid auth options"], true);
    let nowhere = "size: 3\nimage: localhost:1/etcd:v0.0.0";
    stops_at_one(&namespace, "a wrong image", nowhere, &["localhost:1/etcd:v0.0.0"], true);
    // etcd itself keeps serving in this Pod, so the member has ten minutes to become ready.
    stops_at_one(&namespace, "a sidecar image that cannot be pulled", BAD_SIDECAR, &["[beside]"], false);
}

/// The raft terms that a rolling update may use: one leadership transfer and possibly one election.
const TERMS: u64 = 2;

/// Returns the leader's raft term.
fn term(namespace: &TestNamespace) -> u64 {
    let url = format!("http://{}:2379", namespace.address(&namespace.leader()));
    namespace.wait_for(async {
        connect(&url)
            .await
            .unwrap()
            .status()
            .await
            .expect("the request succeeds")
            .raft_term()
    })
}

/// Runs rolling updates on a cluster while watching the endpoints of its client Service.
struct Rolled<'a> {
    namespace: &'a TestNamespace,
    served: EndpointWatch,
}

impl Rolled<'_> {
    /// Applies a spec under load, and checks that the members are updated one at a time.
    fn to(&self, description: &str, spec: &str, done: impl Fn(&TestNamespace) -> bool) {
        self.through(description, spec, |_| {}, done);
    }

    /// Like `to`, but calls `meanwhile` right after applying the spec.
    fn through(
        &self,
        description: &str,
        spec: &str,
        meanwhile: impl FnOnce(&TestNamespace),
        done: impl Fn(&TestNamespace) -> bool,
    ) {
        let namespace = self.namespace;
        let load = namespace.load(RATE);
        let before = term(namespace);
        self.served.wait_for(3);
        self.served.min_ready();
        namespace.apply("demo", spec);
        meanwhile(namespace);
        let elapsed = namespace.wait_up_to("demo", description, ROLLOUT_TIMEOUT, |status| {
            status.updated_members == 3 && status.is("Ready") && status.is("SpecApplied") && done(namespace)
        });
        std::thread::sleep(SECONDS(1));
        let (fewest, terms) = (self.served.min_ready(), term(namespace) - before);
        println!(
            "{description}: {:.1} s, {terms} terms, at least {fewest} ready endpoints",
            elapsed.as_secs_f64()
        );
        planned(description, &load.finish());
        assert!(fewest >= 2, "{description}: the client Service had only {fewest} ready endpoints");
        assert!(terms <= TERMS, "{description}: used {terms} raft terms");
    }
}

/// Returns how many members have the changed `snapshotCount`.
fn flagged(namespace: &TestNamespace) -> usize {
    namespace
        .members()
        .iter()
        .filter(|member| member.spec.options.snapshot_count == Some(5000))
        .count()
}

/// Pauses a rolling update after it has reached a member, and then resumes it.
fn paused(namespace: &TestNamespace, spec: &str) {
    let started = namespace
        .wait_up_to("demo", "the first member is updated", ROLLOUT_TIMEOUT, |_| flagged(namespace) > 0);
    namespace.apply("demo", &format!("{spec}\npaused: true"));
    let reported = namespace.wait("demo", "paused", |status| status.is("Paused"));
    let (changed, pods) = (flagged(namespace), namespace.pod_uids());
    println!("paused {:.1} s after {started:.1?}, {changed} members updated", reported.as_secs_f64());
    assert!((1..3).contains(&changed), "{changed} members are updated");
    // Without the pause, the next member would be updated within this time.
    std::thread::sleep(SECONDS(8));
    assert_eq!(flagged(namespace), changed, "a member was updated during the pause");
    assert!(
        namespace
            .pod_uids()
            .iter()
            .flatten()
            .all(|uid| pods.contains(&Some(uid.clone()))),
        "a Pod was created during the pause"
    );
    namespace.apply("demo", spec);
}

/// Removes `spec.version` and checks that the version stays the same and no member is restarted.
fn assert_version_kept_when_unset(namespace: &TestNamespace, flags: &str) {
    let before = (namespace.pod_uids(), namespace.status("demo").version);
    namespace.apply("demo", &format!("size: 3\n{flags}"));
    let cluster = namespace
        .wait_for(namespace.api::<EtcdCluster>().get("demo"))
        .expect("the request succeeds");
    assert_eq!(cluster.spec.version, None);
    namespace.wait("demo", "a spec without a version", |status| {
        status.observed_generation == cluster.metadata.generation && status.is("Ready")
    });
    let status = namespace.status("demo");
    assert!(status.is("SpecApplied"), "{status:?}");
    assert_eq!((namespace.pod_uids(), status.version), before);
}

#[tag(gate, slow)]
#[test]
fn a_withdrawn_upgrade_and_a_quota_that_is_too_low_leave_no_trace() {
    let namespace = TestNamespace::with_cluster("quorate-withdrawn", 3);

    removing_the_version_reverts_an_upgrade_that_has_not_reached_every_member(&namespace);
    namespace.wait_applied();
    a_quota_below_the_size_of_the_database_reaches_no_member(&namespace);
}

/// The quota is rejected while the cluster runs, and again when it wakes up.
fn a_quota_below_the_size_of_the_database_reaches_no_member(namespace: &TestNamespace) {
    let put = |key: &str, bytes: usize| {
        let url = format!("http://{}:2379", namespace.address(&namespace.leader()));
        namespace
            .wait_for(async { connect(&url).await.unwrap().put(key, vec![7; bytes], None).await.unwrap() });
    };
    let is_rejected = |status: &quorate_plan::status::ClusterStatus| {
        let applied = status.condition("SpecApplied");
        status.ready_members == 3
            && applied.is_some_and(|applied| applied.message.contains("lower quota is rejected"))
    };
    (0..30).for_each(|n| put(&format!("key{n}"), 1_000_000));
    let pods = namespace.pod_uids();

    let too_small = "size: 3\netcd: {quotaBackendBytes: 20000000}";
    namespace.apply("demo", too_small);
    namespace.wait("demo", "the rejection", is_rejected);
    put("running", 1);
    assert_eq!(namespace.pod_uids(), pods);

    // Members that wake up have reported no size yet.
    namespace.apply("demo", &format!("{too_small}\nasleep: true"));
    namespace.wait("demo", "asleep", |status| status.ready_members == 0 && namespace.pods().is_empty());
    namespace.apply("demo", too_small);
    namespace.wait("demo", "the rejection after waking up", is_rejected);
    put("awake", 1);
    assert!(
        namespace
            .members()
            .iter()
            .all(|member| member.spec.options.quota_backend_bytes.is_none())
    );
}

/// Expects a cluster whose spec has no version.
fn removing_the_version_reverts_an_upgrade_that_has_not_reached_every_member(namespace: &TestNamespace) {
    let old = namespace.status("demo").version;
    let upgraded = || {
        let members = namespace.members();
        members
            .iter()
            .filter(|member| member.spec.version.to_string() == "3.7.5")
            .count()
    };

    namespace.apply("demo", "size: 3\nversion: 3.7.5");
    namespace.wait_up_to("demo", "the first member is upgraded", ROLLOUT_TIMEOUT, |_| upgraded() > 0);
    namespace.apply("demo", "size: 3");

    namespace.wait_up_to("demo", "the update to end", ROLLOUT_TIMEOUT, |status| {
        status.is("Ready") && status.updated_members == 3
    });
    assert_eq!(namespace.status("demo").version, old);
    assert_eq!(upgraded(), 0);
}

#[tag(gate, write_load)]
#[test]
fn flags_and_versions_roll_under_load() {
    let namespace = TestNamespace::new("quorate-roll");
    let served = EndpointWatch::watch(&namespace);
    namespace.apply("demo", "size: 3\nversion: 3.5.37");
    namespace.wait_ready("demo", 3);
    let (names, rolled) = (namespace.names(), Rolled { namespace: &namespace, served });
    let flags = "etcd: {snapshotCount: 5000}";
    let spec = format!("size: 3\nversion: 3.5.37\n{flags}");
    rolled.through(
        "a flag, with a pause",
        &spec,
        |namespace| paused(namespace, &spec),
        |namespace| flagged(namespace) == 3,
    );
    for version in ["3.6.18", "3.7.5", "3.6.18"] {
        let runs = |namespace: &TestNamespace| namespace.status("demo").version.as_deref() == Some(version);
        rolled.to(&format!("to {version}"), &format!("size: 3\nversion: {version}\n{flags}"), runs);
        assert_version_kept_when_unset(&namespace, flags);
    }
    assert_eq!(namespace.names(), names, "no member may be replaced");
}
