//! The `AuthReady` condition. It is present only if the spec configures authentication or the cluster has
//! users.

use jiff::Timestamp;

use super::{ConditionType::AuthReady, Reason, fact::Fact};
use crate::{
    World,
    auth::{ADMIN, MAX_PASSWORD_BYTES, Permission, UserState, password_marks},
    passwords,
    rules::auth,
};

pub(super) fn ready(world: &World, now: Timestamp) -> Option<Fact> {
    let desired = &world.desired;
    let users = || desired.users.iter().flatten();
    if desired.auth.is_none() && users().next().is_none() {
        return None;
    }
    let fact = |holds, reason, message: &str| Some(Fact::new(AuthReady, holds, reason, message));
    let Some(store) = world.auth.as_deref().filter(|_| desired.users.is_some()) else {
        return match &world.missing_role {
            Some(missing) => fact(false, Reason::RoleMissing, &missing.to_string()),
            None if desired.knows_clients() || desired.needs_password() => Some(Fact::unknown(
                AuthReady,
                Reason::NotRead,
                "the etcd users or the EtcdUsers have not been read yet",
            )),

            None => None,
        };
    };
    let taken = users().filter(|(user, target)| store.state(user, target) == UserState::Taken);
    let taken: Vec<_> = taken.map(|(user, _)| user.as_str()).take(10).collect();
    let with_password = || users().filter(|(_, target)| !password_marks(target).is_empty());
    let hazard = with_password().next().and_then(|_| passwords::gateway_hazard(world, store));
    let refused = refused_passwords(world);
    if !auth::changes(world, now).is_empty() {
        fact(false, Reason::Changing, "updating etcd users and roles")
    } else if !world.rejected_logins.is_empty() {
        fact(false, Reason::LoginFailed, &rejected_logins(world))
    } else if desired.server_only && !passwords::has_server_only_member(world) {
        fact(false, Reason::Changing, "the members still require client certificates")
    } else if store.revocations().next().is_some() {
        fact(
            false,
            Reason::EndingWatches,
            "a user lost access and may keep open watches until every member has restarted",
        )
    } else if !taken.is_empty() {
        fact(
            false,
            Reason::NameTaken,
            &format!(
                "these users already exist in etcd and are not managed by Quorate: {}",
                taken.join(", ")
            ),
        )
    } else if let Some(hazard) = hazard {
        fact(false, Reason::UnsafeGateway, &hazard)
    } else if !refused.is_empty() {
        fact(
            false,
            Reason::NoPassword,
            &format!("{}; an existing user keeps its password", refused.join("; ")),
        )
    } else if store.enabled && desired.auth == Some(false) {
        fact(
            false,
            Reason::Changing,
            "authentication stays enabled until all members require client certificates",
        )
    } else if store.enabled {
        fact(true, Reason::Enabled, "authentication is enabled, and all users exist")
    } else {
        fact(true, Reason::Disabled, "authentication is disabled, so every client has full access")
    }
}

fn rejected_logins(world: &World) -> String {
    let names: Vec<_> = world.rejected_logins.iter().map(String::as_str).take(10).collect();
    let advice = match world.rejected_logins.contains(ADMIN) {
        true => format!("set the stored admin password with `etcdctl user passwd {ADMIN}`"),
        false => "run `etcdctl user delete NAME`, and Quorate creates the user again".to_owned(),
    };
    format!("etcd rejects the published passwords of these users: {}; {advice}", names.join(", "))
}

/// Returns one message for each reason why passwords cannot be set, with the affected users.
fn refused_passwords(world: &World) -> Vec<String> {
    let overlong = format!("etcd accepts at most {MAX_PASSWORD_BYTES} bytes, so it refuses");
    let causes = [
        (Permission::unknown_password(), "cannot read".to_owned()),
        (Permission::overlong_password(), overlong),
    ];
    let describe = |(mark, cause): (Permission, String)| {
        let affected = world
            .desired
            .users
            .iter()
            .flatten()
            .filter(|(_, desired)| desired.contains(&mark));
        let names: Vec<_> = affected.map(|(user, _)| user.as_str()).take(10).collect();
        (!names.is_empty()).then(|| format!("{cause} the passwords of these users: {}", names.join(", ")))
    };
    causes.into_iter().filter_map(describe).collect()
}
