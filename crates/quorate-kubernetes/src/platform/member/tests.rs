//! Tests the planner's view of a member in each state of its objects and its guard.

use jiff::Timestamp;
use quorate_api::{EtcdMember, EtcdMemberSpec};
use quorate_member::guard::protocol::{DataReport, GuardReport, Phase};
use quorate_plan::{Blocker, Contents, Data, Member, PeerDomain, Process, Scheme};

use super::{Facts, PodWait, from_facts};
use crate::cache::{
    cached::{ContainerView, MemberView, PodView, PvcView, Readiness, Termination},
    store::Identity,
};

const NOW: &str = "2026-01-01T00:01:00Z";

fn at(text: &str) -> Timestamp {
    text.parse().unwrap()
}

/// A member that joined a formed cluster, with its Pod, its PVC and its guard's state.
struct Fixture {
    member: MemberView,
    pod: Option<PodView>,
    pvc: Option<PvcView>,
    guard: Option<GuardReport>,
    old_guard: Option<&'static str>,
    node_failed: bool,
    creation_error: Option<&'static str>,
    volume_gone: Option<String>,
    pod_wait: Option<PodWait>,
    seen: Option<Timestamp>,
    obstructed_since: Option<Timestamp>,
    scheduled: Option<Timestamp>,
}

fn fixture() -> Fixture {
    let spec: EtcdMemberSpec = serde_json::from_value(serde_json::json!({
        "cluster": "demo", "clusterUid": "c", "serial": 4, "version": "3.6.16", "image": "etcd",
        "admission": { "state": "existing", "token": "t", "initialCluster": [{ "name": "demo-b", "url": "http://b" }] },
    }))
    .unwrap();
    let identity = Identity { uid: "m".into(), name: "demo-a".into(), ..Identity::default() };
    let mut object = EtcdMember::new("demo-a", spec);
    object.status = Some(serde_json::from_value(serde_json::json!({ "started": true })).unwrap());
    let running = ContainerView { running: Some(at("2026-01-01T00:00:00Z")), ..ContainerView::default() };
    Fixture {
        member: MemberView { identity, object },
        pod: Some(PodView {
            owner: Some("m".into()),
            phase: "Running".into(),
            container: running,
            ..PodView::default()
        }),
        pvc: Some(PvcView { phase: "Bound".into(), ..PvcView::default() }),
        guard: Some(GuardReport {
            since: Some(at("2026-01-01T00:00:00Z")),
            ..GuardReport::new(Phase::Running, true, DataReport::Present)
        }),
        old_guard: None,
        node_failed: false,
        creation_error: None,
        volume_gone: None,
        pod_wait: None,
        seen: None,
        obstructed_since: None,
        scheduled: None,
    }
}

/// Applies `change` to the default scene, and returns the planner's view of the member.
fn observed(change: impl FnOnce(&mut Fixture)) -> Member {
    let mut fixture = fixture();
    change(&mut fixture);
    from_facts(&Facts {
        member: &fixture.member,
        pod: fixture.pod.as_ref(),
        pvc: fixture.pvc.as_ref(),
        guard: fixture.guard.as_ref(),
        clock_offset: None,
        readiness_observed_at: fixture.seen,
        obstructed_since: fixture.obstructed_since,
        without_pod_since: None,
        scheduled: fixture.scheduled,
        formed: true,
        peers_placed: true,
        volume_gone: fixture.volume_gone.as_deref(),
        pod_wait: fixture.pod_wait.clone(),
        creation_error: fixture.creation_error,
        old_guard: fixture.old_guard,
        node_failed: fixture.node_failed,
        restart_all: None,
        drift: None,
        misplaced: None,
        clients: Scheme::Http,
        domain: &PeerDomain("demo-peer.ns.svc.cluster.local".into()),
        now: at(NOW),
    })
}

fn blocked(member: &Member) -> &str {
    match &member.process {
        Process::Blocked { reason, .. } => reason,
        other => panic!("{other:?}"),
    }
}

const INTACT: Data = Data::known(true, true);
const LOST: Data = Data::known(true, false);

#[test]
fn a_running_member_is_observed_as_running() {
    let member = observed(|_| {});
    assert_eq!(member.process, Process::Running { since: at("2026-01-01T00:00:00Z") });
    assert_eq!(member.data, INTACT);
    assert_eq!(member.peer_url, "http://demo-a.demo-peer.ns.svc.cluster.local:2380");
}

