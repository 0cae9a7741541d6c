//! The condition about authentication and users. A cluster has it only if it asks for either.

use jiff::Timestamp;

use super::{AUTH_READY, fact::Fact};
use crate::{World, auth::UserState, rules::auth};

pub(super) fn ready(world: &World, now: Timestamp) -> Option<Fact> {
    let desired = &world.desired;
    let users = || desired.users.iter().flatten();
    if desired.auth.is_none() && users().next().is_none() {
        return None;
    }
    let fact = |holds, reason, message: &str| Some(Fact::new(AUTH_READY, holds, reason, message));
    let Some(store) = world.auth.as_deref().filter(|_| desired.users.is_some()) else {
        return match &world.missing_role {
            Some(missing) => fact(false, "RoleMissing", &missing.to_string()),
            None if desired.knows_clients() || desired.needs_password() => Some(Fact::unknown(
                AUTH_READY,
                "NotRead",
                "etcd's users or the EtcdUsers could not be read yet",
            )),

            None => None,
        };
    };
    let taken = users().filter(|(user, wanted)| store.state(user, wanted) == UserState::Taken);
    let taken: Vec<_> = taken.map(|(user, _)| user.as_str()).take(10).collect();
    if !auth::changes(world, now).is_empty() {
        fact(false, "Changing", "etcd's users and roles are not yet as they are wanted")
    } else if store.revocations().next().is_some() {
        fact(
            false,
            "EndingWatches",
            "a user lost access, and may have watches until every member was restarted",
        )
    } else if !taken.is_empty() {
        fact(
            false,
            "NameTaken",
            &format!("people made these users, which are left alone: {}", taken.join(", ")),
        )
    } else if store.enabled {
        fact(true, "Enabled", "authentication is on, and all users are there")
    } else {
        fact(true, "Disabled", "authentication is off, so every client may do everything")
    }
}
