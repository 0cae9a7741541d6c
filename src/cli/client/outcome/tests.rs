//! Every goal in every state of a cluster.

use quorate_plan::{ClusterSize, MemberName};
use serde_json::{Value, json};

use super::*;

/// Returns a poll of an available cluster with the members a, b and c and a new client CA. Each word of `state` is a
/// deviation, or a condition as `Type=Status/Reason`.
fn poll(state: &str) -> Poll {
    let has = |word: &str| state.split(' ').any(|other| other == word);
    let value = |prefix: &str| state.split(' ').find_map(|word| word.strip_prefix(prefix));
    let condition = |word: &str| {
        let (kind, rest) = word.split_once('=')?;
        let (status, reason) = rest.split_once('/').unwrap_or((rest, ""));
        Some(
            json!({"type": kind, "status": status, "reason": reason, "message": "", "lastTransitionTime": ""}),
        )
    };
    let unapplied = value("spec:").map(|reason| format!("Ready=False/{reason} SpecApplied=False/{reason}"));
    // The first condition of a type counts.
    let all =
        format!("{state} {} Available=True SpecApplied=True Degraded=False", unapplied.unwrap_or_default());
    let conditions: Vec<Value> = all.split(' ').filter_map(condition).collect();
    let members = ["a", "b", "c"].map(
        |name| json!({"name": name, "node": name, "role": "voter", "ready": value("down:") != Some(name)}),
    );
    let status = json!({
        "size": 3, "members": members, "conditions": conditions,
        "readyMembers": 3 - i64::from(value("down:").is_some()),
        "updatedMembers": 3 - i64::from(has("outdated")),
        "operation": value("operation:").map(|kind| json!({"kind": kind})),
        "certificates": {"client": {"authority": value("ca:").unwrap_or("new"), "step": value("step:")}},
    });
    let rejection =
        |kind: &str| Rejection { kind: kind.into(), member: Some("a".into()), message: String::new() };
    Poll {
        status: serde_json::from_value(status).unwrap(),
        current: !has("stale"),
        pending: has("pending"),
        rejections: Vec::from_iter(value("rejected:").map(rejection)),
        reversal: match value("reverted:") {
            Some("size") => Some(Reversal::Size(3)),
            Some(_) => Some(Reversal::Annotation("key")),
            None => None,
        },
    }
}

/// Returns the exit code, `w` for success despite a fault, or `.` while the command waits.
fn code(goal: Goal<'_>, state: &str) -> char {
    match goal.outcome(&poll(state)).map_err(|error| error.code) {
        Ok(Outcome::Done) => '0',
        Ok(Outcome::DoneDespiteFault) => 'w',
        Ok(Outcome::Pending) => '.',
        Ok(Outcome::Blocked(_)) => '1',
        Err(code) => char::from(b'0' + code as u8),
    }
}

#[test]
fn a_wait_ends_with_the_outcome_of_its_own_change() {
    let name = |name: &str| MemberName(name.into());
    let scale = |size| Request::Scale(ClusterSize::new(size).unwrap());
    let receipt = Receipt {
        members: vec![name("a")],
        rotated: vec![(Side::Client, Some("old".into()))],
        baseline: Baseline::new(3, &poll("down:c").status),
        ..Receipt::default()
    };
    let requests = [
        scale(3),
        scale(5),
        Request::Replace(name("gone")),
        Request::Replace(name("a")),
        Request::Restart(None),
        Request::RotateCertificates,
    ];
    let up = |is_partial, drained| Goal::Spec { baseline: &receipt.baseline, is_partial, drained };
    let on_hosts = [
        Goal::HostRemoval(&receipt.baseline),
        up(false, None),
        up(true, None),
        up(false, Some("host3")),
        Goal::Users,
    ];
    // The columns are `requests`, and then `on_hosts`.
    for (expected, state) in [
        ("0.0.00 00000", "Ready=True"),
        ("...... .....", "Ready=True stale"),
        ("...... .....", "stale rejected:Update Paused=True"),
        ("....0. ....0", "operation:Roll"),
        ("0.0.0. 00000", "Ready=True ca:old"),
        ("w.w.0. w..10", "step:Drop"),
        ("w.w.0w wwww0", "down:c operation:Recover"),
        ("w.w.0w w..10", "down:c AuthReady=False/Changing"),
        ("...... ...10", "down:a operation:Recover"),
        ("0.0.00 0.010", "spec:NotApplied"),
        ("0.0.00 01110", "spec:NotApplied rejected:Version"),
        ("0.0.00 01110", "spec:NotApplied rejected:Setting"),
        ("1111.. 1111.", "pending rejected:NewMember"),
        ("0.0.01 01110", "spec:NotApplied outdated step:Trust rejected:Update"),
        ("....0. .1110", "operation:Roll step:Trust rejected:Update"),
        ("0.0.0. 0..10", "spec:RolloutStopped outdated step:Trust"),
        ("....1. ...1.", "pending rejected:Restart"),
        ("010100 00000", "Ready=True Paused=True"),
        ("w1w10w w1110", "spec:RollingOut outdated Paused=True"),
        ("0.0.00 00001", "Ready=True AuthReady=False/NoPassword"),
    ] {
        let left =
            String::from_iter(requests.iter().map(|request| code(Goal::Request(request, &receipt), state)));
        let right = String::from_iter(on_hosts.map(|goal| code(goal, state)));
        assert_eq!(format!("{left} {right}"), expected, "{state}");
    }
}

#[test]
fn a_wait_fails_as_soon_as_its_request_is_taken_back() {
    let receipt = Receipt {
        members: vec![MemberName("a".into())],
        rotated: vec![(Side::Client, Some("old".into()))],
        ..Receipt::default()
    };
    let scale = Request::Scale(ClusterSize::new(5).unwrap());
    assert!(scale.reversal_by_size(5).is_none() && scale.reversal_by_size(3).is_some());

    for (request, state, expected) in [
        (scale, "reverted:size stale operation:ScaleIn", '1'),
        (Request::Restart(None), "reverted:annotation pending Ready=True", '1'),
        (Request::Restart(None), "reverted:annotation pending operation:Restart", '.'),
        (Request::Restart(None), "reverted:annotation Ready=True", '0'),
        (Request::Replace(MemberName("a".into())), "reverted:annotation pending Ready=True", '1'),
        (Request::RotateCertificates, "reverted:annotation ca:old Ready=True", '1'),
        (Request::RotateCertificates, "reverted:annotation ca:old step:Trust", '.'),
        (Request::Join(JoinRequest::Finish), "reverted:annotation Joined=False/BothServe", '1'),
    ] {
        assert_eq!(code(Goal::Request(&request, &receipt), state), expected, "{request:?}: {state}");
    }
}

#[test]
fn the_end_of_a_migration_is_final() {
    for (request, state, expected) in [
        (JoinRequest::Abandon, "stale Joined=False/Abandoned", '0'),
        (JoinRequest::Abandon, "stale Joined=False/Retiring", '3'),
        (JoinRequest::Finish, "Joined=False/Retiring", '.'),
        (JoinRequest::Finish, "Joined=False/Retiring Paused=True", '1'),
    ] {
        assert_eq!(
            code(Goal::Request(&Request::Join(request), &Receipt::default()), state),
            expected,
            "{state}"
        );
    }
}

#[test]
fn the_end_of_a_drain_waits_only_for_its_own_member() {
    let codes = ["down:b", "down:a", "down:a Paused=True"].map(|state| code(Goal::Undrain("a"), state));
    assert_eq!(codes, ['0', '.', '1']);
}
