//! Users and authentication. Changes are applied one at a time, as if the operator crashed after each.

use std::sync::Arc;

use super::builder::*;
use crate::{
    MemberName, Step, World,
    auth::{ADMIN, AccessLevel, AuthChange, AuthStore, Permission, UserState},
    auth_changes, creations,
};

pub(super) fn with_users(world: World, users: &[(&str, &str, AccessLevel)]) -> World {
    let users = users
        .iter()
        .map(|&(user, to, may)| (user.to_owned(), vec![Permission { from: "a".into(), to: to.into(), may }]));
    world.with(|world| world.desired.users = Some(users.collect()))
}

/// Applies changes until none is pending, and returns the names of the etcd calls.
pub(super) fn settle(world: &mut World) -> String {
    let mut created = Vec::new();
    while let Some(change) = auth_changes(world, ago(1)).first() {
        Arc::make_mut(world.auth.as_mut().unwrap()).apply(change);
        created.push(change.name());
        assert!(created.len() < 100, "{created:?}");
    }
    created.join(" ")
}

/// Returns a new cluster in which authentication has just been enabled.
pub(super) fn enabled() -> World {
    let mut store = AuthStore { operator: "operator".into(), ..AuthStore::default() };
    store.apply(&AuthChange::UserAdd("peoples".into()));
    let mut world = with_users(cluster(3, 3), &[("billing", "m", AccessLevel::Read)]);
    (world.auth, world.desired.auth) = (Some(store.into()), Some(true));
    world.configurations.security.has_admitted_clients = Some(false);
    let first = "RoleAdd UserAdd UserGrantRole UserAdd UserGrantRole UserAdd UserGrantRole RoleAdd \
                 RoleGrantPermission UserAdd UserGrantRole AuthEnable";
    assert_eq!(settle(&mut world), first);
    world.configurations.security.has_admitted_clients = None;
    world
}

#[test]
fn members_are_restarted_only_when_a_user_loses_read_access() {
    for (users, calls, then) in [
        (&[("billing", "m", AccessLevel::Read)][..], "", "settled"),
        (&[("billing", "m", AccessLevel::ReadWrite)], "RoleGrantPermission", "settled"),
        (&[("billing", "z", AccessLevel::Read)], "RoleGrantPermission RoleRevokePermission", "settled"),
        (
            &[("billing", "m", AccessLevel::Write)],
            "RoleAdd RoleGrantPermission RoleAdd RoleDelete",
            "Drain 2",
        ),
        (
            &[("billing", "c", AccessLevel::Read)],
            "RoleAdd RoleGrantPermission RoleRevokePermission RoleAdd RoleDelete",
            "Drain 2",
        ),
        (&[], "RoleAdd UserDelete RoleAdd RoleDelete RoleDelete", "Drain 2"),
    ] {
        let mut world = with_users(enabled(), users);
        assert_eq!((&*settle(&mut world), &*world.decision_summary()), (calls, then), "{users:?}");
    }
}

#[test]
fn revocation_does_not_wait_for_other_operations() {
    let revoked = "RoleAdd, UserDelete, RoleDelete";
    let kinds = |world: World| Vec::from_iter(world.decide().steps().iter().map(Step::kind)).join(", ");
    let defragments = |world: &mut World| world.findings.defragmenting = Some(name(2));
    assert_eq!(kinds(with_users(enabled(), &[]).with(defragments)), revoked);
    assert_eq!(
        kinds(
            with_users(enabled(), &[])
                .learner(4, true)
                .change(4, |member| member.report = None)
        ),
        revoked
    );
    let mut world = with_users(enabled(), &[]).unplaced();
    settle(&mut world);
    assert_eq!(world.decision_summary(), "Drain 2");
}

