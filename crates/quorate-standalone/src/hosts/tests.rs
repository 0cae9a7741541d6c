//! Tests that need no host: merging of cluster states, requests, and the observed state.

use jiff::{SignedDuration, Timestamp};
use quorate_api::{EtcdClusterSpec, PinnedDefaults, manifest::Manifest};
use quorate_backup::timeline::Lineage;
use quorate_pki::CaSet;
use quorate_plan::{
    Admission, ClusterId, MemberName, MemberTemplate, Process, Side, version::DEFAULT_VERSION,
};
use quorate_util::yaml;
use serde_json::json;

use super::{
    ChangeRequest, HostsError,
    authority::AgentCa,
    observe::observed,
    protocol::{Data, MemberReport, Report},
    stored_state::{AgentId, HostEntry, MemberEntry, Replica, StateVersion, StoredState},
};
use crate::supervisor::{
    network::Network,
    state::{RecordFile, Restore},
};

mod passwords;
mod protocol;
mod requests;
mod uncommitted;

fn host(spec: &str, agent: &str) -> HostEntry {
    HostEntry { spec: spec.parse().unwrap(), agent: AgentId(agent.into()), leaving: false }
}

/// Returns the report of an agent without a member, with the fields that release 782ad6a needs.
fn report_json(agent: &str) -> serde_json::Value {
    json!({
        "agent": agent, "now": Timestamp::now(), "versions": [], "leaves": { "peer": [], "client": [] }, "snapshots": [],
        "network": Network::default(), "failures": [], "certificate_faults": { "peer": null, "client": null },
        "is_down": false, "instance": "i", "has_skipped_trial": false, "reads_for_recovery": true, "protocol": 2,
    })
}

fn report(agent: &str) -> Report {
    Report::from_json(report_json(agent)).unwrap().unwrap()
}

/// Returns a cluster state with three hosts. Each agent and member is named after its host.
fn stored_state() -> StoredState {
    let manifest =
        Manifest { name: "demo".into(), namespace: None, spec: EtcdClusterSpec::new(3), users: [].into() };
    let hosts = vec![host("a=10.0.0.1", "a"), host("b=10.0.0.2", "b"), host("c=fd00::3", "c")];
    let mut state =
        StoredState::new(RecordFile::new(&manifest, PinnedDefaults::for_new_cluster()), hosts.clone());
    state.cluster.record.cluster_id = Some(ClusterId(1));
    for HostEntry { spec, agent, .. } in hosts {
        let template = MemberTemplate {
            version: DEFAULT_VERSION.parse().unwrap(),
            options: Default::default(),
            transport: Default::default(),
        };
        let member = MemberEntry::new(MemberName(spec.name), agent, template, Timestamp::UNIX_EPOCH);
        state
            .members
            .push(MemberEntry { started: true, admission: Some(Admission::over_data()), ..member });
    }
    state
}

#[test]
fn a_restore_or_a_later_leader_supersedes_any_number_of_writes() {
    let first = stored_state();
    let at = |epoch, term, number| {
        Replica::from(StoredState {
            stamp: StateVersion { epoch, term, raft_term: 0, number },
            ..first.clone()
        })
    };
    for (old, new, fenced) in [
        (at(0, 5, 9), at(0, 6, 1), true),
        (at(0, 5, 9), at(1, 0, 0), true),
        (at(0, 5, 1), at(0, 5, 2), false),
    ] {
        assert_eq!(old.state.stamp.is_fenced_by(new.state.stamp), fenced);
        assert_eq!(old.clone().merged(new.clone()), new);
        assert_eq!(new.clone().merged(old), new);
    }
    let stranger = Replica::from(stored_state());
    assert_eq!(stranger.clone().merged(at(9, 9, 9)), stranger);
}

#[test]
fn the_lineage_is_read_from_its_field_or_else_from_the_message() {
    let lineage = Lineage { parent: "ab-2@7".parse().ok(), replaces: "ab".parse().ok() };
    let mut state = stored_state();
    let message = "restored: /b. parent: timeline ab-2 at revision 7. replaces: timeline ab".to_owned();
    (state.cluster.restored, state.cluster.lineage) =
        (Some(Restore { revision: 9, message }), Some(lineage.into()));
    for (field, value) in
        [("/cluster/restored/message", json!(uuid::Uuid::new_v4().to_string())), ("/extras", json!({}))]
    {
        let mut stored = json!(state);
        *stored.pointer_mut(field).unwrap() = value;
        assert_eq!(
            serde_json::from_value::<StoredState>(stored)
                .unwrap()
                .cluster
                .provenance()
                .lineage,
            lineage,
            "{field}"
        );
    }
}

