//! A way in closes only after the next one has worked.

use std::sync::Arc;

use super::{
    auth::{enabled, settle},
    builder::*,
};
use crate::{
    Login, MissingRole, World,
    auth::{ADMIN, AuthStore},
    certificates::Source,
    lockout::{defer_server_only, withholds_clients},
    security::next_record,
    tls_migration,
    transport::Listen::{self, Both, Plain, Tls},
};

fn store(world: &mut World) -> &mut AuthStore {
    Arc::make_mut(world.auth.as_mut().unwrap())
}

/// Returns a cluster with authentication whose passwords work, and whose members listen for clients like this.
fn with_passwords(listen: Listen) -> World {
    let mut world = enabled().secured();
    store(&mut world).password_role = Some("quorate::password:1".into());
    settle(&mut world);

    world.login = Login::Confirmed;
    world.configurations.security.is_auth_enabled = true;
    world
        .members
        .iter_mut()
        .for_each(|member| member.transport.client.listen = listen);
    world
}

type Fault = (&'static str, fn(&mut World));

const FAULTS: [Fault; 5] = [
    ("the login was not tried", |world| world.login = Login::Unconfirmed),
    ("the admin's password is rejected", |world| _ = world.rejected_logins.insert(ADMIN.into())),
    ("a user's password is rejected", |world| _ = world.rejected_logins.insert("billing".into())),
    ("there is no password", |world| store(world).password_role = None),
    ("the users were not read", |world| world.auth = None),
];

#[test]
fn no_listener_moves_toward_plaintext_until_passwords_work() {
    let listeners = |world: &World| {
        let existing = tls_migration::next(world, &world.members[0]).client.listen;
        (existing, tls_migration::joining(world).client.listen)
    };

    for (from, source, next) in
        [(Tls, Source::Managed, Both), (Tls, Source::None, Both), (Both, Source::None, Plain)]
    {
        let working = with_passwords(from).with(|world| {
            world.desired.tls.client = source;
            world.desired.client_plaintext = source.under_tls();
        });
        assert_eq!(listeners(&working), (next, Both));

        for (case, fault) in FAULTS {
            let world = working.clone().with(fault);
            assert_eq!(listeners(&world), (from, from), "{case}");
            assert!(world.condition("SpecApplied").message.contains("once passwords work"), "{case}");
        }

        let without_authentication = working.with(|world| {
            store(world).enabled = false;
            world.login = Login::Unconfirmed;
        });
        assert_eq!(listeners(&without_authentication), (next, Both));
    }
}

#[test]
fn the_way_back_to_certificates_needs_no_password() {
    for (case, fault) in FAULTS {
        let world = with_passwords(Both).with(fault);
        assert_eq!(tls_migration::next(&world, &world.members[0]).client.listen, Tls, "{case}");
    }
}

#[test]
fn server_only_waits_until_passwords_work() {
    let requested = with_passwords(Tls).with(|world| world.desired.server_only = true);
    assert!(requested.clone().with(defer_server_only).desired.server_only);

    for (case, fault) in FAULTS {
        let world = requested.clone().with(fault);
        assert!(!world.clone().with(defer_server_only).desired.server_only, "{case}");

        let has_begun = world.change(1, |member| member.server_only = true);
        assert!(has_begun.with(defer_server_only).desired.server_only, "{case}");
    }
}

/// Returns a plaintext cluster that has to get authentication, and for which no password can be stored.
fn without_password() -> World {
    cluster(3, 3).with(|world| {
        world.desired.auth = Some(true);
        world.login = Login::Anonymous;
    })
}

fn recorded(world: World) -> World {
    world.with(|world| world.configurations.security = next_record(world))
}

#[test]
fn only_a_cluster_that_has_not_served_is_withheld_until_authentication() {
    let new = recorded(none(3).with(|world| world.desired.auth = Some(true))).configurations;
    let out_of_service = |world: World| {
        world.with(|world| world.members.iter_mut().for_each(|member| member.awaits_service = true))
    };

    for (case, world, is_withheld) in [
        ("it serves", without_password(), false),
        ("it has served, and lost all Pods", out_of_service(recorded(without_password())), false),
        ("it is new", without_password().with(|world| world.configurations = new.clone()), true),
        ("it has no record and no endpoint", out_of_service(without_password()), true),
        (
            "etcd denies the operator",
            out_of_service(without_password()).with(|world| world.missing_role = Some(MissingRole::NoUser)),
            false,
        ),
    ] {
        assert_eq!(withholds_clients(&recorded(world)), is_withheld, "{case}");
    }
}

#[test]
fn only_the_updates_that_lead_to_authentication_precede_it() {
    let updating = || without_password().with(|world| world.desired.options.snapshot_count = Some(5000));
    updating().waits_for("authentication is not enabled yet");

    let secured = without_password().secured();
    check([
        ("the edit is reverted", updating().with(|world| world.desired.auth = None), "Drain 2"),
        ("TLS gives the operator a user", updating().managed(), "Drain 2"),
        (
            "the plaintext port would be open",
            secured.with(|world| world.desired.client_plaintext = true),
            "wait",
        ),
        (
            "a restart is requested",
            without_password().change(2, |member| member.restart_requested = Some(ago(1))),
            "Drain 2",
        ),
    ]);
}
