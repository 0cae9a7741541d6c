//! Reconciles etcd users and roles, and enables or disables authentication.
//!
//! etcd authorizes a watch only when it is created, so members are restarted after a user loses read access.
//! The pending restart is recorded in etcd as an empty role: [`REVOKING`] is created before the first such
//! change, and [`REVOKED`], with a timestamp, after the last.

use jiff::Timestamp;

use crate::{
    auth::{
        ADMIN, AccessLevel, AuthChange, AuthStore, CLIENT, Permission, REVOKED, ROLE_PREFIX, ROOT, UserState,
        Users, password_marks, role_of,
    },
    certificates::Source,
    changes::{
        departure::{self, Purpose},
        roll::lagging,
    },
    decision::{Decision, Operation, OperationKind, WaitingOn},
    passwords,
    probe_errors::OPERATOR,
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
    let has_more = |(user, granted): (&str, &Vec<Permission>)| {
        let mut access = granted.iter().filter(|permission| !permission.is_password_mark());
        access.any(|permission| users.get(user).is_none_or(|desired| !desired.contains(permission)))
    };
    (store.enabled && owned(store).any(has_more)).then(|| decide(view))?
}

/// Restarts the members that may still serve a watch that is no longer authorized, the leader last.
pub fn close_watches(view: &View<'_>) -> Option<Decision> {
    let store = view.world.auth.as_deref()?;
    // Ignore timestamps in the future, which no restart could satisfy.
    let (at, role) = store.revocations().filter(|(at, _)| *at <= view.now).max()?;
    let older = view.voters.iter().filter_map(|entry| Some((entry, entry.incarnation?)));
    let older = older.filter(|(_, member)| {
        store.enabled && matches!(member.process, Process::Running { since } if since <= at)
    });
    let leader = view.leader();
    let Some((entry, member)) = older
        .min_by_key(|(entry, member)| (!entry.is_drained(), leader == Some(entry.listed.id), member.created))
    else {
        return Some(act(
            vec![AuthChange::RoleDelete(role.clone())],
            "all watches of users who lost access are closed",
        ));
    };
    if let Some(reason) = lagging(view) {
        return Some(Decision::wait(
            WaitingOn::CatchUp,
            Operation::on_draining(OperationKind::Restart, Some(member)),
            reason,
        ));
    }
    let reason = format!("restarting {} to close the watches of a user who lost access", member.name);
    Some(departure::decide(view, entry, Purpose::Change, &reason))
}

fn act(changes: Vec<AuthChange>, reason: &str) -> Decision {
    let mut spent = 0;
    let fits = |change: &AuthChange| {
        spent += if matches!(change, AuthChange::UserAddWithPassword(_)) {
            PASSWORD
        } else {
            1
        };
        spent <= BATCH
    };
    let steps = changes.into_iter().take_while(fits).map(Step::Auth).collect();
    Decision::act(Operation::on_cluster(OperationKind::Auth), steps, reason)
}

/// Returns all pending changes to the auth store, in an order that is safe to interrupt at any point.
pub fn changes(world: &World, now: Timestamp) -> Vec<AuthChange> {
    let Some(store) = world.auth.as_deref() else {
        return Vec::new();
    };
    if store.enabled && world.desired.auth == Some(false) && !passwords::has_server_only_member(world) {
        return vec![AuthChange::Switch(false)];
    }
    let missing = store.password_role.clone().filter(|role| !store.roles.contains_key(role));
    let mut changes = Vec::from_iter(missing.map(AuthChange::RoleAdd));
    changes.extend(administrators(store, world));
    // Until the list of users has been loaded, no user is deleted and authentication is not enabled.
    let Some(users) = &world.desired.users else {
        return changes;
    };
    let users = passwords::feasible(world, store, users);
    changes.extend(marks(store, &users, now));
    for (user, _) in owned(store).filter(|(user, _)| !users.contains_key(*user)) {
        changes.extend(store.users.contains_key(user).then(|| AuthChange::UserDelete(user.into())));
        changes.push(AuthChange::RoleDelete(role_of(user)));
    }
    let pending = users
        .iter()
        .filter(|(user, desired)| store.state(user, desired) == UserState::Pending);
    let (with_marks, pending): (Vec<_>, Vec<_>) = pending.partition(|(user, desired)| {
        !(password_marks(desired).is_empty() && password_marks(granted(store, &role_of(user))).is_empty())
    });
    // Group the changes by kind, because after every change etcd reloads each user and each role that a user
    // has.
    changes.extend(pending.iter().flat_map(|(user, desired)| role(store, &role_of(user), desired)));
    if store.password_role.is_some() {
        changes.extend(pending.iter().flat_map(|(user, _)| with_password(store, user, role_of(user))));
    } else {
        changes.extend(pending.iter().filter_map(|(user, _)| add(store, user)));
        changes.extend(pending.iter().filter_map(|(user, _)| grant(store, user, role_of(user))));
    }
    changes.extend(
        with_marks
            .iter()
            .flat_map(|(user, desired)| with_password_mark(store, user, desired)),
    );
    changes.extend((!store.enabled && world.desired.auth == Some(true)).then_some(AuthChange::Switch(true)));
    changes
}

/// Returns the changes that record pending restarts. An existing timestamp is deleted before more access is
/// revoked, so a timestamp is always later than the last revocation.
fn marks(store: &AuthStore, users: &Users, now: Timestamp) -> Vec<AuthChange> {
    let (started, mut times) = (store.roles.contains_key(REVOKING), store.revocations());
    let mut changes = Vec::new();
    if store.enabled && revokes_read_access(store, users) {
        changes.extend((!started).then(|| AuthChange::RoleAdd(REVOKING.into())));
        changes.extend(times.map(|(_, role)| AuthChange::RoleDelete(role.clone())));
    } else if started {
        changes.extend(
            times
                .next()
                .is_none()
                .then(|| AuthChange::RoleAdd(format!("{REVOKED}{now:.3}"))),
        );
        changes.push(AuthChange::RoleDelete(REVOKING.into()));
    }
    changes
}

