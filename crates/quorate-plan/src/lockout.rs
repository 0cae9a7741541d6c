//! Keeps a change of security from locking out Quorate or a serving client: a way in closes only after the next one has worked.
//!
//! | Change | The way in that closes | It stays open until |
//! | --- | --- | --- |
//! | Client TLS is disabled, or `plaintext` or `serverOnly` is set | A certificate | Authentication is off, or the passwords work |
//! | Authentication is enabled | Anonymous access | The operator has a user that [may have the `root` role](crate::gateway) |
//! | The operator gets a certificate with another name | Its current name | The new name has the `root` role, or the passwords work |
//! | A cluster that serves has to get authentication | The routes to its members | Always: see [`withholds_clients`] |
//!
//! The changes toward certificates need no rule. The password keeps working with them, and a rolling update stops at the first
//! member that Quorate cannot reach.

use crate::{
    auth::ADMIN,
    passwords,
    security::{desired_listeners, has_begun_server_only, is_auth_enabled, is_auth_pending},
    transport::{Listen, Scheme, Transport},
    world::{ProblemKind, World},
};

/// Why Quorate and the users cannot do without their certificates yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PasswordObstacle {
    /// The auth store could not be read.
    #[error("the etcd users have not been read")]
    NotRead,
    /// The spec asks for no password, or the password cannot be stored.
    #[error(
        "Quorate has no admin password; set spec.auth.mode, or make sure that the password can be stored"
    )]
    NoPassword,
    /// etcd has rejected the password of the admin or of a user.
    #[error("etcd rejects a published password; see the AuthReady condition")]
    Rejected,
    /// The admin user is still being created, or its login has had no result.
    #[error("{ADMIN} has not logged in yet")]
    NotTried,
}

/// Returns why passwords are not known to work.
fn obstacle_to_passwords(world: &World) -> Option<PasswordObstacle> {
    let Some(store) = world.auth.as_deref() else {
        return Some(PasswordObstacle::NotRead);
    };

    if store.password_role.is_none() {
        Some(PasswordObstacle::NoPassword)
    } else if !world.rejected_logins.is_empty() {
        Some(PasswordObstacle::Rejected)
    } else if !world.login.is_confirmed() || !passwords::admin_is_ready(store) {
        Some(PasswordObstacle::NotTried)
    } else {
        None
    }
}

/// Returns whether the spec asks for a change after which some member no longer identifies clients by their certificates.
pub fn is_leaving_certificates(world: &World) -> bool {
    let awaits_server_only =
        world.desired.server_only && world.members.iter().any(|member| !member.server_only);
    awaits_server_only || is_moving_to_plaintext(world)
}

/// Removes `serverOnly` from the desired state until authentication is enabled and the passwords work. Otherwise the first
/// updated member would admit everyone, or lock out the operator.
pub fn defer_server_only(world: &mut World) {
    if !world.desired.server_only || has_begun_server_only(world) {
        return;
    }
    let Some(obstacle) = obstacle_to_passwords(world) else {
        return;
    };

    world.desired.server_only = false;
    // The other obstacles are a normal part of the change, and `AuthReady` describes them.
    if obstacle == PasswordObstacle::Rejected {
        let reason = format!("spec.tls.client.serverOnly is applied once passwords work: {obstacle}");
        world.desired.report(ProblemKind::NotApplied, [reason]);
    }
}

/// Returns why no member's client listeners may move toward plaintext now. Opening the plaintext port counts too, because the
/// operator on Kubernetes then uses that port.
pub(crate) fn obstacle_to_plaintext(world: &World) -> Option<PasswordObstacle> {
    if !is_auth_enabled(world) || !is_moving_to_plaintext(world) {
        return None;
    }

    obstacle_to_passwords(world)
}

fn is_moving_to_plaintext(world: &World) -> bool {
    let goal = desired_listeners(&world.desired).client.listen;
    world
        .members
        .iter()
        .any(|member| leads_to_plaintext(member.transport.client.listen, goal))
}

/// Returns whether a change of listeners opens the plaintext port or closes the TLS port.
pub(crate) fn leads_to_plaintext(from: Listen, to: Listen) -> bool {
    matches!((from, to), (Listen::Tls, Listen::Both | Listen::Plain) | (Listen::Both, Listen::Plain))
}

/// Returns whether the operator is known to keep its permissions with a certificate that has the name `user`.
pub(crate) fn can_administer_as(world: &World, user: &str) -> bool {
    let Some(store) = &world.auth else {
        return false;
    };

    !store.enabled || store.is_root(user) || obstacle_to_passwords(world).is_none()
}

/// Returns whether no member may enter service, because the spec asks for authentication that is not enabled yet. That would
/// protect nothing in a cluster that already serves without it.
pub fn withholds_clients(world: &World) -> bool {
    is_auth_pending(world) && world.configurations.security.has_admitted_clients != Some(true)
}

/// Returns whether a member's update waits for authentication, after which the members have to restart anyway. A change of TLS
/// proceeds unless it opens the plaintext port, because it may be what gives the operator a user.
pub(crate) fn defers_update(world: &World, current: &Transport, next: &Transport) -> bool {
    if !is_auth_pending(world) {
        return false;
    }

    let opens_plaintext = next.client.listen.has(Scheme::Http) && !current.client.listen.has(Scheme::Http);
    next == current || opens_plaintext
}