#[test]
fn data_counts_as_lost_only_when_that_is_certain() {
    let gone = |fixture: &mut Fixture| (fixture.pod, fixture.guard) = (None, None);
    assert_eq!(observed(gone).data, INTACT, "a Pod that is deleted leaves its volume");
    let unresponsive = |fixture: &mut Fixture| fixture.guard = None;
    assert_eq!(observed(unresponsive).data, INTACT, "a guard that does not answer is no proof");
    let claimless = |fixture: &mut Fixture| (fixture.pod, fixture.pvc, fixture.guard) = (None, None, None);
    assert_eq!(observed(claimless).data, LOST);
    assert!(blocked(&observed(claimless)).contains("its PVC demo-a no longer exists"));
    let lost = |fixture: &mut Fixture| {
        (fixture.pod, fixture.guard) = (None, None);
        fixture.pvc = Some(PvcView { phase: "Lost".into(), ..PvcView::default() });
    };
    assert_eq!(observed(lost).data, LOST);
    let foreign = |fixture: &mut Fixture| {
        (fixture.pod, fixture.guard) = (None, None);
        fixture.pvc.as_mut().unwrap().cluster_uid = Some("other".into());
    };
    assert!(blocked(&observed(foreign)).contains("its PVC demo-a belongs to another cluster"));
    let node_lost = |fixture: &mut Fixture| fixture.volume_gone = Some("its volume is on node x".into());
    assert_eq!(observed(node_lost).data, LOST);
    let emptied = |fixture: &mut Fixture| fixture.guard.as_mut().unwrap().data = DataReport::Absent;
    assert_eq!(observed(emptied).data, LOST);
}

#[test]
fn a_new_process_may_not_have_created_its_files_yet() {
    let young = observed(|fixture| {
        let guard = fixture.guard.as_mut().unwrap();
        (guard.data, guard.since) = (DataReport::Absent, Some(at("2026-01-01T00:00:58Z")));
    });
    assert!(!young.data.started, "{:?}", young.data);
    let slow = observed(|fixture| {
        fixture.member.object.status = None;
        let guard = fixture.guard.as_mut().unwrap();
        (guard.data, guard.since) = (DataReport::Absent, Some(at("2026-01-01T00:00:30Z")));
    });
    assert!(!slow.data.started, "a slow first start is no data loss");
}

#[test]
fn the_pod_status_is_used_when_the_guard_does_not_respond() {
    let container = |change: fn(&mut PodView)| {
        observed(|fixture| {
            fixture.guard = None;
            let pod = fixture.pod.as_mut().unwrap();
            pod.container = ContainerView::default();
            change(pod);
        })
    };
    let pull = container(|pod| pod.container.waiting = Some(("ErrImagePull".into(), "no such image".into())));
    assert_eq!(blocked(&pull), "ErrImagePull: no such image");
    let created = container(|pod| pod.container.waiting = Some(("ContainerCreating".into(), String::new())));
    assert_eq!(blocked(&created), "its Pod is being created");
    let nowhere = container(|pod| pod.unschedulable = Some("0/1 nodes".into()));
    assert!(blocked(&nowhere).contains("cannot be scheduled: 0/1 nodes"));
    let killed = container(|pod| {
        let termination =
            Termination { at: None, code: 137, reason: "OOMKilled".into(), message: "words".into() };
        (pod.container.ended, pod.container.restarts) = (Some(termination), 2);
    });
    let Process::Exited { failures: 2, log_tail, .. } = &killed.process else {
        panic!("{killed:?}")
    };
    assert!(log_tail.contains("out of memory") && log_tail.contains("words"));
}

#[test]
fn an_earlier_exit_does_not_hide_what_a_container_is_waiting_for() {
    let after = |finished: &str, waiting: &str| {
        observed(|fixture| {
            let termination = Termination {
                at: None,
                code: 137,
                reason: finished.into(),
                message: "a slow request".into(),
            };
            let waiting = Some((waiting.into(), String::new()));
            fixture.guard = None;
            fixture.pod.as_mut().unwrap().container =
                ContainerView { running: None, waiting, ended: Some(termination), restarts: 1 };
        })
    };
    for reason in ["Unknown", "ContainerStatusUnknown"] {
        assert!(blocked(&after(reason, "PodInitializing")).contains("since its node restarted"));
    }
    assert_eq!(blocked(&after("Error", "ImagePullBackOff")), "ImagePullBackOff");
    let Process::Exited { log_tail: log, .. } = after("Error", "CrashLoopBackOff").process else {
        panic!()
    };
    assert!(log.ends_with("usually means a lack of memory"), "{log}");
}