#[test]
fn unknown_and_unmanaged_state_is_left_unchanged() {
    let mut taken =
        with_users(enabled(), &[("billing", "m", AccessLevel::Read), ("peoples", "m", AccessLevel::Read)]);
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
    // A user's first password also gets the role that counts its creations.
    let first = format!("RoleAdd UserAdd UserGrantRole UserGrantRole RoleAdd {user}");
    // The roles before and after record that the old passwords may have opened watches.
    let second = "RoleAdd RoleAdd UserDelete RoleAdd RoleDelete UserAdd UserGrantRole UserGrantRole";
    for (role, calls, then) in
        [("quorate::password:one", &*first, "settled"), ("quorate::password:another", second, "Drain 2")]
    {
        Arc::make_mut(world.auth.as_mut().unwrap()).password_role = Some(role.into());
        assert_eq!((&*settle(&mut world), &*world.decision_summary()), (calls, then));
    }
}

#[test]
fn only_managed_users_have_former_passwords() {
    let mut world = enabled();
    Arc::make_mut(world.auth.as_mut().unwrap()).password_role = Some("quorate::password:one".into());
    settle(&mut world);

    let store = world.auth.unwrap();
    for (current, users) in [
        (Some("quorate::password:one"), &[][..]),
        (Some("quorate::password:two"), &["billing"]),
        (None, &["billing"]),
    ] {
        assert_eq!(Vec::from_iter(store.users_with_former_passwords(current)), users, "{current:?}");
    }
}

#[test]
fn enabling_authentication_restarts_the_members_unless_no_client_was_admitted() {
    for (has_admitted_clients, then) in [(Some(false), "settled"), (Some(true), "Drain 2"), (None, "Drain 2")]
    {
        let mut world = enabled();
        Arc::make_mut(world.auth.as_mut().unwrap()).enabled = false;
        world.configurations.security.has_admitted_clients = has_admitted_clients;

        settle(&mut world);
        assert_eq!(world.decision_summary(), then, "{has_admitted_clients:?}");
        assert_eq!(world.condition("AuthReady").is_true(), then == "settled");
    }
}

#[test]
fn a_new_password_restarts_the_members_only_if_the_old_one_could_open_a_watch() {
    for (may, old, then) in [
        (AccessLevel::Read, Some("one"), "Drain 2"),
        (AccessLevel::Write, Some("one"), "settled"),
        // The user's certificate stays valid.
        (AccessLevel::Read, None, "settled"),
    ] {
        let user = |mark: Option<&str>| {
            let access = Permission { from: "a".into(), to: "m".into(), may };
            Vec::from_iter([access].into_iter().chain(mark.map(Permission::password_mark)))
        };
        let mut world = enabled();
        for mark in [old, Some("two")] {
            world.desired.users.as_mut().unwrap().insert("app".into(), user(mark));
            settle(&mut world);
        }
        assert_eq!(world.decision_summary(), then, "{may:?}, {old:?}");
    }
}

#[test]
fn an_admin_with_a_lost_password_is_recreated_only_while_a_certificate_identifies_the_operator() {
    let with_store = |world: World, edit: fn(&mut AuthStore)| {
        world.with(|world| edit(Arc::make_mut(world.auth.as_mut().unwrap())))
    };

    let mut marked = with_store(enabled(), |store| store.password_role = Some("quorate::lost".into()));
    settle(&mut marked);
    marked.rejected_logins.insert(ADMIN.into());
    let lost = with_store(marked.clone(), |store| store.password_role = Some("quorate::new".into()));

    for (case, world, is_recreated) in [
        ("the password is lost", lost.clone(), true),
        ("no login has failed", lost.clone().with(|world| world.rejected_logins.clear()), false),
        ("someone has changed the current password in etcd", marked, false),
        (
            "a member asks for no certificate",
            lost.clone().change(1, |member| member.server_only = true),
            false,
        ),
        ("there is no client TLS", with_store(lost, |store| store.operator = ADMIN.into()), false),
    ] {
        let changes = auth_changes(&world, ago(1));
        for change in [AuthChange::UserDelete(ADMIN.into()), AuthChange::UserAddWithPassword(ADMIN.into())] {
            assert_eq!(changes.contains(&change), is_recreated, "{case}: {changes:?}");
        }
    }
}

