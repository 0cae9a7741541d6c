//! Users, roles and the switch of etcd's authentication, brought to what is wanted.
//!
//! etcd checks a watch only when it is made, so members are restarted once somebody may read less. That this is owed stands in etcd
//! itself, as an empty role: [`REVOKING`] from before the first such change, and [`REVOKED`] with a time from after the last.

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

/// No user's name begins with a colon.
const REVOKING: &str = "quorate::revoking";
/// How many changes one pass makes, and for how many a password counts: etcd hashes it for a tenth of a second.
const BATCH: usize = 200;
const PASSWORD: usize = 10;

/// Writes what differs.
pub fn decide(view: &View<'_>) -> Option<Decision> {
    let changes = changes(view.world, view.now);
    let reason = match changes.last()? {
        AuthChange::Switch(true) => "etcd's authentication is turned on, once all users are there",
        AuthChange::Switch(false) => "etcd's authentication is turned off",
        _ => "etcd's users and roles are not yet as they are wanted",
    };
    Some(act(changes, reason))
}

/// Deletes the users that are gone, and takes from the others what they may not do any more.
pub fn revoke(view: &View<'_>) -> Option<Decision> {
    let (store, users) = view.world.auth.as_deref().zip(view.world.desired.users.as_ref())?;
    let has_more = |(user, held): (&str, &Vec<Permission>)| {
        held.iter().any(|one| users.get(user).is_none_or(|wanted| !wanted.contains(one)))
    };
    (store.enabled && owned(store).any(has_more)).then(|| decide(view))?
}

