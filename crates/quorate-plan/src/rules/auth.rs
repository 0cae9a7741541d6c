//! Reconciles etcd users and roles, enables or disables authentication, and restarts the members after a [revocation].

use jiff::Timestamp;

use crate::{
    auth::{
        ADMIN, AuthChange, AuthStore, CLIENT, Permission, ROLE_PREFIX, ROOT, UserState, Users,
        password_marks, role_of,
    },
    certificates::Source,
    changes::{
        departure::{self, Purpose},
        roll::lagging,
    },
    creations,
    decision::{Decision, Operation, OperationKind, WaitingOn},
    gateway, passwords,
    probe_errors::OPERATOR,
    revocation,
    step::Step,
    view::{ListedMember, View},
    world::{Member, Process, World},
};

/// The maximum number of changes in one reconcile pass.
const MAX_BATCH_COST: usize = 200;
/// How many changes setting a password counts as. etcd takes about 100 ms to hash it.
const PASSWORD_COST: usize = 10;

/// Applies the next batch of changes to the auth store.
pub(crate) fn decide(view: &View<'_>) -> Option<Decision> {
    let changes = changes(view.world, view.now);
    let reason = match changes.last()? {
        AuthChange::Switch(true) => "enabling etcd authentication once all users exist",
        AuthChange::Switch(false) => "disabling etcd authentication",
        _ => "updating etcd users and roles",
    };

    Some(act(changes, reason))
}

/// Applies the pending changes early if a user has permissions that are no longer desired.
pub(crate) fn revoke(view: &View<'_>) -> Option<Decision> {
    let store = view.world.auth.as_deref()?;
    let users = view.world.desired.users.as_ref()?;
    if !store.enabled || !has_excess_access(store, users) {
        return None;
    }

    decide(view)
}

fn has_excess_access(store: &AuthStore, users: &Users) -> bool {
    managed_users(store).any(|(user, granted)| {
        let desired = desired_permissions(users, user);
        granted
            .iter()
            .any(|permission| !permission.is_password_mark() && !desired.contains(permission))
    })
}

/// Restarts the members that may still serve a watch that is no longer authorized, the leader last.
pub(crate) fn close_watches(view: &View<'_>) -> Option<Decision> {
    let store = view.world.auth.as_deref()?;
    // Ignore timestamps in the future, which no restart could satisfy.
    let (revoked_at, role) = revocation::pending(store).filter(|(at, _)| *at <= view.now).max()?;

    let next = if store.enabled {
        next_to_restart(view, revoked_at)
    } else {
        None
    };
    let Some((entry, member)) = next else {
        let changes = vec![AuthChange::RoleDelete(role.clone())];
        return Some(act(changes, "all watches of clients that lost access are closed"));
    };

    if let Some(reason) = lagging(view) {
        let operation = Operation::on_draining(OperationKind::Restart, Some(member));
        return Some(Decision::wait(WaitingOn::CatchUp, operation, reason));
    }

    let reason = format!("restarting {} to close the watches of clients that lost access", member.name);
    Some(departure::decide(view, entry, Purpose::Change, &reason))
}

/// Returns the next of the voters that have been running since before a revocation.
fn next_to_restart<'v>(
    view: &'v View<'v>,
    revoked_at: Timestamp,
) -> Option<(&'v ListedMember<'v>, &'v Member)> {
    let leader = view.leader();
    view.voters
        .iter()
        .filter_map(|entry| Some((entry, entry.member?)))
        .filter(|(_, member)| matches!(member.process, Process::Running { since } if since <= revoked_at))
        .min_by_key(|(entry, member)| (!entry.is_drained(), leader == Some(entry.listed.id), member.created))
}

fn act(changes: Vec<AuthChange>, reason: &str) -> Decision {
    let mut steps = Vec::new();
    let mut cost = 0;
    for change in changes {
        cost += match change {
            AuthChange::UserAddWithPassword(_) => PASSWORD_COST,
            _ => 1,
        };
        if cost > MAX_BATCH_COST {
            break;
        }
        steps.push(Step::Auth(change));
    }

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

    let changes = changes_of_access(world, store);
    [revocation::marks(world, store, &changes, now), changes].concat()
}

fn changes_of_access(world: &World, store: &AuthStore) -> Vec<AuthChange> {
    let mut changes = Vec::new();
    if let Some(role) = &store.password_role {
        changes.extend(add_role(store, role));
    }
    changes.extend(administrators(store, world));

    // Until the list of users has been loaded, no user is deleted and authentication is not enabled.
    let Some(users) = &world.desired.users else {
        return changes;
    };

    // The other changes depend on which users these leave.
    let creation_changes = creations::changes(world, store, users);
    if !creation_changes.is_empty() {
        changes.extend(creation_changes);
        return changes;
    }

    let users = passwords::feasible(world, store, users);
    changes.extend(delete_surplus_users(store, &users));
    changes.extend(update_pending_users(store, &users));

    if !store.enabled && world.desired.auth == Some(true) && gateway::can_enable_authentication(world, store)
    {
        changes.push(AuthChange::Switch(true));
    }

    changes
}

