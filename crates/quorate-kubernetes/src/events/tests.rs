use std::time::Duration;

use quorate_plan::{
    ClusterId, Decision, MemberId, MemberName, Operation, OperationKind, Step,
    status::{ClusterStatus, Condition, OperationStatus},
};
use quorate_reconciler::Outcome;

use super::{
    Kind,
    draft::{EventDraft, Reported},
};

/// Builds a status. Conditions are written as `Kind=Status/Reason`.
fn status(formed: bool, operation: Option<&str>, conditions: &[&str]) -> ClusterStatus {
    let condition = |text: &&str| {
        let (kind, rest) = text.split_once('=').unwrap();
        let (status, reason) = rest.split_once('/').unwrap();
        Condition {
            kind: kind.into(),
            status: status.into(),
            reason: reason.into(),
            message: format!("{kind} is {status}"),
            last_transition_time: String::new(),
            observed_generation: None,
        }
    };
    ClusterStatus {
        cluster_id: formed.then(|| "1".into()),
        operation: operation.map(|kind| OperationStatus { kind: kind.into(), ..OperationStatus::default() }),
        conditions: conditions.iter().map(condition).collect(),
        ..ClusterStatus::default()
    }
}

fn name() -> MemberName {
    MemberName("demo-x".into())
}

fn work(kind: OperationKind) -> Operation {
    Operation { kind, member: None, since: None }
}

fn act(kind: OperationKind, reason: &str, steps: &[Step]) -> Decision {
    Decision::Act { steps: steps.to_vec(), operation: work(kind), reason: reason.into(), gives_up: None }
}

fn wait(kind: Option<OperationKind>, reason: &str) -> Decision {
    Decision::Wait {
        on: quorate_plan::WaitingOn::Quorum,
        operation: kind.map(work),
        reason: reason.into(),
        requeue_after: Duration::ZERO,
    }
}

fn done(steps: &[Step]) -> Vec<Outcome> {
    steps
        .iter()
        .map(|step| Outcome { step: step.clone(), error: None, is_deferred: false })
        .collect()
}

fn reasons(events: &[EventDraft]) -> Vec<&str> {
    events.iter().map(|condition| &*condition.reason).collect()
}

const SERVING: [&str; 4] = [
    "QuorumLost=False/QuorumServes",
    "Available=True/QuorumServes",
    "Degraded=False/AsExpected",
    "Ready=True/AllMembersReady",
];

#[test]
fn creating_a_cluster_produces_two_events() {
    let start = Step::Start { name: name(), check: true };
    let discard = Step::Drain { name: name() };
    let formed = Step::RecordFormed { cluster_id: ClusterId(1) };
    let forming = [
        "QuorumLost=False/Forming",
        "Available=False/Forming",
        "Degraded=True/MembersUnhealthy",
        "SpecApplied=True/Applied",
        "Paused=False/NotPaused",
    ];
    let nearly = [
        "QuorumLost=Unknown/NoLeader",
        "Available=False/NoLeader",
        "Degraded=True/MembersUnhealthy",
        "SpecApplied=True/Applied",
    ];
    let partly =
        ["QuorumLost=False/QuorumServes", "Available=True/QuorumServes", "Degraded=True/MembersUnhealthy"];
    let bootstrap =
        |steps: &[Step]| act(OperationKind::Bootstrap, "3 members form the cluster together", steps);
    let passes = [
        (bootstrap(std::slice::from_ref(&discard)), status(false, Some("Bootstrap"), &forming)),
        (bootstrap(std::slice::from_ref(&start)), status(false, Some("Bootstrap"), &forming)),
        (wait(None, "something"), status(false, None, &forming)),
        (bootstrap(&[formed]), status(true, Some("Bootstrap"), &nearly)),
        (wait(Some(OperationKind::Bootstrap), "soon"), status(true, Some("Bootstrap"), &partly)),
        (Decision::Settled, status(true, None, &SERVING)),
        (Decision::Settled, status(true, None, &SERVING)),
    ];
    let (mut reported, mut before, mut events) = (Reported::default(), None, Vec::new());
    for (decision, after) in passes {
        events.extend(reported.drafts(before.as_ref(), &after, &decision, &done(decision.steps())));
        before = Some(after);
    }
    assert_eq!(reasons(&events), ["Bootstrap", "QuorumServes"], "{events:#?}");
    assert_eq!(events[0].note, "3 members form the cluster together");
    assert!(events.iter().all(|event| event.kind == Kind::Normal));
}