#[test]
fn an_unmanaged_user_named_client_does_not_become_root() {
    let mut store = AuthStore { operator: "operator".into(), ..AuthStore::default() };
    store.apply(&AuthChange::UserAdd("client".into()));
    let mut world = with_users(cluster(3, 3), &[]);
    (world.auth, world.desired.auth) = (Some(store.into()), Some(true));
    assert!(settle(&mut world).contains("AuthEnable"));
    assert!(world.auth.unwrap().users["client"].is_empty());
}

/// Applies the changes that count the creations of users, which precede all others.
fn mark_creations(world: &mut World) {
    let store = world.auth.as_ref().unwrap();
    for change in crate::creations::changes(world, store, world.desired.users.as_ref().unwrap()) {
        Arc::make_mut(world.auth.as_mut().unwrap()).apply(&change);
    }
}

/// Returns the world with this mark added to the permissions of `billing`.
fn with_mark(world: World, mark: Option<Permission>) -> World {
    with_users(world, &[("billing", "m", AccessLevel::Read)]).with(|world| {
        world
            .desired
            .users
            .as_mut()
            .unwrap()
            .get_mut("billing")
            .unwrap()
            .extend(mark.clone());
    })
}

#[test]
fn a_password_mark_changes_only_while_its_user_does_not_exist() {
    let mut world = enabled();
    for (mark, calls) in [
        (Some("one"), "UserDelete RoleGrantPermission UserAdd UserGrantRole"),
        (Some("one"), ""),
        (Some("two"), "UserDelete RoleGrantPermission RoleRevokePermission UserAdd UserGrantRole"),
        (None, "UserDelete RoleRevokePermission UserAdd UserGrantRole"),
    ] {
        world = with_mark(world, mark.map(Permission::password_mark));
        mark_creations(&mut world);
        let mut planned = auth_changes(&world, ago(1));
        planned.retain(|change| !format!("{change:?}").contains("quorate::revok"));
        let with_password = planned.contains(&AuthChange::UserAddWithPassword("billing".into()));
        assert_eq!(with_password, mark.is_some() && !calls.is_empty());
        assert_eq!(Vec::from_iter(planned.iter().map(AuthChange::name)).join(" "), calls);
        settle(&mut world);
    }
}

#[test]
fn a_user_whose_password_cannot_be_read_keeps_the_one_it_has() {
    let mut world = with_mark(enabled(), Some(Permission::password_mark("one")));
    settle(&mut world);
    let mut world = with_mark(world, Some(Permission::unknown_password()));
    world
        .desired
        .users
        .as_mut()
        .unwrap()
        .insert("new".into(), vec![Permission::unknown_password()]);
    mark_creations(&mut world);
    assert_eq!((&*settle(&mut world), &*world.condition("AuthReady").reason), ("", "NoPassword"));
}

#[test]
fn no_password_user_is_ready_while_the_name_of_a_member_has_a_role() {
    let mark = Permission::password_mark("one");
    for (is_managed, reason) in [(true, "EndingWatches"), (false, "UnsafeGateway")] {
        let mut world = with_mark(enabled(), Some(mark.clone()));
        let member = MemberName::nth(&world.cluster, &world.uid, 1);
        world.members.truncate(1);
        world.members[0].name = member.clone();
        let store = Arc::make_mut(world.auth.as_mut().unwrap());
        store.apply(&AuthChange::UserGrant(member.0.clone(), "root".into()));
        if is_managed {
            store.apply(&AuthChange::RoleAdd(format!("quorate:{member}")));
        }
        while let Some(change) = auth_changes(&world, ago(1)).first() {
            let store = Arc::make_mut(world.auth.as_mut().unwrap());
            store.apply(change);
            let state = store.state("billing", &world.desired.users.as_ref().unwrap()["billing"]);
            assert!(state != UserState::Ready || !store.users.contains_key(&member.0));
        }
        assert_eq!(world.condition("AuthReady").reason, reason);
    }
}

