//! Keeps etcd's JSON gateway from lending a user's permissions to a client that has not logged in.
//!
//! The gateway calls etcd with the member's own certificate. If a client has a certificate without a common name and sends no
//! token, etcd attributes its request to the name in the member's certificate (etcd#23151). That name must never have a role.

use crate::{
    auth::{ADMIN, AuthStore, OWN_CERTIFICATE, role_of},
    name::MemberName,
    world::{Desired, World},
};

/// Returns whether a member's certificate has, or is about to have, this common name.
pub fn is_member_name(world: &World, name: &str) -> bool {
    MemberName::is_of(&world.cluster, name) || world.certificates.client.member_names.contains(name)
}

/// Returns why a new cluster must not be created while the operator's certificate has the members' name. A cluster with data is
/// not refused, because that would keep its data from its clients.
pub fn refusal_of_shared_name(desired: &Desired, name: &str) -> Option<String> {
    let starts_empty = !desired.adopt && !desired.restores && !desired.joins;
    let needs_role = desired.auth == Some(true) && desired.knows_clients();

    (starts_empty && needs_role).then(|| describe_shared_name(name))
}

/// Returns whether the operator's user has the `root` role once the pending changes are made.
pub(crate) fn can_enable_authentication(world: &World, store: &AuthStore) -> bool {
    if store.password_role.is_some() {
        true
    } else if store.operator == ADMIN {
        // The spec asks for certificates, and the members do not take them yet.
        store.is_root(ADMIN)
    } else {
        !is_member_name(world, &store.operator)
    }
}

/// Returns whether the operator's user has permissions that it shares with the gateway.
pub(crate) fn exposes_operator(world: &World, store: &AuthStore) -> bool {
    is_exposed(world, &store.operator) && store.is_root(&store.operator)
}

/// Returns why a client could act as a user without logging in, now or once the spec is applied.
pub(crate) fn hazard(world: &World, store: &AuthStore) -> Option<String> {
    let is_operator_shared = world.certificates.client.member_names.contains(&store.operator);
    let cannot_enable = !store.enabled && !can_enable_authentication(world, store);
    if is_operator_shared && (cannot_enable || exposes_operator(world, store)) {
        return Some(describe_shared_name(&store.operator));
    }

    // A managed user of such a name is deleted before any user is added.
    let is_managed = |user: &str| store.roles.contains_key(&role_of(user));
    let (user, _) = store
        .users
        .iter()
        .find(|(user, roles)| is_exposed(world, user) && !roles.is_empty() && !is_managed(user))?;
    Some(format!(
        "the etcd user {user} is named after a member, so clients of the JSON gateway could use its roles without logging in; \
         run `etcdctl user delete {user}`"
    ))
}

/// Returns whether the gateway acts as `user`. A member with `serverOnly` ignores the names in certificates.
pub(crate) fn is_exposed(world: &World, user: &str) -> bool {
    let ignores_names = !world.members.is_empty() && world.members.iter().all(|member| member.server_only);
    is_member_name(world, user) && !ignores_names
}

fn describe_shared_name(name: &str) -> String {
    format!(
        "the operator's certificate has the members' common name {name:?}, so with authentication, clients of the JSON gateway \
         could act as the operator; {OWN_CERTIFICATE}"
    )
}
