//! The name in the members' certificate gets no role, because the JSON gateway acts under that name.

use std::sync::Arc;

use super::{
    auth::{enabled, settle, with_users},
    builder::*,
};
use crate::{
    World,
    auth::{AccessLevel, AuthChange, AuthStore},
    gateway::refusal_of_shared_name,
};

const SHARED: &str = "server";

fn store(world: &mut World) -> &mut AuthStore {
    Arc::make_mut(world.auth.as_mut().unwrap())
}

/// Returns the cluster with external certificates, of which the operator uses the members'.
fn sharing(world: World) -> World {
    world.secured().with(|world| {
        world.certificates.client.member_names = [SHARED.to_owned()].into();
        store(world).operator = SHARED.into();
    })
}

/// Returns a cluster in which the members' name has the root role.
fn exposed() -> World {
    sharing(enabled()).with(|world| store(world).apply(&AuthChange::UserGrant(SHARED.into(), "root".into())))
}

#[test]
fn only_a_new_empty_cluster_that_needs_the_role_is_refused() {
    let new = || none(3).managed().with(|world| world.desired.auth = Some(true));
    for (case, world, is_refused) in [
        ("new", new(), true),
        ("no authentication", new().with(|world| world.desired.auth = None), false),
        ("passwords", new().with(|world| world.desired.server_only = true), false),
        ("adopted", new().with(|world| world.desired.adopt = true), false),
        ("restored", new().with(|world| world.desired.restores = true), false),
    ] {
        assert_eq!(refusal_of_shared_name(&world.desired, SHARED).is_some(), is_refused, "{case}");
    }
}

#[test]
fn authentication_is_enabled_only_if_the_operator_needs_no_role_for_that_name() {
    for (password_role, is_enabled) in [(None, false), (Some("quorate::password:1"), true)] {
        let mut world = sharing(enabled()).with(|world| {
            *store(world) = AuthStore {
                operator: SHARED.into(),
                password_role: password_role.map(str::to_owned),
                ..AuthStore::default()
            };
        });
        settle(&mut world);

        assert_eq!((store(&mut world).enabled, store(&mut world).users.get(SHARED)), (is_enabled, None));
        assert_eq!(world.condition("AuthReady").message.contains("clientSecretName"), !is_enabled);
    }
}

#[test]
fn a_running_cluster_keeps_the_role_until_the_operator_has_another_name() {
    let mut world = exposed();
    settle(&mut world);
    assert_eq!(
        (&*world.condition("AuthReady").reason, &*world.decision_summary()),
        ("UnsafeGateway", "settled")
    );

    store(&mut world).operator = "operator".into();
    settle(&mut world);
    assert!(!store(&mut world).users.contains_key(SHARED));
    assert_eq!(world.condition("AuthReady").reason, "EndingWatches");
}

#[test]
fn a_user_that_quorate_has_not_used_is_reported_and_kept() {
    let mut world = exposed().with(|world| store(world).operator = "operator".into());
    assert_eq!((&*settle(&mut world), &*world.condition("AuthReady").reason), ("", "UnsafeGateway"));

    world.desired.server_only = true;
    world.members.iter_mut().for_each(|member| member.server_only = true);
    assert_eq!(world.condition("AuthReady").reason, "Enabled", "these members ignore the name");
}

#[test]
fn no_etcd_user_gets_the_members_name() {
    let users = [("billing", "m", AccessLevel::Read), (SHARED, "m", AccessLevel::Read)];
    let mut world =
        with_users(sharing(enabled()), &users).with(|world| store(world).operator = "operator".into());
    assert_eq!((&*settle(&mut world), &*world.condition("AuthReady").reason), ("", "UnsafeGateway"));
}
