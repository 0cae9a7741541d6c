//! The conditions under which password logins are safe, so that a client that has not logged in gains nothing.
//!
//! There are two ways to log in under TLS, and each has a hazard:
//!
//! * A user with `spec.password` has a certificate without a common name, with which it could use the [gateway] in a member's
//!   name. Quorate creates no such user while that name has a role.
//! * With `spec.tls.client.serverOnly`, members ask for no certificate. They must keep asking until authentication
//!   is enabled, and authentication must stay enabled until they ask again.

use std::borrow::Cow;

use crate::{
    auth::{ADMIN, AuthStore, Permission, Users, password_marks, role_of},
    gateway,
    name::MemberName,
    world::World,
};

/// Returns whether a member accepts TLS clients without a certificate.
pub(crate) fn has_server_only_member(world: &World) -> bool {
    world
        .members
        .iter()
        .any(|member| !member.data.is_absent() && member.server_only)
}

/// Returns whether the admin user can take over from the operator's certificate, provided that its password works.
pub(crate) fn admin_is_ready(store: &AuthStore) -> bool {
    store.enabled && store.is_root(ADMIN)
}

/// Returns why a certificate without a common name may give access to a client that has not logged in.
pub(crate) fn gateway_hazard(world: &World, store: &AuthStore) -> Option<String> {
    let mut members = world.members.iter();
    if let Some(foreign) = members.find(|member| !MemberName::is_of(&world.cluster, &member.name.0)) {
        return Some(format!(
            "users with spec.password are created after {} has been replaced, because Quorate did not issue its \
             certificate",
            foreign.name
        ));
    }

    gateway::hazard(world, store)
}

/// Returns the users to reconcile. A user whose password is unknown, is too long or cannot be set safely keeps the
/// password that it has, and is left out if it does not exist. A user that the gateway would act as is always left out.
pub(crate) fn feasible<'u>(world: &World, store: &AuthStore, users: &'u Users) -> Cow<'u, Users> {
    let with_password: Vec<_> = users
        .iter()
        .filter(|(_, desired)| !password_marks(desired).is_empty())
        .collect();
    let is_hazardous = !with_password.is_empty() && gateway_hazard(world, store).is_some();
    let unusable_marks = [Permission::unknown_password(), Permission::overlong_password()];

    let mut feasible = Cow::Borrowed(users);
    for (user, desired) in with_password {
        let is_unusable = unusable_marks.iter().any(|mark| desired.contains(mark));
        if !is_hazardous && !is_unusable {
            continue;
        }

        if store.users.contains_key(user)
            && let Some(granted) = store.roles.get(&role_of(user))
        {
            let access = desired.iter().filter(|permission| !permission.is_password_mark());
            let permissions = access.chain(password_marks(granted)).cloned().collect();
            feasible.to_mut().insert(user.clone(), permissions);
        } else {
            feasible.to_mut().remove(user);
        }
    }

    for user in users.keys().filter(|user| gateway::is_exposed(world, user)) {
        feasible.to_mut().remove(user);
    }

    feasible
}