#[test]
fn a_member_whose_volume_is_gone_before_its_first_start_is_misplaced() {
    let gone = |fixture: &mut Fixture| {
        (fixture.volume_gone, fixture.guard) = (Some("its volume is on node x".into()), None);
    };
    let new = observed(|fixture| {
        gone(fixture);
        fixture.member.object.status = None;
    });
    assert_eq!((new.misplaced.as_deref(), new.data_loss_evidence()), (Some("its volume is on node x"), None));
    assert_eq!(
        (observed(gone).misplaced, observed(gone).data_loss_evidence().as_deref()),
        (None, Some("its volume is on node x"))
    );
}

#[test]
fn drain_and_return_times_follow_pod_readiness() {
    let ready = |is, since: &str| Readiness { is, since: Some(at(since)), reason: String::new() };
    let draining_seen = |ready: Readiness, witnessed: Option<Timestamp>| {
        let member = observed(|fixture| {
            fixture.seen = witnessed;
            fixture.member.object.spec.draining = Some("2026-01-01T00:00:55.400Z".into());
            fixture.pod.as_mut().unwrap().ready = ready;
        });
        member.draining.unwrap().propagated_at
    };
    let draining = |ready| draining_seen(ready, None);
    assert_eq!(draining(ready(true, "2026-01-01T00:00:10Z")), None, "the Pod is still ready");
    assert_eq!(draining(ready(false, "2026-01-01T00:00:55Z")), Some(at("2026-01-01T00:00:55.400Z")));
    assert_eq!(draining(ready(false, "2026-01-01T00:00:10Z")), Some(at("2026-01-01T00:00:55.400Z")));
    assert_eq!(draining(ready(false, "2026-01-01T00:00:57Z")), Some(at("2026-01-01T00:00:58Z")));
    // Kubernetes records whole seconds, so the operator's own observation is more precise, unless it was
    // late.
    for (witnessed, expected) in [("57.200", "57.200"), ("59.900", "58")] {
        let [witnessed, expected] =
            [witnessed, expected].map(|second| at(&format!("2026-01-01T00:00:{second}Z")));
        assert_eq!(draining_seen(ready(false, "2026-01-01T00:00:57Z"), Some(witnessed)), Some(expected));
    }
    let unresponsive = observed(|fixture| {
        fixture.member.object.spec.draining = Some("2026-01-01T00:00:40Z".into());
        fixture.pod.as_mut().unwrap().ready = ready(true, "2026-01-01T00:00:10Z");
    });
    assert_eq!(
        unresponsive.draining.unwrap().propagated_at,
        Some(at("2026-01-01T00:00:50Z")),
        "the wait times out"
    );

    let returned = |ready: Readiness| {
        let member = observed(|fixture| {
            fixture.member.object.spec.returned = Some("2026-01-01T00:00:55.400Z".into());
            let pod = fixture.pod.as_mut().unwrap();
            (pod.ready, pod.in_service) = (ready, Some(true));
        });
        member.returned.unwrap()
    };
    assert_eq!(returned(ready(false, "2026-01-01T00:00:10Z")), at(NOW));
    assert_eq!(returned(ready(true, "2026-01-01T00:00:55Z")), at("2026-01-01T00:00:55.400Z"));
    assert_eq!(returned(ready(true, "2026-01-01T00:00:57Z")), at("2026-01-01T00:00:58Z"));
}

#[test]
fn a_start_counts_from_the_arrival_on_a_node_or_from_the_restart_of_the_container() {
    let long_ago = at("2025-12-31T23:00:00Z");
    let just_now = at("2026-01-01T00:00:55Z");
    let placed = observed(|fixture| {
        fixture.scheduled = Some(just_now);
        fixture.guard = None;
        let pod = fixture.pod.as_mut().unwrap();
        pod.created = Some(long_ago);
        pod.container.running = None;
    });
    let restarted = observed(|fixture| {
        fixture.guard.as_mut().unwrap().phase = Phase::Resolving;
        let pod = fixture.pod.as_mut().unwrap();
        pod.created = Some(long_ago);
        pod.container.running = Some(just_now);
    });

    for member in [placed, restarted] {
        assert!(
            matches!(member.process, Process::Blocked { at, .. } if at == just_now),
            "{:?}",
            member.process
        );
    }
}

