//! Reconciles etcd users and roles, and enables or disables authentication.
//!
//! etcd authorizes a watch only when it is created, so members are restarted after a user loses read access.
//! The pending restart is recorded in etcd as an empty role: [`REVOKING`] is created before the first such
//! change, and [`REVOKED`], with a timestamp, after the last.

use std::borrow::Cow;

use jiff::Timestamp;

use crate::{
    answers::OPERATOR,
    auth::{
        ADMIN, AuthChange, AuthStore, CLIENT, May, OWN, Permission, REVOKED, ROOT, UserState, Users, role_of,
    },
    certificates::Source,
    changes::{
        departure::{self, Purpose},
        roll::lagging,
    },
    decision::{Decision, Operation, OperationKind},
    step::Step,
    view::View,
    world::{Process, World},
};

/// The role that marks a revocation in progress. It cannot collide with a user's role, because no user name
/// starts with a colon.
const REVOKING: &str = "quorate::revoking";
/// The maximum number of changes in one reconcile pass.
const BATCH: usize = 200;
/// How many changes setting a password counts as. etcd takes about 100 ms to hash it.
const PASSWORD: usize = 10;

/// Applies the next batch of changes to the auth store.
pub fn decide(view: &View<'_>) -> Option<Decision> {
    let changes = changes(view.world, view.now);
    let reason = match changes.last()? {
        AuthChange::Switch(true) => "enabling etcd authentication once all users exist",
        AuthChange::Switch(false) => "disabling etcd authentication",
        _ => "updating etcd users and roles",
    };
    Some(act(changes, reason))
}

/// Applies the pending changes early if a user has permissions that are no longer desired.
pub fn revoke(view: &View<'_>) -> Option<Decision> {
    let (store, users) = view.world.auth.as_deref().zip(view.world.desired.users.as_ref())?;
    let has_more = |(user, held): (&str, &Vec<Permission>)| {
        held.iter().any(|permission| users.get(user).is_none_or(|wanted| !wanted.contains(permission)))
    };
    (store.enabled && owned(store).any(has_more)).then(|| decide(view))?
}

/// Restarts the members that may still serve a watch that is no longer authorized, the leader last.
pub fn end_watches(view: &View<'_>) -> Option<Decision> {
    let store = view.world.auth.as_deref()?;
    // Ignore timestamps in the future, which no restart could satisfy.
    let (at, role) = store.revocations().filter(|(at, _)| *at <= view.now).max()?;
    let older = view.voters.iter().filter_map(|seat| Some((seat, seat.incarnation?)));
    let older = older.filter(|(_, member)| {
        store.enabled && matches!(member.process, Process::Running { since } if since <= at)
    });
    let leader = view.leader();
    let Some((seat, member)) = older
        .min_by_key(|(seat, member)| (!seat.is_drained(), leader == Some(seat.listed.id), member.created))
    else {
        return Some(act(
            vec![AuthChange::RoleDelete(role.clone())],
            "all watches of users who lost access are closed",
        ));
    };
    if let Some(reason) = lagging(view) {
        return Some(Decision::wait(Operation::on_draining(OperationKind::Restart, Some(member)), reason));
    }
    let why = format!("restarting {} to close the watches of a user who lost access", member.name);
    Some(departure::decide(view, seat, Purpose::Change, &why))
}

fn act(changes: Vec<AuthChange>, reason: &str) -> Decision {
    let mut spent = 0;
    let fits = |change: &AuthChange| {
        spent += if matches!(change, AuthChange::UserAddWithPassword(_)) { PASSWORD } else { 1 };
        spent <= BATCH
    };
    let steps = changes.into_iter().take_while(fits).map(Step::Auth).collect();
    Decision::act(Operation::on_cluster(OperationKind::Auth), steps, reason)
}

