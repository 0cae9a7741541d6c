//! Drains, the review of a manifest, and what the planner is told about hosts.

use quorate_api::manifest::{self, hosts::HostSettings};
use quorate_plan::{hosts::choose, status::ConditionType};
use serde_json::json;

use super::*;
use crate::hosts::{
    admin::unmanaged,
    changes,
    client::{CallError, ReportResult},
    gate::taken_down,
};

fn report_result(agent: &str, versions: &[&str]) -> ReportResult {
    let versions = versions.iter().map(|version| version.parse().unwrap()).collect();
    Ok((Report { versions, ..report(agent) }, SignedDuration::ZERO))
}

#[test]
fn a_new_leader_supersedes_a_term_that_is_ahead_of_the_revision() {
    let stamp = |epoch, term, raft_term| StateVersion { epoch, term, raft_term, number: 0 };
    for (known, own, takes_over) in [
        (stamp(0, 409, 0), stamp(0, 29, 0), true),
        (stamp(0, 29, 0), stamp(0, 29, 0), true),
        (stamp(0, 409, 0), stamp(0, 29, 3), true),
        (stamp(0, 29, 4), stamp(0, 29, 3), false),
        (stamp(1, 5, 0), stamp(0, 29, 0), false),
    ] {
        assert_eq!(known.is_fenced_by(own.after(known)), takes_over, "{known:?} {own:?}");
    }
}

#[test]
fn a_cluster_without_a_leading_agent_is_never_reported_healthy() {
    let condition = |kind, status| json!({"type": kind, "status": status, "reason": "AsExpected", "message": "", "lastTransitionTime": ""});
    let conditions =
        [condition("Ready", "True"), condition("Available", "True"), condition("Degraded", "False")];
    let status = unmanaged(serde_json::from_value(json!({"conditions": conditions})).unwrap(), "no leader");
    let holds = [ConditionType::Ready, ConditionType::Available, ConditionType::Degraded]
        .map(|kind| status.holds(kind));
    assert_eq!(holds, [false, true, true]);
}

#[test]
fn only_a_leading_agent_reports_a_member_as_added_manually() {
    let condition = json!({"type": "Degraded", "status": "True", "reason": "AddedByHand", "message": "", "lastTransitionTime": ""});
    let status = unmanaged(serde_json::from_value(json!({"conditions": [condition]})).unwrap(), "no leader");
    assert_eq!(status.conditions[0].reason, "NotObserved");
}

#[test]
fn a_change_to_a_host_makes_the_status_outdated() {
    let mut state = stored_state();
    let mut raises = |change: &dyn Fn(&mut StoredState)| {
        let before = state.cluster.generation;
        change(&mut state);
        state.cluster.generation > before
    };
    let put = |host: HostEntry| {
        move |state: &mut StoredState| {
            ChangeRequest::Apply(None, vec![host.clone()])
                .apply(state, Timestamp::now())
                .unwrap();
        }
    };
    for changed in [host("b=10.0.0.9", "b"), host("d=10.0.0.4", "d")] {
        assert!(raises(&put(changed.clone())));
        assert!(!raises(&put(changed)), "the same host again");
    }
    for request in [ChangeRequest::Drain("d".into()), ChangeRequest::Undrain("d".into())] {
        let amend = |state: &mut StoredState| request.clone().apply(state, Timestamp::now()).unwrap();
        assert!(raises(&amend));
        assert!(!raises(&amend), "the same request again");
    }
}

#[test]
fn every_request_that_takes_a_member_down_is_recognized() {
    let mut before = stored_state();
    before.hosts[0].spec.listen = [before.hosts[0].spec.address].into();
    for (spec, agent, expected) in [("a=10.0.0.9", "a", 1), ("b=10.0.0.9", "b", 0), ("b=10.0.0.2", "new", 1)]
    {
        let mut after = before.clone();
        ChangeRequest::Apply(None, vec![host(spec, agent)])
            .apply(&mut after, Timestamp::now())
            .unwrap();
        assert_eq!(taken_down(&before, &after).len(), expected, "{spec} {agent}");
    }

    let (mut state, members) = (before.clone(), before.members.clone());
    ChangeRequest::Drain("a".into()).apply(&mut state, Timestamp::now()).unwrap();
    assert!(state.is_drained("a") && state.members[0].restart);
    assert_eq!(
        (taken_down(&before, &state), taken_down(&state, &state)),
        (vec![members[0].name.clone()], vec![])
    );
    ChangeRequest::Undrain("a".into()).apply(&mut state, Timestamp::now()).unwrap();
    assert_eq!((state.is_drained("a"), &state.members), (false, &members));
    assert!(!serde_json::to_string(&state).unwrap().contains("extras"));
}

