//! The `AuthReady` condition. It is present only if the spec configures authentication or the cluster has
//! users.

use jiff::Timestamp;

use super::{ConditionType::AuthReady, Reason, fact::Fact};
use crate::{
    MissingRole, World,
    auth::{
        ADMIN, AuthStore, MAX_PASSWORD_BYTES, NOT_ENFORCED, Permission, UserState, Users, password_marks,
    },
    gateway, passwords, revocation,
    rules::auth,
};

/// The maximum number of users that a message names.
const MAX_NAMES: usize = 10;

pub(super) fn ready(world: &World, now: Timestamp) -> Option<Fact> {
    let desired = &world.desired;
    let has_users = desired.users.as_ref().is_some_and(|users| !users.is_empty());
    if desired.auth.is_none() && !has_users {
        return None;
    }

    let Some((store, users)) = world.auth.as_deref().zip(desired.users.as_ref()) else {
        return not_read(world);
    };
    if let Some((reason, message)) = problem(world, store, users, now) {
        return Some(Fact::new(AuthReady, false, reason, message));
    }

    let (reason, message) = if store.enabled {
        (Reason::Enabled, "authentication is enabled, and all users exist")
    } else {
        (Reason::Disabled, "authentication is disabled, so every client has full access")
    };
    Some(Fact::new(AuthReady, true, reason, message))
}

/// Returns the condition while the current or the desired users are unknown.
fn not_read(world: &World) -> Option<Fact> {
    match &world.missing_role {
        Some(missing @ MissingRole::UnansweredLogin) => {
            return Some(Fact::unknown(AuthReady, Reason::NotRead, missing.to_string()));
        }
        Some(missing) => return Some(Fact::new(AuthReady, false, Reason::RoleMissing, missing.to_string())),
        None => {}
    }

    if world.desired.knows_clients() || world.desired.needs_password() {
        let message = "the etcd users or the EtcdUsers have not been read yet";
        return Some(Fact::unknown(AuthReady, Reason::NotRead, message));
    }

    None
}

/// Returns the first reason why authentication or the users do not match the spec.
fn problem(world: &World, store: &AuthStore, users: &Users, now: Timestamp) -> Option<(Reason, String)> {
    if !auth::changes(world, now).is_empty() {
        return Some((Reason::Changing, "updating etcd users and roles".into()));
    }
    if !world.rejected_logins.is_empty() {
        return Some((Reason::LoginFailed, rejected_logins(world)));
    }
    if world.desired.server_only && !passwords::has_server_only_member(world) {
        return Some((Reason::Changing, "the members still require client certificates".into()));
    }
    if revocation::pending(store).next().is_some() {
        let message = "clients that lost access may keep open watches until every member has restarted";
        return Some((Reason::EndingWatches, message.into()));
    }

    if let Some(names) = names(users, |user, desired| store.state(user, desired) == UserState::Taken) {
        let message = format!("these users already exist in etcd and are not managed by Quorate: {names}");
        return Some((Reason::NameTaken, message));
    }

    if let Some(hazard) = gateway_hazard(world, store, users) {
        return Some((Reason::UnsafeGateway, hazard));
    }

    let refusals = refused_passwords(users);
    if !refusals.is_empty() {
        let message = format!("{}; an existing user keeps its password", refusals.join("; "));
        return Some((Reason::NoPassword, message));
    }

    if store.enabled && world.desired.auth == Some(false) {
        let message = "authentication stays enabled until all members require client certificates";
        return Some((Reason::Changing, message.into()));
    }

    if !store.enabled && world.desired.auth == Some(true) {
        return Some((
            Reason::Changing,
            "authentication is enabled once a certificate of its own identifies the operator".into(),
        ));
    }

    if !users.is_empty() && !store.may_issue_credentials(world.desired.auth) {
        return Some((Reason::NotEnforced, NOT_ENFORCED.into()));
    }

    None
}

fn gateway_hazard(world: &World, store: &AuthStore, users: &Users) -> Option<String> {
    if let Some(names) = names(users, |user, _| gateway::is_exposed(world, user)) {
        return Some(format!(
            "these users are not created, because a member's certificate has their name: {names}"
        ));
    }

    if users.values().any(|desired| !password_marks(desired).is_empty()) {
        passwords::gateway_hazard(world, store)
    } else if store.enabled || world.desired.auth == Some(true) {
        gateway::hazard(world, store)
    } else {
        None
    }
}

fn rejected_logins(world: &World) -> String {
    let names: Vec<_> = world.rejected_logins.iter().map(String::as_str).take(MAX_NAMES).collect();
    let advice = if world.rejected_logins.contains(ADMIN) {
        format!("set the stored admin password with `etcdctl user passwd {ADMIN}`")
    } else {
        "run `etcdctl user delete NAME`, and Quorate creates the user again".to_owned()
    };

    format!("etcd rejects the published passwords of these users: {}; {advice}", names.join(", "))
}

/// Returns one message for each reason why passwords cannot be set, with the affected users.
fn refused_passwords(users: &Users) -> Vec<String> {
    let overlong = format!("etcd accepts at most {MAX_PASSWORD_BYTES} bytes, so it refuses");
    let causes = [
        (Permission::unknown_password(), "cannot read".to_owned()),
        (Permission::overlong_password(), overlong),
    ];

    let mut messages = Vec::new();
    for (mark, cause) in causes {
        if let Some(names) = names(users, |_, desired| desired.contains(&mark)) {
            messages.push(format!("{cause} the passwords of these users: {names}"));
        }
    }

    messages
}

/// Lists the affected users, or returns `None` if there are none.
fn names(users: &Users, is_affected: impl Fn(&str, &[Permission]) -> bool) -> Option<String> {
    let names: Vec<_> = users
        .iter()
        .filter(|(user, desired)| is_affected(user, desired))
        .map(|(user, _)| user.as_str())
        .take(MAX_NAMES)
        .collect();
    (!names.is_empty()).then(|| names.join(", "))
}