/// Returns all pending changes to the auth store, in an order that is safe to interrupt at any point.
pub fn changes(world: &World, now: Timestamp) -> Vec<AuthChange> {
    let Some(store) = world.auth.as_deref() else { return Vec::new() };
    if store.enabled && world.desired.auth == Some(false) {
        return vec![AuthChange::Switch(false)];
    }
    let missing = store.password_role.clone().filter(|role| !store.roles.contains_key(role));
    let mut changes = Vec::from_iter(missing.map(AuthChange::RoleAdd));
    changes.extend(administrators(store, world));
    // Until the list of users has been loaded, no user is deleted and authentication is not enabled.
    let Some(users) = &world.desired.users else { return changes };
    let guards = guards(world, store);
    let mut users = Cow::Borrowed(users);
    guards.iter().for_each(|member| _ = users.to_mut().insert(member.clone(), Vec::new()));
    changes.extend(marks(store, &users, now));
    for (user, _) in owned(store).filter(|(user, _)| !users.contains_key(*user)) {
        changes.extend(store.users.contains_key(user).then(|| AuthChange::UserDelete(user.into())));
        changes.push(AuthChange::RoleDelete(role_of(user)));
    }
    let pending: Vec<_> =
        users.iter().filter(|(user, wanted)| store.state(user, wanted) == UserState::Pending).collect();
    // Group the changes by kind, because after every change etcd reloads each user and each role that a user
    // has.
    changes.extend(pending.iter().flat_map(|(user, wanted)| role(store, &role_of(user), wanted)));
    if store.password_role.is_some() {
        changes.extend(pending.iter().flat_map(|(user, _)| with_password(store, user, role_of(user))));
    } else {
        changes.extend(pending.iter().filter_map(|(user, _)| add(store, user)));
        changes.extend(pending.iter().filter_map(|(user, _)| grant(store, user, role_of(user))));
    }
    changes.extend(guards.iter().filter_map(|member| grant(store, member, ROOT.into())));
    changes.extend((!store.enabled && world.desired.auth == Some(true)).then_some(AuthChange::Switch(true)));
    changes
}

/// Returns the changes that record pending restarts. An existing timestamp is deleted before more access is
/// revoked, so a timestamp is always later than the last revocation.
fn marks(store: &AuthStore, users: &Users, now: Timestamp) -> Vec<AuthChange> {
    let (begun, mut times) = (store.roles.contains_key(REVOKING), store.revocations());
    let mut changes = Vec::new();
    if store.enabled && takes_reading_away(store, users) {
        changes.extend((!begun).then(|| AuthChange::RoleAdd(REVOKING.into())));
        changes.extend(times.map(|(_, role)| AuthChange::RoleDelete(role.clone())));
    } else if begun {
        changes.extend(times.next().is_none().then(|| AuthChange::RoleAdd(format!("{REVOKED}{now:.3}"))));
        changes.push(AuthChange::RoleDelete(REVOKING.into()));
    }
    changes
}

/// Returns the changes that create the users with the `root` role, so that nothing breaks when authentication
/// is enabled. While it is enabled, a user whose roles an administrator has set keeps those roles, except for
/// `root` and the operator if the spec enables authentication.
fn administrators(store: &AuthStore, world: &World) -> Vec<AuthChange> {
    let desired = &world.desired;
    // Create the certificate user even without TLS, which may be enabled while authentication is on.
    let operator = if store.operator == ADMIN { OPERATOR } else { &store.operator };
    let mut names = vec![ROOT, operator];
    // An external or imported CA may issue the name `client` to anyone.
    let imported_ca =
        world.certificates.client.authorities.iter().any(|ca| world.record.is_imported_ca(&ca.id));
    let marked = store.roles.contains_key(&role_of(CLIENT));
    // An unmanaged user of that name may have a password, or intentionally have no permissions.
    let own = marked || !store.users.contains_key(CLIENT);
    names.extend((desired.tls.client != Source::Given && !imported_ca && own).then_some(CLIENT));
    names.dedup();
    let needed = |user: &str| desired.auth == Some(true) && [ROOT, operator].contains(&user);
    let roleless = |user: &str| store.users.get(user).is_none_or(Vec::is_empty);
    names.retain(|user| !store.enabled && (needed(user) || roleless(user)));
    let mark = (!marked && names.contains(&CLIENT)).then(|| AuthChange::RoleAdd(role_of(CLIENT)));
    let by_certificate =
        names.into_iter().flat_map(|user| [add(store, user), grant(store, user, ROOT.into())]);
    let mut changes: Vec<_> = mark.into_iter().chain(by_certificate.flatten()).collect();
    // The operator may be logged in as the admin user, and must not delete that user.
    let in_use = store.enabled && grant(store, ADMIN, ROOT.into()).is_none();
    if store.password_role.is_some() && !in_use {
        changes.extend(with_password(store, ADMIN, ROOT.into()));
    } else if imported_ca && desired.auth == Some(true) {
        // Backups use this user instead of the shared client certificate.
        changes.extend(add(store, ADMIN).map(|_| AuthChange::UserAddWithPassword(ADMIN.into())));
        changes.extend(grant(store, ADMIN, ROOT.into()));
    }
    changes
}