#[test]
fn a_new_member_goes_to_a_spare_that_can_run_it() {
    let mut state = stored_state();
    state
        .hosts
        .extend(["d=10.0.0.4", "e=10.0.0.5", "f=10.0.0.6"].map(|spec| host(spec, &spec[..1])));
    ChangeRequest::Drain("e".into()).apply(&mut state, Timestamp::now()).unwrap();
    let mut all = ["a", "b", "c", "d", "e", "f"].map(|agent| report_result(agent, &[DEFAULT_VERSION]));
    all[1] = Err(CallError::Unreachable { host: "b".into(), socket: String::new(), reason: String::new() });
    all[3] = report_result("d", &["3.5.35"]);
    let seen = observed(&state.into(), &all, Default::default(), Timestamp::now()).unwrap();
    assert_eq!(choose(&seen.hosts).unwrap().name, "f");
    assert!(seen.hosts[1].problem.as_ref().unwrap().ends_with("run `quorate host forget b`"));
    assert!(seen.members.iter().all(|member| member.drift.is_none()));
}

#[test]
fn changes_are_listed_with_their_risks() {
    let read = |spec: &str, user: &str| {
        let text = format!(
            "{{apiVersion: quorate.dev/v1alpha1, kind: EtcdCluster, metadata: {{name: demo}}, spec: {{{spec}}}}}\n\
             ---\n{{kind: EtcdUser, metadata: {{name: {user}}}, \
             spec: {{cluster: demo, access: [{{prefix: /, may: Read}}]}}}}"
        );
        manifest::read(&text).unwrap()
    };
    let old = read("size: 5, version: 3.6.16, auth: {mode: Enabled}", "pg");
    let new = read(
        "size: 3, version: 3.6.9, auth: {mode: Disabled}, tls: {client: {mode: Disabled}}, \
         etcd: {extraEnv: {TOKEN: secret}}",
        "app",
    );
    let lines = |from: &Manifest, to: &Manifest| {
        let before = RecordFile::new(from, PinnedDefaults::from_spec(&from.spec));
        Vec::from_iter(changes::to_spec(&before, &to.spec, &to.users).iter().map(ToString::to_string))
    };
    let expected = [
        "spec.auth.mode: Enabled → Disabled (turns off authentication)",
        "spec.etcd.extraEnv.TOKEN: changed",
        "spec.size: 5 → 3 (shrinks the cluster)",
        "spec.tls.client.mode: unset → Disabled (turns off TLS)",
        "spec.version: 3.6.16 → 3.6.9 (downgrades etcd)",
        "user app: added",
        "user pg: removed (deletes a user)",
    ];
    assert_eq!(lines(&old, &new), expected);
    assert_eq!(lines(&new, &old).iter().filter(|line| line.ends_with(')')).count(), 1);
    assert!(lines(&old, &old).is_empty());
}

#[test]
fn a_removed_host_is_remembered_until_it_is_added_again() {
    let (mut state, spare) = (stored_state(), host("d=10.0.0.4", "d"));
    let risks = |state: &StoredState| {
        let changes = changes::to_hosts(state, std::slice::from_ref(&spare.spec), &HostSettings::default());
        Vec::from_iter(changes.into_iter().map(|change| change.risk))
    };
    assert_eq!(risks(&state), [None]);
    for (change, expected) in [
        (ChangeRequest::Apply(None, vec![spare.clone()]), vec![]),
        (ChangeRequest::RemoveHost("d".into()), vec![Some("brings back a removed host")]),
        (ChangeRequest::Apply(None, vec![spare.clone()]), vec![]),
    ] {
        change.apply(&mut state, Timestamp::now()).unwrap();
        assert_eq!(risks(&state), expected);
    }
}

#[test]
fn changes_of_hosts_that_would_stop_members_are_refused() {
    let mut state = stored_state();
    let other_port = state.hosts[0].spec.clone().with_port(Some(4000));
    assert!(
        changes::check_hosts(&state, &[other_port], true)
            .unwrap_err()
            .contains("cannot change to 4000")
    );

    let moved = ["a=10.1.0.1", "b=10.1.0.2"].map(|spec| spec.parse().unwrap());
    assert_eq!(changes::check_hosts(&state, &moved, true), Ok(()));
    state
        .hosts
        .iter_mut()
        .for_each(|host| host.spec.listen = [host.spec.address].into());
    assert!(
        changes::check_hosts(&state, &moved, true)
            .unwrap_err()
            .contains("would lose quorum")
    );
    assert_eq!(changes::check_hosts(&state, &moved[..1], true), Ok(()));
    assert_eq!(changes::check_hosts(&state, &moved, false), Ok(()));
}