/// The conditions before and after a change, and the expected Events.
type Change<'a> = (&'a [&'a str], &'a [&'a str], &'a [(Kind, &'a str)]);

#[test]
fn a_condition_change_is_reported_once() {
    let lost = ["QuorumLost=True/MajorityDown", "Available=False/MajorityDown", "Degraded=True/MajorityDown"];
    let one_down =
        ["QuorumLost=False/QuorumServes", "Available=True/QuorumServes", "Degraded=True/MembersUnhealthy"];
    let blind =
        ["QuorumLost=Unknown/NotObserved", "Available=Unknown/NotObserved", "Degraded=True/NotObserved"];
    let paused = ["Paused=True/SpecPaused"];
    let (normal, warning) = (Kind::Normal, Kind::Warning);
    let cases: [Change<'_>; 18] = [
        (&SERVING, &["Degraded=True/Restart"], &[]),
        (&["Degraded=True/Restart"], &["Degraded=True/MembersUnhealthy"], &[(warning, "MembersUnhealthy")]),
        (&SERVING, &["Available=False/Forming"], &[]),
        (&SERVING, &["SpecApplied=False/RollingOut"], &[(normal, "RollingOut")]),
        (
            &["SpecApplied=False/RollingOut"],
            &["SpecApplied=False/RolloutStopped"],
            &[(warning, "RolloutStopped")],
        ),
        (&SERVING, &SERVING, &[]),
        (&SERVING, &one_down, &[(warning, "MembersUnhealthy")]),
        (&one_down, &one_down, &[]),
        (&one_down, &SERVING, &[(normal, "AsExpected")]),
        (&SERVING, &lost, &[(warning, "MajorityDown")]),
        (&lost, &one_down, &[(normal, "QuorumServes"), (warning, "MembersUnhealthy")]),
        (&lost, &SERVING, &[(normal, "QuorumServes"), (normal, "AsExpected")]),
        (&SERVING, &blind, &[(warning, "NotObserved")]),
        (&blind, &SERVING, &[(normal, "AsExpected")]),
        (&["SpecApplied=True/Applied"], &["SpecApplied=False/NotApplied"], &[(warning, "NotApplied")]),
        (&["SpecApplied=False/NotApplied"], &["SpecApplied=True/Applied"], &[(normal, "Applied")]),
        (&["Paused=False/NotPaused"], &paused, &[(normal, "SpecPaused")]),
        (&paused, &["Paused=False/NotPaused"], &[(normal, "NotPaused")]),
    ];
    for (before, after, expected) in cases {
        let (before, after) = (status(true, None, before), status(true, None, after));
        let events = Reported::default().drafts(Some(&before), &after, &Decision::Settled, &[]);
        let events: Vec<_> = events.iter().map(|condition| (condition.kind, &*condition.reason)).collect();
        assert_eq!(events, expected, "{before:#?} -> {after:#?}");
    }
}

#[test]
fn significant_steps_are_reported_and_preparations_are_not() {
    let serving = status(true, None, &SERVING);
    let promote = Step::Promote { name: name(), id: MemberId(1) };
    let start = Step::Start { name: name(), check: true };
    let reserve = Step::Drain { name: name() };
    let url = "http://demo-x:2380".to_owned();
    for (kind, steps, note) in [
        (OperationKind::ScaleOut, vec![promote], Some("because (Promote demo-x)")),
        (OperationKind::ScaleOut, vec![start.clone()], None),
        (OperationKind::Recover, vec![start.clone()], Some("because (Start demo-x)")),
        (OperationKind::ScaleIn, vec![reserve.clone()], None),
        (
            OperationKind::ScaleOut,
            vec![reserve, Step::AddLearner { name: name(), peer_url: url }],
            Some("because (AddLearner demo-x)"),
        ),
        (
            OperationKind::Replace,
            vec![Step::Remove { id: MemberId(1), name: "demo-x".into() }, Step::Discard { name: name() }],
            Some("because (Remove demo-x, Discard demo-x)"),
        ),
    ] {
        let decision = act(kind, "because", &steps);
        let events = Reported::default().drafts(Some(&serving), &serving, &decision, &done(&steps));
        let notes: Vec<_> = events.iter().map(|condition| (&*condition.reason, &*condition.note)).collect();
        assert_eq!(notes, note.map(|note| (kind.name(), note)).into_iter().collect::<Vec<_>>());
    }
}

#[test]
fn an_abandoned_bootstrap_is_a_warning() {
    let forming = status(false, Some("Bootstrap"), &[]);
    let steps = [Step::Discard { name: name() }];
    let decision = act(OperationKind::Bootstrap, "it did not form in 60 s", &steps);
    let events = Reported::default().drafts(Some(&forming), &forming, &decision, &done(&steps));
    assert_eq!(
        (events[0].kind, &*events[0].note),
        (Kind::Warning, "it did not form in 60 s (Discard demo-x)")
    );
}

#[test]
fn a_failed_step_is_reported_once_until_its_error_changes() {
    let serving = status(true, None, &SERVING);
    let (remove, discard) =
        (Step::Remove { id: MemberId(1), name: "demo-x".into() }, Step::Discard { name: name() });
    let mut reported = Reported::default();
    let mut pass = |error: Option<&str>| {
        let outcomes = [
            Outcome { step: remove.clone(), error: None, is_deferred: false },
            Outcome {
                step: discard.clone(),
                error: error.map(str::to_owned),
                is_deferred: error == Some("later"),
            },
        ];
        let decision = act(OperationKind::ScaleIn, "because", &[]);
        let outcomes = if error.is_some() { &outcomes[..] } else { &outcomes[1..] };
        reported
            .drafts(Some(&serving), &serving, &decision, outcomes)
            .into_iter()
            .map(|condition| format!("{} {}: {}", condition.kind.name(), condition.reason, condition.note))
            .collect::<Vec<_>>()
    };
    let act = "Normal ScaleIn: because (Remove demo-x)";
    assert_eq!(pass(Some("later")), [act]);
    assert_eq!(pass(Some("no")), [act, "Warning DiscardFailed: Discard demo-x: no"]);
    assert_eq!(pass(Some("no")), [act]);
    assert_eq!(pass(Some("still no")), [act, "Warning DiscardFailed: Discard demo-x: still no"]);
    assert_eq!(pass(None), ["Normal ScaleIn: because (Discard demo-x)"]);
    assert_eq!(pass(Some("still no")), [act, "Warning DiscardFailed: Discard demo-x: still no"]);
}
