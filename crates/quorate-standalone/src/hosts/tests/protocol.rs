//! What agents and commands of another release send and expect.

use quorate_plan::Contents;

use super::*;
use crate::hosts::{
    client::{CallError, parse_report},
    protocol::{Request, complete_change},
};

#[test]
fn a_report_has_every_field_that_the_last_release_needs() {
    let sent = report("a").to_json().unwrap();
    for (name, value) in report_json("a").as_object().unwrap() {
        assert!(name == "now" || sent[name] == *value, "{name}");
    }
}

#[test]
fn an_agent_that_is_too_old_never_means_that_data_is_absent() {
    let mut state = stored_state();
    state.members[1].started = false;

    let reports = [0, 1, 2].map(|index| {
        let HostEntry { spec, agent, .. } = &state.hosts[index];
        let mut json = report_json(&agent.0);
        json.as_object_mut().unwrap().remove("protocol");
        parse_report(spec, json).map(|report| (report, SignedDuration::ZERO))
    });
    assert!(matches!(reports[0], Err(CallError::TooOld { .. })));

    let seen = observed(&state.into(), &reports, Default::default(), Timestamp::now()).unwrap();
    for member in &seen.members {
        assert_ne!(member.data.contents, Contents::Absent, "{member:?}");
        assert_eq!(member.misplaced, None);
    }
    let problem = seen.hosts[0].problem.as_ref().unwrap();
    assert!(problem.contains("upgrade it with `quorate up`"), "{problem}");
}

#[test]
fn the_added_fields_are_sent_and_stored_beside_the_spec() {
    let mut state = stored_state();
    state.cluster.spec.drain_policy = Some("Replace".into());
    let added = json!({ "spec": { "drainPolicy": "Replace" } });

    let stored = json!(state);
    assert_eq!((&stored["extras"]["added"], stored["cluster"]["spec"].get("drainPolicy")), (&added, None));
    assert_eq!(serde_json::from_value::<StoredState>(stored).unwrap(), state);

    let change = ChangeRequest::Apply(Some(Box::new(state.cluster.spec.clone())), Vec::new());
    let sent = json!(Request::for_change(change));
    assert_eq!(sent["Amend"]["Apply"]["added"], added);
    let Request::ChangeSettings(received) = serde_json::from_value(sent).unwrap() else {
        panic!("not an amendment");
    };
    assert!(matches!(received.into(), ChangeRequest::Apply(Some(spec), _) if *spec == state.cluster.spec));
}

#[test]
fn a_spec_without_the_added_fields_keeps_their_values() {
    let bare = stored_state().cluster.spec;
    let accepted = EtcdClusterSpec { drain_policy: Some("Replace".into()), ..bare.clone() };

    let completed = complete_change(ChangeRequest::Apply(Some(Box::new(bare)), Vec::new()), &accepted);
    assert!(matches!(completed, ChangeRequest::Apply(Some(spec), _) if *spec == accepted));
}

#[test]
fn a_drain_is_accepted_as_the_last_release_sends_it() {
    let sent = json!({ "Amend": { "Drain": "a" } });

    let Request::ChangeSettings(received) = serde_json::from_value(sent).unwrap() else {
        panic!("not an amendment");
    };
    assert!(matches!(received.into(), ChangeRequest::Drain(host) if host == "a"));
}
