//! Rolling updates and restarts: changed flags and versions, and wrong images and flags.

use std::time::Duration;

use jiff::Timestamp;
use quorate_test::{
    etcd::WRONG_OPTIONS,
    etcd::wait_until,
    kubernetes::namespace::{IN_PLAIN_TEXT, TestNamespace},
    load::RATE,
    tag,
};

use crate::load_report::planned;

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

/// Expects a cluster whose members have all been restarted.
fn restarts_skip_the_initial_check_unless_it_is_required(namespace: &TestNamespace) {
    let was_checked = |name: &str| {
        namespace
            .kubectl
            .must(&["logs", name, "--container=etcd"], "")
            .contains("starting initial corruption check")
    };
    assert!(!namespace.names().iter().any(|name| was_checked(name)));

    let pods = namespace.pod_uids();
    namespace.apply("demo", "size: 3\netcd: {initialCorruptionCheck: true}");
    namespace.wait_applied();
    assert_eq!(namespace.pod_uids(), pods, "the edit restarts no member");

    // A start skips the check unless both peers respond within a second, and the DNS cache may still have their old addresses.
    let follower = namespace.follower();
    wait_until("a planned restart runs the check", || {
        namespace.quorate(&["restart", &follower, "--wait"]);
        was_checked(&follower)
    });
}

#[tag(write_load)]
#[test]
fn members_restart_one_at_a_time_and_a_bad_update_stops_at_one_member() {
    let namespace = TestNamespace::with_cluster("quorate-again", 3);
    let previous = namespace.pod_uids();
    let load = namespace.load(RATE);
    let now = format!("quorate.dev/restartedAt={}", Timestamp::now());
    namespace.kubectl.must(&["annotate", "etcd", "demo", &now], "");
    let elapsed = namespace.wait_up_to("demo", "all restarted", ROLLOUT_TIMEOUT, |status| {
        status.is("Ready") && namespace.pod_uids().iter().all(|uid| uid.is_some() && !previous.contains(uid))
    });
    println!("quorate.dev/restartedAt: {:.1} s", elapsed.as_secs_f64());
    let outcome = load.finish();
    planned("all restarted", &outcome);
    outcome.assert_drained(3);
    restarts_skip_the_initial_check_unless_it_is_required(&namespace);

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
