//! Decides when the members must restart to end access.
//!
//! etcd authorizes a watch only when it is created, so a client may hold a watch that it could no longer open. The pending
//! restart is recorded in etcd as an empty role: [`REVOKING`] is created before the first change that ends access, and one with
//! a timestamp after the last. Any restart after that time counts, so one rolling update covers all changes.

use jiff::Timestamp;

use crate::{
    auth::{
        AccessLevel, AuthChange, AuthStore, PASSWORD_ROLE_PREFIX, Permission, ROLE_PREFIX, password_marks,
        role_of,
    },
    world::World,
};

/// The role that marks a revocation in progress. It cannot collide with a user's role, because no user name starts with a colon.
const REVOKING: &str = "quorate::revoking";
/// The name prefix of the role that records when access was revoked.
pub(crate) const REVOKED: &str = "quorate::revoked:";

/// Returns the times at which access was revoked, each with the role that records it. A record is kept until all members have
/// restarted.
pub(crate) fn pending(store: &AuthStore) -> impl Iterator<Item = (Timestamp, &String)> {
    store
        .roles
        .keys()
        .filter_map(|role| Some((role.strip_prefix(REVOKED)?.parse().ok()?, role)))
}

/// Returns the records that must precede `changes`. An existing timestamp is deleted before more access is revoked, so a
/// timestamp is always later than the last revocation.
pub(crate) fn marks(
    world: &World,
    store: &AuthStore,
    changes: &[AuthChange],
    now: Timestamp,
) -> Vec<AuthChange> {
    let is_marked = store.roles.contains_key(REVOKING);

    let mut marks = Vec::new();
    if changes.iter().any(|change| ends_access(world, store, change)) {
        if !is_marked {
            marks.push(AuthChange::RoleAdd(REVOKING.into()));
        }
        marks.extend(pending(store).map(|(_, role)| AuthChange::RoleDelete(role.clone())));
    } else if is_marked {
        if pending(store).next().is_none() {
            marks.push(AuthChange::RoleAdd(format!("{REVOKED}{now:.3}")));
        }
        marks.push(AuthChange::RoleDelete(REVOKING.into()));
    }

    marks
}

/// Returns whether some client may hold a watch that it could not open after `change`.
fn ends_access(world: &World, store: &AuthStore, change: &AuthChange) -> bool {
    if !store.enabled {
        let may_have_clients = world.configurations.security.has_admitted_clients != Some(false);
        return may_have_clients && *change == AuthChange::Switch(true);
    }

    match change {
        AuthChange::UserDelete(user) => loses_access(world, store, user),
        AuthChange::RoleGrant(role, permission) | AuthChange::RoleRevoke(role, permission) => {
            let mut affected = store.granted(role).iter().filter(|old| old.has_range_of(permission));
            affected.any(|old| is_read_access(old) && !stays_readable(world, role, old))
        }
        AuthChange::RoleAdd(role) => is_new_admin_password(store, role),
        // A role is deleted only after its user.
        AuthChange::RoleDelete(_)
        | AuthChange::UserAdd(_)
        | AuthChange::UserAddWithPassword(_)
        | AuthChange::UserGrant(..)
        | AuthChange::Switch(_) => false,
    }
}

/// Returns whether a deleted user loses read access. It may be added again at once, with another password.
fn loses_access(world: &World, store: &AuthStore, user: &str) -> bool {
    let own_role = role_of(user);
    let roles = store.users.get(user).map(Vec::as_slice).unwrap_or_default();
    let has_other_role = roles
        .iter()
        .any(|role| *role != own_role && !role.starts_with(PASSWORD_ROLE_PREFIX));
    if has_other_role {
        return true;
    }

    let granted = store.granted(&own_role);
    let had_password = !password_marks(granted).is_empty()
        || roles.iter().any(|role| role.starts_with(PASSWORD_ROLE_PREFIX));
    granted
        .iter()
        .any(|old| is_read_access(old) && (had_password || !stays_readable(world, &own_role, old)))
}

fn is_read_access(permission: &Permission) -> bool {
    permission.may != AccessLevel::Write && !permission.is_password_mark()
}

/// Returns whether the user of a managed role should still be able to read all keys of `permission`.
fn stays_readable(world: &World, role: &str, permission: &Permission) -> bool {
    let user = role.strip_prefix(ROLE_PREFIX).unwrap_or(role);
    let desired = world.desired.users.as_ref().and_then(|users| users.get(user));
    desired.into_iter().flatten().any(|new| new.reads(permission))
}

/// Returns whether `role` records an admin password that replaces another.
fn is_new_admin_password(store: &AuthStore, role: &str) -> bool {
    let has_earlier_password = store
        .users
        .values()
        .flatten()
        .any(|held| held.starts_with(PASSWORD_ROLE_PREFIX));
    store.password_role.as_deref() == Some(role) && has_earlier_password
}