#[test]
fn a_pod_that_a_sidecar_keeps_unready_is_reported() {
    let closed = |in_service, is, since: &str| {
        observed(|fixture| {
            let pod = fixture.pod.as_mut().unwrap();
            pod.in_service = in_service;
            let reason = "containers with unready status: [sidecar]".to_owned();
            pod.ready = Readiness { is, since: Some(at(since)), reason };
        })
        .closed
    };
    let long_ago = "2026-01-01T00:00:10Z";
    assert!(closed(Some(true), false, long_ago).unwrap().contains("[sidecar]"));
    assert_eq!(closed(Some(true), true, long_ago), None);
    assert_eq!(closed(Some(false), false, long_ago), None, "the operator itself keeps clients away");
    assert_eq!(closed(Some(true), false, "2026-01-01T00:00:58Z"), None, "it may just be coming up");
    let fresh = observed(|fixture| {
        let pod = fixture.pod.as_mut().unwrap();
        (pod.in_service, pod.in_service_since) = (Some(true), Some(at("2026-01-01T00:00:58Z")));
        pod.ready = Readiness { is: false, since: Some(at(long_ago)), reason: String::new() };
    });
    assert_eq!(fresh.closed, None, "its gate was opened a moment ago");
    assert_eq!(fresh.returned, Some(at(NOW)), "the next member to stop must wait for its clients");
}

#[test]
fn a_member_stays_closed_through_a_drain() {
    for (in_service, obstructed_since, expected) in [
        (Some(false), "2026-01-01T00:00:10Z", true),
        (Some(true), "2026-01-01T00:00:10Z", true),
        (None, "2026-01-01T00:00:10Z", true),
        (Some(false), "2026-01-01T00:00:55Z", false),
    ] {
        let member = observed(|fixture| {
            fixture.obstructed_since = Some(at(obstructed_since));
            let pod = fixture.pod.as_mut().unwrap();
            pod.in_service = in_service;
            pod.in_service_since = in_service.map(|_| at(NOW));
        });
        assert_eq!(member.closed.is_some(), expected, "{in_service:?} since {obstructed_since}");
    }
}

#[test]
fn a_replaced_pod_is_blocked_since_its_drain_began() {
    let deleting = observed(|fixture| {
        fixture.member.object.spec.draining = Some("2026-01-01T00:00:55Z".into());
        let pod = fixture.pod.as_mut().unwrap();
        (pod.identity.deleting, pod.created) = (true, Some(at("2026-01-01T00:00:00Z")));
    });
    let Process::Blocked { at: since, .. } = deleting.process else {
        panic!("{:?}", deleting.process)
    };
    assert_eq!(since, at("2026-01-01T00:00:55Z"));
}

#[test]
fn a_member_is_blocked_if_its_guard_could_not_start_etcd() {
    let incompatible = observed(|fixture| {
        let guard = fixture.guard.as_mut().unwrap();
        (guard.phase, guard.started, guard.data) = (Phase::Waiting, false, DataReport::Absent);
        guard.start_error = Some("its peer certificates cannot be used".into());
        fixture.member.object.status = None;
    });
    assert!(blocked(&incompatible).contains("cannot be used"));
}

#[test]
fn a_terminating_or_foreign_pod_does_not_count_as_running() {
    let deleting = observed(|fixture| fixture.pod.as_mut().unwrap().identity.deleting = true);
    assert!(blocked(&deleting).contains("is being deleted"));
    assert_eq!(deleting.blocker, Some(Blocker::Stopping));
    let foreign = observed(|fixture| fixture.pod.as_mut().unwrap().owner = Some("other".into()));
    assert!(blocked(&foreign).contains("not managed by the operator"));
}

#[test]
fn a_waiting_guard_counts_as_not_started_once_its_peers_are_scheduled() {
    let waiting = |fixture: &mut Fixture| {
        let guard = fixture.guard.as_mut().unwrap();
        (guard.phase, guard.started, guard.data) = (Phase::Waiting, false, DataReport::Absent);
        fixture.member.object.status = None;
    };
    let member = observed(waiting);
    assert_eq!((member.process, member.data), (Process::NotStarted, Data::known(false, false)));
}