/// Returns the changes that give a user the current password and `role`. A user without any role was just
/// created with that password.
fn with_password(store: &AuthStore, user: &str, role: String) -> Vec<AuthChange> {
    if !store.lacks_password(user) {
        return Vec::from_iter(grant(store, user, role));
    }
    let add = AuthChange::UserAddWithPassword(user.into());
    let mut changes = match store.users.get(user) {
        None => vec![add],
        Some(roles) if roles.is_empty() => Vec::new(),
        Some(_) => vec![AuthChange::UserDelete(user.into()), add],
    };
    changes.extend(
        store
            .password_role
            .iter()
            .cloned()
            .chain([role])
            .map(|role| AuthChange::UserGrant(user.into(), role)),
    );
    changes
}

/// Returns the members whose guards temporarily need an etcd user.
///
/// In a Pod, the guard takes the snapshot before a minor version change with the member's own certificate,
/// which gets the `root` role until the first member is updated. This requires a managed CA: etcd's JSON
/// gateway uses the member's certificate for clients whose certificates have no name, and only external CAs
/// issue those.
fn guards(world: &World, store: &AuthStore) -> Vec<String> {
    let due = store.enabled
        && world.domain.is_some()
        && world.desired.tls.client == Source::Managed
        && world.desired.knows_clients()
        && world.incarnations.iter().all(|member| member.version.minor() != world.desired.version.minor());
    let members = world.incarnations.iter().filter(|_| due).map(|member| member.name.0.clone());
    members.filter(|member| store.state(member, &[]) != UserState::Taken).collect()
}

/// Returns the users that Quorate manages, with their current permissions.
fn owned(store: &AuthStore) -> impl Iterator<Item = (&str, &Vec<Permission>)> {
    let all = store.roles.iter().filter_map(|(role, held)| Some((role.strip_prefix(OWN)?, held)));
    all.filter(|(user, _)| {
        !user.starts_with(':') && ![ROOT, CLIENT, ADMIN, store.operator.as_str()].contains(user)
    })
}

fn takes_reading_away(store: &AuthStore, users: &Users) -> bool {
    owned(store).any(|(user, held)| {
        let stays =
            |permission| users.get(user).is_some_and(|wanted| wanted.iter().any(|new| new.reads(permission)));
        held.iter().any(|permission| permission.may != May::Write && !stays(permission))
    })
}

/// Returns the changes that give a role the desired permissions. Grants come before revocations, so a user
/// whose access grows never loses it in between.
fn role(store: &AuthStore, role: &str, wanted: &[Permission]) -> Vec<AuthChange> {
    let made = store.roles.get(role);
    let held = made.map(Vec::as_slice).unwrap_or_default();
    let missing: Vec<_> = wanted.iter().filter(|permission| !held.contains(permission)).collect();
    let surplus = held.iter().filter(|permission| {
        !wanted.contains(permission) && !missing.iter().any(|new| new.has_range_of(permission))
    });
    let mut changes = Vec::from_iter(made.is_none().then(|| AuthChange::RoleAdd(role.into())));
    changes.extend(missing.iter().map(|&permission| AuthChange::RoleGrant(role.into(), permission.clone())));
    changes.extend(surplus.map(|permission| AuthChange::RoleRevoke(role.into(), permission.clone())));
    changes
}

fn add(store: &AuthStore, user: &str) -> Option<AuthChange> {
    (!store.users.contains_key(user)).then(|| AuthChange::UserAdd(user.into()))
}

fn grant(store: &AuthStore, user: &str, role: String) -> Option<AuthChange> {
    store
        .users
        .get(user)
        .is_none_or(|roles| !roles.contains(&role))
        .then(|| AuthChange::UserGrant(user.into(), role))
}