fn delete_surplus_users(store: &AuthStore, users: &Users) -> Vec<AuthChange> {
    let mut changes = Vec::new();
    for (user, _) in managed_users(store).filter(|(user, _)| !users.contains_key(*user)) {
        if store.users.contains_key(user) {
            changes.push(AuthChange::UserDelete(user.into()));
        }
        changes.push(AuthChange::RoleDelete(role_of(user)));
    }

    changes
}

fn update_pending_users(store: &AuthStore, users: &Users) -> Vec<AuthChange> {
    let pending = users
        .iter()
        .filter(|(user, desired)| store.state(user, desired) == UserState::Pending);
    let (marked, unmarked): (Vec<_>, Vec<_>) = pending.partition(|(user, desired)| {
        let needs_mark = !password_marks(desired).is_empty();
        let has_mark = !password_marks(store.granted(&role_of(user))).is_empty();
        needs_mark || has_mark
    });

    // Group the changes by kind, because after every change etcd reloads each user and each role that a user
    // has.
    let mut changes = Vec::new();
    changes.extend(
        unmarked
            .iter()
            .flat_map(|(user, desired)| update_role(store, &role_of(user), desired)),
    );
    if store.password_role.is_some() {
        changes.extend(unmarked.iter().flat_map(|(user, _)| with_password(store, user, role_of(user))));
    } else {
        changes.extend(unmarked.iter().filter_map(|(user, _)| add_user(store, user)));
        changes.extend(unmarked.iter().filter_map(|(user, _)| grant_role(store, user, role_of(user))));
    }

    for (user, desired) in marked {
        changes.extend(with_password_mark(store, user, desired));
    }

    changes
}

/// Returns the changes that create the users with the `root` role, so that nothing breaks when authentication
/// is enabled, or when the client certificates get other names.
fn administrators(store: &AuthStore, world: &World) -> Vec<AuthChange> {
    let mut changes = Vec::new();

    let names = certificate_administrators(store, world);
    if names.contains(&CLIENT) {
        changes.extend(add_role(store, &role_of(CLIENT)));
    }
    for user in names {
        changes.extend(add_user(store, user));
        changes.extend(grant_role(store, user, ROOT.into()));
    }

    // This makes the user a managed one, which is deleted once the operator has another name.
    if gateway::exposes_operator(world, store) {
        changes.extend(add_role(store, &role_of(&store.operator)));
    }

    if store.password_role.is_some() && may_recreate_admin(store, world) {
        changes.extend(with_password(store, ADMIN, ROOT.into()));
    } else if trusts_imported_ca(world) && world.desired.auth == Some(true) {
        // Backups use this user instead of the shared client certificate.
        if !store.users.contains_key(ADMIN) {
            changes.push(AuthChange::UserAddWithPassword(ADMIN.into()));
        }
        changes.extend(grant_role(store, ADMIN, ROOT.into()));
    }

    changes
}

/// Returns whether the admin user can be recreated without ending a login that works or locking out the operator.
fn may_recreate_admin(store: &AuthStore, world: &World) -> bool {
    if !passwords::admin_is_ready(store) {
        return true;
    }

    // A cluster that needed no password can have an admin user whose password is lost, for example from a backup.
    let uses_certificate = store.operator != ADMIN
        && store.is_root(&store.operator)
        && !passwords::has_server_only_member(world);
    uses_certificate && world.rejected_logins.contains(ADMIN)
}

/// Returns the users without a password that should get the `root` role now. A user whose roles an administrator has
/// set keeps those roles, except for `root` and the operator if the spec enables authentication.
fn certificate_administrators<'a>(store: &'a AuthStore, world: &'a World) -> Vec<&'a str> {
    let desired = &world.desired;

    // Create the certificate user even without TLS, which may be enabled while authentication is on.
    let operator = if store.operator == ADMIN {
        OPERATOR
    } else {
        &store.operator
    };
    let mut required = vec![ROOT, operator];

    // The operator's next certificate may have another name. An EtcdUser of that name must not become an administrator.
    let ca_change = desired.ca_changes.client.as_ref().filter(|change| !change.is_switched);
    let next_operator = ca_change.and_then(|change| change.operator.as_deref());
    if let Some(name) = next_operator {
        let may_be_etcd_user = desired.users.as_ref().is_none_or(|users| users.contains_key(name));
        if !name.is_empty() && !required.contains(&name) && !may_be_etcd_user {
            required.push(name);
        }
    }

    let mut names = required.clone();
    if may_client_administer(store, world) {
        names.push(CLIENT);
    }
    names.dedup();
    names.retain(|name| !gateway::is_member_name(world, name));

    let mut administrators = Vec::new();
    for user in names {
        let gets_new_certificate = ca_change.is_some() && (user == CLIENT || next_operator == Some(user));
        if store.enabled && !gets_new_certificate {
            continue;
        }

        let is_required = desired.auth == Some(true) && required.contains(&user);
        let has_no_roles = store.users.get(user).is_none_or(Vec::is_empty);
        if is_required || has_no_roles {
            administrators.push(user);
        }
    }

    administrators
}