#[test]
fn only_a_local_volume_that_cannot_be_mounted_may_be_lost() {
    let since = |time: &str, wait: Option<PodWait>, is_deleted| {
        observed(|fixture| {
            let (pod, pvc) = (fixture.pod.as_mut().unwrap(), fixture.pvc.as_mut().unwrap());
            (pod.created, pod.ready.since) = (Some(at(time)), Some(at(time)));
            (pod.container, fixture.guard, fixture.pod_wait) = (ContainerView::default(), None, wait);
            (pvc.volume, pvc.identity.deleting) = (Some("pv-7".into()), is_deleted);
        })
    };
    assert_eq!(since("2026-01-01T00:00:55Z", None, false).blocker, Some(Blocker::Starting));
    for (wait, blocker, expected) in [
        (None, Some(Blocker::Infrastructure), "waiting is usually enough"),
        (
            Some(PodWait::Infrastructure("q8zt".into())),
            Some(Blocker::Infrastructure),
            "q8zt; Kubernetes keeps trying",
        ),
        (Some(PodWait::OtherVolume("q8zt".into())), None, "q8zt"),
        (
            Some(PodWait::LocalVolume("q8zt".into())),
            Some(Blocker::Manual),
            "q8zt; check whether its volume pv-7",
        ),
    ] {
        let stuck = since("2026-01-01T00:00:10Z", wait, false);
        let message = blocked(&stuck);
        assert!(message.contains(expected), "{message}");
        assert_eq!(message.contains("`kubectl delete pvc"), blocker == Some(Blocker::Manual), "{message}");
        assert_eq!((stuck.data, stuck.blocker), (INTACT, blocker));
    }
    assert_eq!(
        since("2026-01-01T00:00:55Z", None, true).data_loss_evidence().unwrap(),
        "its PVC demo-a is being deleted"
    );
}

fn crash(fixture: &mut Fixture, restarts: u32, message: &str) {
    let ended = Some(Termination { at: None, code: 2, reason: "Error".into(), message: message.into() });
    fixture.guard = None;
    fixture.pod.as_mut().unwrap().container = ContainerView { ended, restarts, ..ContainerView::default() };
}

#[test]
fn a_deleted_pvc_keeps_its_data_while_etcd_can_serve_from_it() {
    let after = |change: fn(&mut Fixture)| {
        observed(|fixture| {
            fixture.pvc.as_mut().unwrap().identity.deleting = true;
            change(fixture);
        })
    };
    for member in
        [after(|_| {}), after(|fixture| fixture.guard = None), after(|fixture| crash(fixture, 0, ""))]
    {
        assert_eq!(member.data.contents, Contents::Terminating, "{member:?}");
    }
    for member in [
        after(|fixture| (fixture.guard, fixture.node_failed) = (None, true)),
        after(|fixture| fixture.guard.as_mut().unwrap().phase = Phase::Refused),
        after(|fixture| crash(fixture, 2, "")),
        after(|fixture| fixture.pod.as_mut().unwrap().identity.deleting = true),
        after(|fixture| (fixture.guard, fixture.pod) = (None, None)),
    ] {
        assert_eq!(
            member.data_loss_evidence().as_deref(),
            Some("its PVC demo-a is being deleted"),
            "{member:?}"
        );
    }
}

#[test]
fn a_guard_that_is_too_old_never_means_that_data_is_absent() {
    let old = |fixture: &mut Fixture| (fixture.guard, fixture.old_guard) = (None, Some("too old"));
    assert_eq!(observed(old).data, INTACT);

    let unrecorded = observed(|fixture| {
        old(fixture);
        fixture.member.object.status = None;
    });
    assert_eq!(unrecorded.data.contents, Contents::Unreadable("too old".into()));
}

#[test]
fn the_exit_report_tells_damage_from_an_io_error() {
    let evidence = |data: &str, cause: &str| {
        let message = format!("\tmain.go:1\n{{\"dataAfterExit\":{data}}}\n{cause}\n");
        observed(|fixture| crash(fixture, 2, &message)).data_loss_evidence()
    };
    assert!(evidence(r#""Truncated""#, "[signal SIGBUS").unwrap().contains("SIGBUS"));
    assert_eq!(evidence(r#""Present""#, "[signal SIGBUS"), None);
    assert!(evidence(r#""Present","integrity":"CorruptDatabase""#, "panic: q8zt").is_some());
    assert_eq!(evidence(r#""Present","integrity":"Intact""#, "panic: invalid database"), None);
    assert_eq!(evidence(r#""Present""#, "panic: invalid database"), None);
    assert_eq!(evidence(r#"{"Unreadable":"I/O error"}"#, "panic: invalid database"), None);
}

#[test]
fn a_missing_secret_is_not_blamed_on_the_data_volume() {
    let member = observed(|fixture| {
        let pod = fixture.pod.as_mut().unwrap();
        (pod.container, pod.ready.since) = (ContainerView::default(), Some(at("2026-01-01T00:00:10Z")));
        (fixture.guard, fixture.creation_error) = (None, Some("Secret a is missing"));
    });
    assert_eq!(blocked(&member), "its Pod has not started: Secret a is missing");
}
