//! Rotation of the admin password, with a leader that stops after each step.

use quorate_pki::Password;
use quorate_plan::transport::CaId;

use super::{ChangeRequest, HostsError, Replica, Timestamp, stored_state};

fn ca(name: &str) -> CaId {
    CaId(name.into())
}

fn original() -> Replica {
    Replica { password: Some(Password::new("0")), ..stored_state().into() }
}

fn rotate(replica: &Replica, new: &str, agent_ca: &str) -> Result<Replica, HostsError> {
    let (mut next, replaced) = (replica.clone(), replica.password.as_ref().unwrap().fingerprint());
    next.state.stamp.number += 1;
    next.rotate_password(&replaced, Password::new(new), &ca(agent_ca))
        .map(|()| next)
}

fn current(replica: &Replica) -> &str {
    replica.password.as_ref().unwrap().reveal()
}

#[test]
fn the_cluster_state_decides_which_password_is_current() {
    let mut before = original();
    let lagging = before.clone();
    before.state.stamp.number += 1;
    let next = rotate(&before, "1", "a").unwrap();
    let from_etcd = || Replica::from(next.state.clone());
    for host in [&before, &lagging] {
        // An order that was already on its way must not make the host forget the new password.
        let prepared = host.clone().merged(before.with_secrets_of(&next)).merged(before.clone());
        assert_eq!(current(&prepared), "0", "the leader stopped before it wrote the state");

        let successor = from_etcd().merged(host.clone());
        assert!(!successor.has_current_password(), "this host missed the new password");
        assert_eq!(successor.merged(prepared), next, "the leader stopped after it wrote the state");
        assert_eq!(host.clone().merged(next.clone()), next, "a host returns");
    }
}

#[test]
fn a_repeated_request_rotates_once_and_the_original_password_is_kept() {
    let (mut replica, first) = (original(), Password::new("0"));
    for new in 1..=7 {
        replica = rotate(&replica, &new.to_string(), "a").unwrap();
    }
    replica
        .rotate_password(&first.fingerprint(), Password::new("again"), &ca("a"))
        .unwrap();
    let former: Vec<_> = replica.other_passwords.iter().map(Password::reveal).collect();
    assert_eq!((current(&replica), former), ("7", vec!["6", "5", "4", "0"]));
    assert_eq!(replica.original_password(), Some(&first));
}

#[test]
fn a_removed_host_must_be_locked_out_first() {
    let mut replica = original();
    let refusal = |replica: &Replica, agent_ca| rotate(replica, "1", agent_ca).unwrap_err().to_string();
    ChangeRequest::ForgetHost("c".into())
        .apply(&mut replica.state, Timestamp::now())
        .unwrap();
    assert!(refusal(&replica, "old").contains("host c would receive it"));

    let before = replica.state.clone();
    replica.state.members.pop();
    replica.state.drop_removed_hosts();
    let mut by_earlier_release = replica.clone();
    replica.state.record_removed_hosts(&before, ca("old"));
    let after = by_earlier_release.state.clone();
    by_earlier_release.state.record_removed_hosts(&after, ca("old"));
    for mut replica in [replica, by_earlier_release] {
        assert!(refusal(&replica, "old").contains("host rekey"));
        replica.state.record_removed_hosts(&after, ca("new"));
        assert!(rotate(&replica, "1", "new").is_ok());
    }
}