/// Restarts the members that may serve a watch which would be refused now, the leader last.
pub fn end_watches(view: &View<'_>) -> Option<Decision> {
    let store = view.world.auth.as_deref()?;
    // One of the future would never be done.
    let (at, role) = store.revocations().filter(|(at, _)| *at <= view.now).max()?;
    let older = view.voters.iter().filter_map(|seat| Some((seat, seat.incarnation?)));
    let older = older
        .filter(|(_, one)| store.enabled && matches!(one.process, Process::Running { since } if since <= at));
    let leader = view.leader();
    let Some((seat, one)) =
        older.min_by_key(|(seat, one)| (!seat.begun(), leader == Some(seat.listed.id), one.created))
    else {
        return Some(act(
            vec![AuthChange::RoleDelete(role.clone())],
            "no watch is left of those who lost access",
        ));
    };
    if let Some(reason) = lagging(view) {
        return Some(Decision::wait(Operation::on_draining(OperationKind::Restart, Some(one)), reason));
    }
    let why = format!("{} is restarted, to end the watches of a user who lost access", one.name);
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

/// All that differs, in an order that may end anywhere.
pub fn changes(world: &World, now: Timestamp) -> Vec<AuthChange> {
    let Some(store) = world.auth.as_deref() else { return Vec::new() };
    if store.enabled && world.desired.auth == Some(false) {
        return vec![AuthChange::Switch(false)];
    }
    let missing = store.password_role.clone().filter(|role| !store.roles.contains_key(role));
    let mut changes = Vec::from_iter(missing.map(AuthChange::RoleAdd));
    changes.extend(administrators(store, world));
    // Nobody is deleted or locked out for a list that is not there yet.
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
    // Each kind of change for all, then the next: at every change etcd reads each user anew, and each role that one has.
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

/// What records that restarts are owed. A time is deleted before more is taken away, so one that is there is late enough.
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

/// Those who have the role root, so that nothing fails when authentication comes on. While it is on, nobody gets more than people gave.
fn administrators(store: &AuthStore, world: &World) -> Vec<AuthChange> {
    let desired = &world.desired;
    // Those of certificates in plain text too: TLS may come while authentication is on.
    let operator = if store.operator == ADMIN { OPERATOR } else { &store.operator };
    let mut names = vec![ROOT, operator];
    // Another authority may sign that name for anybody.
    let taken_over = world.certificates.client.authorities.iter().any(|one| world.record.took_over(&one.id));
    let marked = store.roles.contains_key(&role_of(CLIENT));
    // One that people made may have a password, or be meant to have no rights.
    let own = marked || !store.users.contains_key(CLIENT);
    names.extend((desired.tls.client != Source::Given && !taken_over && own).then_some(CLIENT));
    names.dedup();
    let needed = |user: &str| desired.auth == Some(true) && [ROOT, operator].contains(&user);
    let roleless = |user: &str| store.users.get(user).is_none_or(Vec::is_empty);
    names.retain(|user| !store.enabled && (needed(user) || roleless(user)));
    let mark = (!marked && names.contains(&CLIENT)).then(|| AuthChange::RoleAdd(role_of(CLIENT)));
    let by_certificate =
        names.into_iter().flat_map(|user| [add(store, user), grant(store, user, ROOT.into())]);
    let mut changes: Vec<_> = mark.into_iter().chain(by_certificate.flatten()).collect();
    // The operator may be logged in as that one, and must not delete it then.
    let in_use = store.enabled && grant(store, ADMIN, ROOT.into()).is_none();
    if store.password_role.is_some() && !in_use {
        changes.extend(with_password(store, ADMIN, ROOT.into()));
    } else if taken_over && desired.auth == Some(true) {
        // For backups, in place of the shared certificate.
        changes.extend(add(store, ADMIN).map(|_| AuthChange::UserAddWithPassword(ADMIN.into())));
        changes.extend(grant(store, ADMIN, ROOT.into()));
    }
    changes
}

/// Gives a user the password of today, and a role. One without any role was made with it a moment ago.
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

/// In a Pod, the snapshot before another minor version is taken with the member's own certificate, which has the role root until the
/// first member is changed. etcd's JSON gateway lends that certificate to clients without a name, and only others sign for such.
fn guards(world: &World, store: &AuthStore) -> Vec<String> {
    let due = store.enabled
        && world.domain.is_some()
        && world.desired.tls.client == Source::Managed
        && world.desired.knows_clients()
        && world.incarnations.iter().all(|one| one.version.minor() != world.desired.version.minor());
    let members = world.incarnations.iter().filter(|_| due).map(|one| one.name.0.clone());
    members.filter(|member| store.state(member, &[]) != UserState::Taken).collect()
}

/// Quorate's users, with the permissions that they have.
fn owned(store: &AuthStore) -> impl Iterator<Item = (&str, &Vec<Permission>)> {
    let all = store.roles.iter().filter_map(|(role, held)| Some((role.strip_prefix(OWN)?, held)));
    all.filter(|(user, _)| {
        !user.starts_with(':') && ![ROOT, CLIENT, ADMIN, store.operator.as_str()].contains(user)
    })
}

fn takes_reading_away(store: &AuthStore, users: &Users) -> bool {
    owned(store).any(|(user, held)| {
        let stays = |one| users.get(user).is_some_and(|wanted| wanted.iter().any(|new| new.reads(one)));
        held.iter().any(|one| one.may != May::Write && !stays(one))
    })
}

/// What is granted comes before what is revoked: a user who gets more never has less in between.
fn role(store: &AuthStore, role: &str, wanted: &[Permission]) -> Vec<AuthChange> {
    let made = store.roles.get(role);
    let held = made.map(Vec::as_slice).unwrap_or_default();
    let missing: Vec<_> = wanted.iter().filter(|one| !held.contains(one)).collect();
    let surplus =
        held.iter().filter(|one| !wanted.contains(one) && !missing.iter().any(|new| new.has_range_of(one)));
    let mut changes = Vec::from_iter(made.is_none().then(|| AuthChange::RoleAdd(role.into())));
    changes.extend(missing.iter().map(|&one| AuthChange::RoleGrant(role.into(), one.clone())));
    changes.extend(surplus.map(|one| AuthChange::RoleRevoke(role.into(), one.clone())));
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