#[test]
fn a_record_keeps_text_that_looks_like_other_types() {
    let mut file = stored_state().cluster;
    file.users = ["123", "y", "null", "1e3"].map(|name| (name.to_owned(), Vec::new())).into();
    file.spec.pod_template = Some(json!({ "on": "no", "1": 1.5 }));
    file.record.cluster_id = Some(ClusterId(0x1234_5678_9012_3456));
    assert_eq!(yaml::from_str::<RecordFile>(&yaml::to_string(&file).unwrap()).unwrap(), file);
}

#[test]
fn a_ca_key_is_distributed_before_its_ca_and_removed_with_it() {
    let before = Replica::from(stored_state());
    let mut added = before.clone();
    added.add_authority(Side::Peer, Timestamp::now()).unwrap();
    added.state.stamp.number = 1;
    // The leader stopped after it had distributed the key and written the state to etcd.
    let distributed = Replica { state: before.state.clone(), ..added.clone() };
    assert_eq!(before.merged(distributed).merged(added.state.clone().into()), added);
    assert!(!format!("{added:?}").contains("PRIVATE KEY"));

    let mut dropped = added.clone();
    dropped
        .change_authorities(Side::Peer, CaSet::without(added.authorities(Side::Peer).issuer().unwrap().id()));
    dropped.state.stamp.number = 2;
    assert!(dropped.merged(added).keys.peer.is_empty(), "a stale host does not bring the key back");
}

#[test]
fn only_a_state_signed_by_an_agent_is_accepted() {
    let [own, other] = [(); 2].map(|()| AgentCa::load(&AgentCa::generate().unwrap()).unwrap());
    let state = stored_state();
    let signed = String::from_utf8(own.sign(&state).unwrap()).unwrap();
    assert_eq!(own.verify(signed.as_bytes()), Some(state));
    assert_eq!(other.verify(signed.as_bytes()), None);
    for changed in [&signed.replace("10.0.0.1", "10.0.0.9"), &signed[..signed.len() - 64], ""] {
        assert_eq!(own.verify(changed.as_bytes()), None);
    }
}

#[test]
fn a_host_is_identified_by_its_agent_id() {
    let members = |spec, agent| {
        let mut state = stored_state();
        let applied = ChangeRequest::Apply(None, vec![host(spec, agent)]).apply(&mut state, Timestamp::now());
        applied.map(|()| state.members.len()).map_err(|error| error.to_string())
    };
    assert_eq!(members("b=10.0.0.9", "b"), Ok(3), "another address");
    assert_eq!(members("b=10.0.0.2", "new"), Ok(2), "it was wiped");
    for (spec, agent, cause) in [
        ("b=10.0.0.9", "new", "host b already exists"),
        ("d=10.0.0.9", "b", "is already in the cluster as b"),
        ("d=10.0.0.2", "new", "needs a unique name and address"),
    ] {
        assert!(members(spec, agent).unwrap_err().contains(cause), "{spec}");
    }
}

#[test]
fn unreachable_members_are_not_lost_and_timestamps_use_the_local_clock() {
    let (now, ahead) = (Timestamp::now(), SignedDuration::from_mins(40));
    let data = Data { started: true, present: true };
    let report = Report {
        now: now + ahead,
        member: Some(MemberReport {
            name: MemberName("a".into()),
            config: None,
            process: Process::Running { since: now + ahead },
            data,
        }),
        ..report("a")
    };
    let unreachable = || {
        Err(super::client::CallError::Unreachable {
            host: "b".into(),
            socket: String::new(),
            reason: "timed out".into(),
        })
    };
    let seen = observed(
        &stored_state().into(),
        &[Ok((report, ahead)), unreachable(), unreachable()],
        Default::default(),
        now,
    )
    .unwrap();
    assert_eq!(seen.members[0].process, Process::Running { since: now });
    assert!(seen.members.iter().all(|member| member.running()
        && member.data == quorate_plan::Data::known(true, true)
        && member.misplaced.is_none()));
    assert_eq!(seen.members[2].peer_url, "http://[fd00::3]:2380");
    assert!(
        seen.desired
            .unfit()
            .next()
            .unwrap()
            .starts_with(&format!("etcd {DEFAULT_VERSION} is not installed on a:"))
    );
}
