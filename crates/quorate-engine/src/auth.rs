//! A cache of etcd's auth store. Every read of the store appends to the members' raft logs, so the store of
//! an idle cluster is not read again.

use std::{sync::Arc, time::Duration};

use jiff::Timestamp;
use quorate_etcd::{Failure, MemberClient};
use quorate_pki::Password;
use quorate_plan::{
    self as plan, ClusterId, Membership, World,
    auth::{ADMIN, AuthChange, AuthStore, Permission, ROLE_PREFIX, UserState},
};
use tokio::time::Instant;
use tracing::debug;

use super::{
    logins::LoginChecks,
    observe::{Clients, preferred_client},
    platform::Platform,
};

/// How long the store counts as unknown after a failed call, so that the rules after `users` can run.
const BACKOFF: Duration = Duration::from_secs(3);
/// How long the store of a busy cluster with authentication is trusted without asking for its revision.
const MAX_AGE: Duration = Duration::from_secs(10);

/// Returns the prefix of the role that marks users with the current password. A fingerprint of the admin
/// password completes the name.
pub(super) fn password_role_prefix() -> String {
    format!("{ROLE_PREFIX}:password:")
}

#[derive(Default)]
pub(super) struct AuthCache {
    read: Option<Read>,
    failed: Option<Instant>,
    logins: LoginChecks,
}

struct Read {
    store: Arc<AuthStore>,
    cluster: Option<ClusterId>,
    at: Instant,
    /// The expected raft index if this read was the only request since.
    quiet_index: u64,
}

impl AuthCache {
    /// Adds the auth store to the observed state. If a change is pending, the cached store is first
    /// revalidated against etcd.
    pub async fn observe(&mut self, world: &mut World, clients: &Clients) {
        let readable = matches!(world.membership, Membership::Known(_))
            && world.record.open_join().is_none()
            && world.missing_role.is_none()
            && self.failed.is_none_or(|at| at.elapsed() >= BACKOFF);
        let (true, Some(operator), Some(client)) =
            (readable, clients.user(), preferred_client(clients, world, None))
        else {
            return;
        };
        let cluster = world.record.cluster_id;
        let password = clients.password().filter(|_| !world.desired.knows_clients());
        let password_role = password.map(|password| password_role_prefix() + &password.fingerprint());
        let reports = world.incarnations.iter().filter_map(|member| member.report.as_ref());
        let index = reports.map(|report| report.raft_index).max().unwrap_or_default();
        if let Some(read) = self.read.as_ref().filter(|read| {
            read.cluster == cluster
                && read.store.operator == operator
                && read.store.password_role == password_role
        }) {
            world.auth = Some(Arc::clone(&read.store));
            let max_age = if read.store.enabled {
                MAX_AGE.min(world.policy.compare)
            } else {
                world.policy.compare
            };
            let recent = index == read.quiet_index || read.at.elapsed() < max_age;
            if recent && plan::auth_changes(world, Timestamp::now()).is_empty() {
                return;
            }
        }
        match Box::pin(read(client, operator, password_role, world.auth.take())).await {
            Ok(store) => {
                if self.read.as_ref().is_none_or(|read| !Arc::ptr_eq(&read.store, &store)) {
                    self.logins.expire();
                }
                world.auth = Some(Arc::clone(&store));
                self.read = Some(Read { store, cluster, at: Instant::now(), quiet_index: index + 1 });
            }
            Err(error) => {
                debug!(%error, "failed to read etcd users and roles");
                self.failed = Some(Instant::now());
            }
        }
    }

    /// Adds the managed users that cannot log in with their published password to the observed state.
    pub async fn check_logins(&mut self, world: &mut World, clients: &Clients, platform: &impl Platform) {
        let store = world.auth.as_deref().filter(|store| store.enabled);
        let (Some(store), Some(admin), Some(client)) =
            (store, clients.password(), preferred_client(clients, world, None))
        else {
            return;
        };
        let all_log_in = store.password_role.is_some();
        let mut users = Vec::from_iter((all_log_in && store.users.contains_key(ADMIN)).then_some(ADMIN));
        for (user, desired) in world.desired.users.iter().flatten() {
            let logs_in = all_log_in || desired.iter().any(Permission::is_password_mark);
            users
                .extend((logs_in && store.state(user, desired) == UserState::Ready).then_some(user.as_str()));
        }
        let password_of = |user: &str| {
            let own =
                password_for(platform, world, Some(&admin), &AuthChange::UserAddWithPassword(user.into()));
            Some(own.ok()?.unwrap_or_else(|| admin.of_user(user)))
        };
        world.rejected_logins = self.logins.run(client, users, password_of).await;
    }

    /// Applies a change to etcd and to the cache. A failure clears the cache. `password` is the password of a user that
    /// the change adds, if the user has `spec.password`.
    pub async fn change(
        &mut self,
        client: &MemberClient,
        change: &AuthChange,
        admin: Option<Password>,
        password: Option<Password>,
    ) -> Result<(), Failure> {
        let result = match (change, password) {
            (AuthChange::UserAddWithPassword(user), Some(password)) => {
                Box::pin(client.add_user(user.clone(), password)).await
            }
            _ => Box::pin(client.change_auth(change.clone(), admin)).await,
        };
        match (&result, &mut self.read) {
            (Ok(()), Some(read)) => {
                Arc::make_mut(&mut read.store).apply(change);
                self.logins.record(change);
            }
            (Ok(()), None) => {}
            (Err(_), _) => (self.read, self.failed) = (None, Some(Instant::now())),
        }
        result
    }
}

/// Returns the password for a user that `change` adds, if the user has `spec.password`.
///
/// # Errors
/// Returns the user if the password differs from the one that the change was planned for.
pub(super) fn password_for(
    platform: &impl Platform,
    world: &World,
    admin: Option<&Password>,
    change: &AuthChange,
) -> Result<Option<Password>, String> {
    let AuthChange::UserAddWithPassword(user) = change else {
        return Ok(None);
    };
    let mut desired = world.desired.users.iter().filter_map(|users| users.get(user)).flatten();
    let Some(mark) = desired.find(|permission| permission.is_password_mark()) else {
        return Ok(None);
    };
    let is_planned = |password: &Password| admin.is_some_and(|admin| admin.mark(user, password) == *mark);
    platform
        .user_password(user)
        .filter(is_planned)
        .map(Some)
        .ok_or_else(|| user.clone())
}

async fn read(
    client: &MemberClient,
    operator: String,
    password_role: Option<String>,
    known: Option<Arc<AuthStore>>,
) -> Result<Arc<AuthStore>, Failure> {
    // Read the revision first, so that a concurrent change shows up as a newer revision next time.
    let (enabled, revision) = client.auth_status().await?;
    if let Some(known) = known.filter(|known| (known.enabled, known.revision) == (enabled, revision)) {
        return Ok(known);
    }
    let mut store = AuthStore { operator, password_role, enabled, revision, ..AuthStore::default() };
    client.read_auth(&mut store).await?;
    Ok(Arc::new(store))
}