#[test]
fn authentication_stays_enabled_while_a_member_asks_for_no_certificate() {
    let mut world = enabled().change(1, |member| member.server_only = true);
    world.desired.auth = Some(false);
    assert_eq!((&*settle(&mut world), &*world.condition("AuthReady").reason), ("", "Changing"));
}

#[test]
fn a_sole_member_gets_server_only_before_the_scale_out_unless_that_risks_its_data() {
    let of = |count| cluster(count, 3).with(|world| world.desired.server_only = true);
    for (case, world, restarts) in [
        ("one member", of(1), true),
        ("authentication is not ready", cluster(1, 3), false),
        ("already applied", of(1).change(1, |member| member.server_only = true), false),
        ("emptyDir", of(1).change(1, |member| member.ephemeral = true), false),
        ("two members", of(2), false),
        ("no backup was found", of(1).with(|world| world.desired.restores = true), false),
        (
            "a backup was restored",
            of(1)
                .with(|world| world.desired.restores = true)
                .with(|world| world.restored = Some("x".into())),
            true,
        ),
    ] {
        let opens =
            |step: &Step| matches!(step, Step::Recreate { config, .. } if config.options.is_server_only());
        assert_eq!(world.decide().steps().iter().any(opens), restarts, "{case}");
    }
}

#[test]
fn users_are_not_green_while_nothing_enforces_their_access() {
    for (is_enabled, mode, reason) in
        [(false, None, "NotEnforced"), (false, Some(false), "Disabled"), (true, None, "Enabled")]
    {
        let mut world = enabled().with(|world| world.desired.auth = mode);
        Arc::make_mut(world.auth.as_mut().unwrap()).enabled = is_enabled;

        let condition = world.condition("AuthReady");
        assert_eq!((&*condition.reason, condition.is_true()), (reason, reason != "NotEnforced"));
    }
}

/// Updates the record and the auth store, and returns the generation of the password of `billing`.
fn settled_generation(world: &mut World) -> u32 {
    world.configurations.password_generations = creations::next_record(world);
    settle(world);
    assert!(!creations::has_outdated_password(world));
    creations::generation(world.auth.as_ref().unwrap(), "billing")
}

fn with_password(world: World, uid: &str) -> World {
    with_mark(world, Some(Permission::password_mark("one")))
        .with(|world| world.desired.user_uids = [("billing".into(), uid.into())].into())
}

#[test]
fn each_creation_of_a_user_has_its_own_password() {
    let mut world = with_password(enabled(), "first");
    assert_eq!(settled_generation(&mut world), 0);
    let backup = world.auth.clone();

    let mut world = with_users(world, &[]);
    settled_generation(&mut world);
    let mut world = with_password(world, "second");
    assert_eq!(settled_generation(&mut world), 1);

    let mut world = with_password(world, "third");
    assert!(creations::has_outdated_password(&world), "the user was replaced between two observations");
    assert!(auth_changes(&world, ago(1)).contains(&AuthChange::UserDelete("billing".into())));
    assert_eq!(settled_generation(&mut world), 2);

    world.auth = backup;
    assert!(creations::has_outdated_password(&world));
    assert_eq!(settled_generation(&mut world), 2, "a restore in place keeps the current password");
}

#[test]
fn a_new_cluster_on_the_same_data_keeps_the_passwords_even_of_users_that_are_applied_later() {
    let mut world = with_password(enabled(), "first");
    settled_generation(&mut world);
    let mut world = with_password(world, "second");
    assert_eq!(settled_generation(&mut world), 1);

    (world.uid, world.configurations) = ("adopter".into(), Default::default());
    let mut late = with_users(world.clone(), &[]);
    settled_generation(&mut late);
    for world in [world, late] {
        assert_eq!(settled_generation(&mut with_password(world, "third")), 1);
    }
}
