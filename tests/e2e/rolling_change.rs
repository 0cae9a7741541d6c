//! Rolling updates and restarts: changed flags and versions, and wrong images and flags.

use std::time::Duration;

use jiff::Timestamp;
use quorate_api::EtcdCluster;

use crate::{
    common::{
        SECONDS,
        load::{RATE, connect},
    },
    endpoints::EndpointWatch,
    load_report::planned,
    namespace::TestNamespace,
};

/// The time within which three Pods must be recreated, one at a time.
const ROLLOUT_TIMEOUT: Duration = Duration::from_secs(120);
/// The time within which the cluster must recover after the spec is reverted.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// The raft terms that a rolling update may use: one leadership transfer and possibly one election.
const TERMS: u64 = 2;

/// Returns the leader's raft term.
fn term(namespace: &TestNamespace) -> u64 {
    let url = format!("http://{}:2379", namespace.address(&namespace.leader()));
    namespace.wait_for(async {
        connect(&url).await.unwrap().status().await.expect("the request succeeds").raft_term()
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
        let load = namespace.load(50);
        let before = term(namespace);
        self.served.wait_for(3);
        self.served.min_ready();
        namespace.apply("demo", spec);
        meanwhile(namespace);
        let elapsed = namespace.wait("demo", description, ROLLOUT_TIMEOUT, |status| {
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
    namespace.members().iter().filter(|member| member.spec.options.snapshot_count == Some(5000)).count()
}

/// Pauses a rolling update after it has reached a member, and then resumes it.
fn paused(namespace: &TestNamespace, spec: &str) {
    let started =
        namespace.wait("demo", "the first member is updated", ROLLOUT_TIMEOUT, |_| flagged(namespace) > 0);
    namespace.apply("demo", &format!("{spec}\npaused: true"));
    let reported = namespace.wait("demo", "paused", SECONDS(10), |status| status.is("Paused"));
    let (changed, pods) = (flagged(namespace), namespace.pod_uids());
    println!("paused {:.1} s after {started:.1?}, {changed} members updated", reported.as_secs_f64());
    assert!((1..3).contains(&changed), "{changed} members are updated");
    // Without the pause, the next member would be updated within this time.
    std::thread::sleep(SECONDS(8));
    assert_eq!(flagged(namespace), changed, "a member was updated during the pause");
    assert!(
        namespace.pod_uids().iter().flatten().all(|uid| pods.contains(&Some(uid.clone()))),
        "a Pod was created during the pause"
    );
    namespace.apply("demo", spec);
}

/// Removes `spec.version` and checks that the version stays the same and no member is restarted.
fn assert_version_kept_when_unset(namespace: &TestNamespace, flags: &str) {
    let before = (namespace.pod_uids(), namespace.status("demo").version);
    namespace.apply("demo", &format!("size: 3\n{flags}"));
    let cluster =
        namespace.wait_for(namespace.api::<EtcdCluster>().get("demo")).expect("the request succeeds");
    assert_eq!(cluster.spec.version, None);
    namespace.wait("demo", "a spec without a version", SECONDS(10), |status| {
        status.observed_generation == cluster.metadata.generation && status.is("Ready")
    });
    let status = namespace.status("demo");
    assert!(status.is("SpecApplied"), "{status:?}");
    assert_eq!((namespace.pod_uids(), status.version), before);
}

#[test]
fn flags_and_versions_roll_under_load() {
    let namespace = TestNamespace::new("quorate-roll");
    let served = EndpointWatch::watch(&namespace);
    namespace.apply("demo", "size: 3\nversion: 3.5.35");
    namespace.wait_ready("demo", 3);
    let (names, rolled) = (namespace.names(), Rolled { namespace: &namespace, served });
    let flags = "etcd: {snapshotCount: 5000}";
    let spec = format!("size: 3\nversion: 3.5.35\n{flags}");
    rolled.through(
        "a flag, with a pause",
        &spec,
        |namespace| paused(namespace, &spec),
        |namespace| flagged(namespace) == 3,
    );
    for version in ["3.6.16", "3.7.3", "3.6.16"] {
        let runs = |namespace: &TestNamespace| namespace.status("demo").version.as_deref() == Some(version);
        rolled.to(&format!("to {version}"), &format!("size: 3\nversion: {version}\n{flags}"), runs);
        assert_version_kept_when_unset(&namespace, flags);
    }
    assert_eq!(namespace.names(), names, "no member may be replaced");
}

/// A sidecar that satisfies the restricted Pod Security Standard, but whose image cannot be pulled.
const BAD_SIDECAR: &str = "size: 3
podTemplate:
  spec:
    containers:
    - name: beside
      image: localhost:1/beside:v0.0.0
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}";

/// Applies a spec that cannot work and checks that the rolling update stops at one member, with that member's
/// name and `expected` in the condition. Then reverts the spec.
fn stops_at_one(namespace: &TestNamespace, description: &str, spec: &str, expected: &[&str]) {
    let previous = namespace.pod_uids();
    let untouched =
        || namespace.pod_uids().iter().filter(|uid| uid.is_some() && previous.contains(uid)).count();
    namespace.apply("demo", spec);
    // Keep the matching status, because a crash-looping container runs briefly at each restart.
    let seen = std::cell::RefCell::default();
    let stopped = namespace.wait(
        "demo",
        &format!("{description}: the rolling update stopped"),
        ROLLOUT_TIMEOUT,
        |status| {
            seen.replace(status.clone());
            let stopped =
                status.condition("Progressing").filter(|condition| condition.reason == "RolloutStopped");
            stopped
                .is_some_and(|condition| expected.iter().all(|fragment| condition.message.contains(fragment)))
        },
    );
    let status = seen.into_inner();
    let output = &status.condition("Progressing").unwrap().message;
    assert!(status.is("Available") && status.ready_members >= 2, "{description}: {status:?}");
    assert_eq!(untouched(), 2, "{description}: two members must be unchanged");
    let uids = namespace.pod_uids();
    let at = namespace.names().into_iter().zip(&uids).find(|(_, uid)| !previous.contains(uid)).unwrap().0;
    for word in expected.iter().copied().chain([at.as_str()]) {
        assert!(output.contains(word), "{description}: {word:?} is not in {output:?}");
    }
    namespace.apply("demo", "size: 3");
    let recovered =
        namespace.wait("demo", &format!("{description}: recovered"), RECOVERY_TIMEOUT, |status| {
            status.is("Ready") && status.is("SpecApplied") && status.ready_members == 3
        });
    println!(
        "{description}: the rolling update stopped after {:.1} s, recovered {:.1} s after the revert",
        stopped.as_secs_f64(),
        recovered.as_secs_f64()
    );
    assert_eq!(untouched(), 2, "{description}: two members must be unchanged");
}

#[test]
fn members_restart_one_at_a_time_and_a_bad_update_stops_at_one_member() {
    let namespace = TestNamespace::with_cluster("quorate-again", 3);
    let previous = namespace.pod_uids();
    let load = namespace.load(RATE);
    let now = format!("quorate.dev/restartedAt={}", Timestamp::now());
    namespace.kubectl.must(&["annotate", "etcd", "demo", &now], "");
    let elapsed = namespace.wait("demo", "all restarted", ROLLOUT_TIMEOUT, |status| {
        status.is("Ready") && namespace.pod_uids().iter().all(|uid| uid.is_some() && !previous.contains(uid))
    });
    println!("quorate.dev/restartedAt: {:.1} s", elapsed.as_secs_f64());
    planned("all restarted", &load.finish());

    let crashes = "size: 3\netcd: {extraArgs: {auth-token: nonsense}}";
    stops_at_one(&namespace, "a flag that makes etcd exit", crashes, &["auth: invalid auth options"]);
    let nowhere = "size: 3\nimage: localhost:1/etcd:v0.0.0";
    stops_at_one(&namespace, "a wrong image", nowhere, &["localhost:1/etcd:v0.0.0"]);
    // etcd itself keeps serving in this Pod.
    stops_at_one(&namespace, "a sidecar image that cannot be pulled", BAD_SIDECAR, &["[beside]"]);
}
