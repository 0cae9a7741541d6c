//! Users and authentication. Changes are applied one at a time, as if the operator crashed after each.

use std::sync::Arc;

use super::builder::*;
use crate::{
    Step, World,
    auth::{AuthChange, AuthStore, May, Permission},
    auth_changes,
};

fn wanting(world: World, users: &[(&str, &str, May)]) -> World {
    let users = users
        .iter()
        .map(|&(user, to, may)| (user.to_owned(), vec![Permission { from: "a".into(), to: to.into(), may }]));
    world.with(|world| world.desired.users = Some(users.collect()))
}

/// Applies changes until none is pending, and returns the names of the etcd calls.
fn settle(world: &mut World) -> String {
    let mut made = Vec::new();
    while let Some(change) = auth_changes(world, ago(1)).first() {
        Arc::make_mut(world.auth.as_mut().unwrap()).apply(change);
        made.push(change.name());
        assert!(made.len() < 100, "{made:?}");
    }
    made.join(" ")
}

fn enabled() -> World {
    let mut store = AuthStore { operator: "operator".into(), ..AuthStore::default() };
    store.apply(&AuthChange::UserAdd("peoples".into()));
    let mut world = wanting(cluster(3, 3), &[("billing", "m", May::Read)]);
    (world.auth, world.desired.auth) = (Some(store.into()), Some(true));
    let first = "RoleAdd UserAdd UserGrantRole UserAdd UserGrantRole UserAdd UserGrantRole RoleAdd \
                 RoleGrantPermission UserAdd UserGrantRole AuthEnable";
    assert_eq!(settle(&mut world), first);
    world
}

#[test]
fn members_are_restarted_only_when_a_user_loses_read_access() {
    for (users, calls, then) in [
        (&[("billing", "m", May::Read)][..], "", "settled"),
        (&[("billing", "m", May::ReadWrite)], "RoleGrantPermission", "settled"),
        (&[("billing", "z", May::Read)], "RoleGrantPermission RoleRevokePermission", "settled"),
        (&[("billing", "m", May::Write)], "RoleAdd RoleGrantPermission RoleAdd RoleDelete", "Drain 2"),
        (
            &[("billing", "c", May::Read)],
            "RoleAdd RoleGrantPermission RoleRevokePermission RoleAdd RoleDelete",
            "Drain 2",
        ),
        (&[], "RoleAdd UserDelete RoleDelete RoleAdd RoleDelete", "Drain 2"),
    ] {
        let mut world = wanting(enabled(), users);
        assert_eq!((&*settle(&mut world), &*world.answer()), (calls, then), "{users:?}");
    }
}

#[test]
fn revocation_does_not_wait_for_other_operations() {
    let revoked = "RoleAdd, UserDelete, RoleDelete";
    let kinds = |world: World| Vec::from_iter(world.decide().steps().iter().map(Step::kind)).join(", ");
    let defragments = |world: &mut World| world.findings.defragmenting = Some(name(2));
    assert_eq!(kinds(wanting(enabled(), &[]).with(defragments)), revoked);
    assert_eq!(kinds(wanting(enabled(), &[]).learner(4, true).change(4, |one| one.report = None)), revoked);
    let mut world = wanting(enabled(), &[]).unplaced();
    settle(&mut world);
    assert_eq!(world.answer(), "Drain 2");
}

#[test]
fn unknown_and_unmanaged_state_is_left_unchanged() {
    let mut taken = wanting(enabled(), &[("billing", "m", May::Read), ("peoples", "m", May::Read)]);
    assert_eq!((&*settle(&mut taken), &*taken.condition("AuthReady").reason), ("", "NameTaken"));
    check([
        ("no list of users", enabled().with(|world| world.desired.users = None), "settled"),
        ("no mode", enabled().with(|world| world.desired.auth = None), "settled"),
        ("off", enabled().with(|world| world.desired.auth = Some(false)), "AuthDisable"),
    ]);
}

#[test]
fn users_are_recreated_for_a_password_and_the_operator_never_locks_itself_out() {
    let mut world = enabled();
    let user = "UserDelete UserAdd UserGrantRole UserGrantRole";
    for (role, admin) in [("quorate::one", "UserAdd UserGrantRole UserGrantRole "), ("quorate::another", "")]
    {
        Arc::make_mut(world.auth.as_mut().unwrap()).password_role = Some(role.into());
        assert_eq!(settle(&mut world), format!("RoleAdd {admin}{user}"));
    }
}

#[test]
fn an_unmanaged_user_named_client_does_not_become_root() {
    let mut store = AuthStore { operator: "operator".into(), ..AuthStore::default() };
    store.apply(&AuthChange::UserAdd("client".into()));
    let mut world = wanting(cluster(3, 3), &[]);
    (world.auth, world.desired.auth) = (Some(store.into()), Some(true));
    assert!(settle(&mut world).ends_with("AuthEnable"));
    assert!(world.auth.unwrap().users["client"].is_empty());
}