/// Returns the changes that create the users with the `root` role, so that nothing breaks when authentication
/// is enabled, or when the client certificates get other names. A user whose roles an administrator has set keeps
/// those roles, except for `root` and the operator if the spec enables authentication.
fn administrators(store: &AuthStore, world: &World) -> Vec<AuthChange> {
    let desired = &world.desired;
    // Create the certificate user even without TLS, which may be enabled while authentication is on.
    let operator = if store.operator == ADMIN {
        OPERATOR
    } else {
        &store.operator
    };
    let mut names = vec![ROOT, operator];
    // The operator's next certificate may have another name. An EtcdUser of that name must not become an administrator.
    let change = desired.ca_changes.client.as_ref().filter(|change| !change.is_switched);
    let next = change.and_then(|change| change.operator.as_deref());
    let is_user = |name: &str| desired.users.as_ref().is_none_or(|users| users.contains_key(name));
    let next = next.filter(|name| !name.is_empty() && !names.contains(name) && !is_user(name));
    names.extend(next);
    // An external or imported CA may issue the name `client` to anyone.
    let imported_ca = world
        .certificates
        .client
        .authorities
        .iter()
        .any(|ca| world.is_imported_ca(&ca.id));
    let marked = store.roles.contains_key(&role_of(CLIENT));
    // An unmanaged user of that name may have a password, or intentionally have no permissions.
    let is_own = marked || !store.users.contains_key(CLIENT);
    names.extend((desired.tls.client != Source::Given && !imported_ca && is_own).then_some(CLIENT));
    names.dedup();
    let needed =
        |user: &str| desired.auth == Some(true) && ([ROOT, operator].contains(&user) || next == Some(user));
    let roleless = |user: &str| store.users.get(user).is_none_or(Vec::is_empty);
    let is_new =
        |user: &str| change.is_some_and(|change| user == CLIENT || change.operator.as_deref() == Some(user));
    names.retain(|user| (!store.enabled || is_new(user)) && (needed(user) || roleless(user)));
    let mark = (!marked && names.contains(&CLIENT)).then(|| AuthChange::RoleAdd(role_of(CLIENT)));
    let by_certificate = names
        .into_iter()
        .flat_map(|user| [add(store, user), grant(store, user, ROOT.into())]);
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

/// Returns the changes for a user that has or needs a password mark. The mark changes only while the user does not
/// exist, so it always describes the password of an existing user.
fn with_password_mark(store: &AuthStore, user: &str, desired: &[Permission]) -> Vec<AuthChange> {
    let own = role_of(user);
    let exists = store.users.contains_key(user);
    let is_current = exists && password_marks(granted(store, &own)) == password_marks(desired);
    let mut changes = Vec::from_iter((exists && !is_current).then(|| AuthChange::UserDelete(user.into())));
    changes.extend(role(store, &own, desired));
    if !is_current {
        let has_password = store.password_role.is_some() || !password_marks(desired).is_empty();
        let add = if has_password {
            AuthChange::UserAddWithPassword
        } else {
            AuthChange::UserAdd
        };
        changes.push(add(user.into()));
    }
    let has = |role: &String| is_current && store.users.get(user).is_some_and(|roles| roles.contains(role));
    let missing = store.password_role.iter().cloned().chain([own]).filter(|role| !has(role));
    changes.extend(missing.map(|role| AuthChange::UserGrant(user.into(), role)));
    changes
}

fn granted<'s>(store: &'s AuthStore, role: &str) -> &'s [Permission] {
    store.roles.get(role).map(Vec::as_slice).unwrap_or_default()
}

/// Returns the users that Quorate manages, with their current permissions.
fn owned(store: &AuthStore) -> impl Iterator<Item = (&str, &Vec<Permission>)> {
    let all = store
        .roles
        .iter()
        .filter_map(|(role, granted)| Some((role.strip_prefix(ROLE_PREFIX)?, granted)));
    all.filter(|(user, _)| {
        !user.starts_with(':') && ![ROOT, CLIENT, ADMIN, store.operator.as_str()].contains(user)
    })
}

fn revokes_read_access(store: &AuthStore, users: &Users) -> bool {
    owned(store).any(|(user, granted)| {
        let stays = |permission| {
            users
                .get(user)
                .is_some_and(|desired| desired.iter().any(|new| new.reads(permission)))
        };
        granted.iter().any(|permission| {
            permission.may != AccessLevel::Write && !permission.is_password_mark() && !stays(permission)
        })
    })
}

/// Returns the changes that give a role the desired permissions. Grants come before revocations, so a user
/// whose access grows never loses it in between.
fn role(store: &AuthStore, role: &str, desired: &[Permission]) -> Vec<AuthChange> {
    let granted = granted(store, role);
    let missing: Vec<_> = desired.iter().filter(|permission| !granted.contains(permission)).collect();
    let surplus = granted.iter().filter(|permission| {
        !desired.contains(permission) && !missing.iter().any(|new| new.has_range_of(permission))
    });
    let mut changes =
        Vec::from_iter((!store.roles.contains_key(role)).then(|| AuthChange::RoleAdd(role.into())));
    changes.extend(
        missing
            .iter()
            .map(|&permission| AuthChange::RoleGrant(role.into(), permission.clone())),
    );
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