/// Returns whether it is safe to give the `root` role to the user of the shared client certificate.
fn may_client_administer(store: &AuthStore, world: &World) -> bool {
    // An external or imported CA may issue the name `client` to anyone.
    if world.desired.tls.client == Source::Given || trusts_imported_ca(world) {
        return false;
    }

    // An unmanaged user of that name may have a password, or intentionally have no permissions.
    let is_managed = store.roles.contains_key(&role_of(CLIENT));
    is_managed || !store.users.contains_key(CLIENT)
}

fn trusts_imported_ca(world: &World) -> bool {
    let client_cas = &world.certificates.client.authorities;
    client_cas.iter().any(|ca| world.is_imported_ca(&ca.id))
}

/// Returns the changes that give a user the current password and `role`. A user without any role was just
/// created with that password.
fn with_password(store: &AuthStore, user: &str, role: String) -> Vec<AuthChange> {
    if !store.lacks_password(user) {
        return Vec::from_iter(grant_role(store, user, role));
    }

    let add = AuthChange::UserAddWithPassword(user.into());
    let mut changes = match store.users.get(user) {
        None => vec![add],
        Some(roles) if roles.is_empty() => Vec::new(),
        Some(_) => vec![AuthChange::UserDelete(user.into()), add],
    };

    if let Some(password_role) = &store.password_role {
        changes.push(AuthChange::UserGrant(user.into(), password_role.clone()));
    }
    changes.push(AuthChange::UserGrant(user.into(), role));

    changes
}

/// Returns the changes for a user that has or needs a password mark. The mark changes only while the user does not
/// exist, so it always describes the password of an existing user.
fn with_password_mark(store: &AuthStore, user: &str, desired: &[Permission]) -> Vec<AuthChange> {
    let own_role = role_of(user);
    let exists = store.users.contains_key(user);
    let is_current = exists && password_marks(store.granted(&own_role)) == password_marks(desired);

    let mut changes = Vec::new();
    if exists && !is_current {
        changes.push(AuthChange::UserDelete(user.into()));
    }
    changes.extend(update_role(store, &own_role, desired));

    if !is_current {
        let has_password = store.password_role.is_some() || !password_marks(desired).is_empty();
        if has_password {
            changes.push(AuthChange::UserAddWithPassword(user.into()));
        } else {
            changes.push(AuthChange::UserAdd(user.into()));
        }
    }

    for role in store.password_role.iter().cloned().chain([own_role]) {
        let keeps_role = is_current && store.has_role(user, &role);
        if !keeps_role {
            changes.push(AuthChange::UserGrant(user.into(), role));
        }
    }

    changes
}

fn desired_permissions<'u>(users: &'u Users, user: &str) -> &'u [Permission] {
    users.get(user).map(Vec::as_slice).unwrap_or_default()
}

/// Returns the users that Quorate manages, with their current permissions.
fn managed_users(store: &AuthStore) -> impl Iterator<Item = (&str, &Vec<Permission>)> {
    let administrators = [ROOT, CLIENT, ADMIN, store.operator.as_str()];
    store
        .roles
        .iter()
        .filter_map(|(role, granted)| Some((role.strip_prefix(ROLE_PREFIX)?, granted)))
        .filter(move |(user, _)| !user.starts_with(':') && !administrators.contains(user))
}

/// Returns the changes that give a role the desired permissions. Grants come before revocations, so a user
/// whose access grows never loses it in between.
fn update_role(store: &AuthStore, role: &str, desired: &[Permission]) -> Vec<AuthChange> {
    let granted = store.granted(role);
    let missing: Vec<_> = desired.iter().filter(|permission| !granted.contains(permission)).collect();
    let surplus = granted.iter().filter(|permission| {
        !desired.contains(permission) && !missing.iter().any(|new| new.has_range_of(permission))
    });

    let mut changes = Vec::from_iter(add_role(store, role));
    for &permission in &missing {
        changes.push(AuthChange::RoleGrant(role.into(), permission.clone()));
    }
    for permission in surplus {
        changes.push(AuthChange::RoleRevoke(role.into(), permission.clone()));
    }

    changes
}

fn add_role(store: &AuthStore, role: &str) -> Option<AuthChange> {
    if store.roles.contains_key(role) {
        return None;
    }

    Some(AuthChange::RoleAdd(role.into()))
}

fn add_user(store: &AuthStore, user: &str) -> Option<AuthChange> {
    if store.users.contains_key(user) {
        return None;
    }

    Some(AuthChange::UserAdd(user.into()))
}

fn grant_role(store: &AuthStore, user: &str, role: String) -> Option<AuthChange> {
    if store.has_role(user, &role) {
        return None;
    }

    Some(AuthChange::UserGrant(user.into(), role))
}
