//! A cache of etcd's auth store. Every read of the store appends to the members' raft logs, so the store of
//! an idle cluster is not read again.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use jiff::Timestamp;
use quorate_etcd::{Failure, MemberClient};
use quorate_pki::Password;
use quorate_plan::{
    self as plan, ClusterId, Login, Membership, World,
    auth::{ADMIN, AuthChange, AuthStore, Permission, UserState},
    creations, lockout,
};
use tokio::time::Instant;
use tracing::debug;

use super::{
    logins::LoginChecks,
    observe::{Clients, preferred_client},
};

/// How long the store counts as unknown after a failed call, so that the rules after `users` can run.
const BACKOFF: Duration = Duration::from_secs(3);
/// How long the store of a busy cluster with authentication is trusted without asking for its revision.
const MAX_AGE: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct AuthCache {
    cached: Option<CachedStore>,
    failed_at: Option<Instant>,
    logins: LoginChecks,
    /// See [`Observed::user_passwords`](crate::Observed::user_passwords).
    pub user_passwords: BTreeMap<String, Password>,
}

struct CachedStore {
    store: Arc<AuthStore>,
    cluster: Option<ClusterId>,
    at: Instant,
    /// The expected raft index if this read was the only request since.
    quiet_index: u64,
}

impl CachedStore {
    fn is_recent(&self, world: &World, raft_index: u64) -> bool {
        let max_age = if self.store.enabled {
            MAX_AGE.min(world.policy.comparison_interval)
        } else {
            world.policy.comparison_interval
        };
        raft_index == self.quiet_index || self.at.elapsed() < max_age
    }
}

impl AuthCache {
    /// Adds the auth store to the observed state. If a change is pending, the cached store is first
    /// revalidated against etcd.
    pub(crate) async fn observe(&mut self, world: &mut World, clients: &Clients) {
        if !self.can_read(world) {
            return;
        }
        let Some(operator) = clients.user() else {
            return;
        };
        let Some(client) = preferred_client(clients, world, None) else {
            return;
        };

        let cluster = world.record.cluster_id;
        let password_role = password_role(world, clients);
        let reports = world.members.iter().filter_map(|member| member.report.as_ref());
        let index = reports.map(|report| report.raft_index).max().unwrap_or_default();

        if let Some(cached) = &self.cached
            && cached.cluster == cluster
            && cached.store.operator == operator
            && cached.store.password_role == password_role
        {
            world.auth = Some(Arc::clone(&cached.store));
            let has_pending_change = !plan::auth_changes(world, Timestamp::now()).is_empty()
                || (cached.store.enabled && lockout::is_leaving_certificates(world));
            if cached.is_recent(world, index) && !has_pending_change {
                return;
            }
        }

        match Box::pin(read(client, operator, password_role, world.auth.take())).await {
            Ok(store) => {
                let has_changed =
                    self.cached.as_ref().is_none_or(|cached| !Arc::ptr_eq(&cached.store, &store));
                if has_changed {
                    self.logins.expire();
                }

                world.auth = Some(Arc::clone(&store));
                self.cached =
                    Some(CachedStore { store, cluster, at: Instant::now(), quiet_index: index + 1 });
            }
            Err(error) => {
                debug!(%error, "failed to read etcd users and roles");
                self.failed_at = Some(Instant::now());
            }
        }
    }

    fn can_read(&self, world: &World) -> bool {
        matches!(world.membership, Membership::Known(_))
            && world.record.open_join().is_none()
            && world.missing_role.is_none()
            && self.failed_at.is_none_or(|at| at.elapsed() >= BACKOFF)
    }

    /// Adds the managed users that cannot log in with their published password to the observed state.
    pub(crate) async fn check_logins(&mut self, world: &mut World, clients: &Clients) {
        let Some(store) = world.auth.as_deref().filter(|store| store.enabled) else {
            return;
        };
        let Some(admin) = clients.password() else {
            return;
        };
        let Some(client) = preferred_client(clients, world, None) else {
            return;
        };

        let users = users_with_login(world, store);
        let tries_admin = users.contains(&ADMIN);
        let password_of = |user: &str| password_for(&self.user_passwords, world, &admin, user);
        world.rejected_logins = self.logins.run(client, users, password_of).await;

        if tries_admin && self.logins.is_confirmed(ADMIN) {
            world.login = Login::Confirmed;
        }
    }

    /// Applies a change to etcd and to the cache. A failure clears the cache. `password` is the password of a user that
    /// the change adds.
    pub(crate) async fn change(
        &mut self,
        client: &MemberClient,
        change: &AuthChange,
        password: Option<Password>,
    ) -> Result<(), Failure> {
        let result = Box::pin(self.send(client, change, password)).await;
        if result.is_err() {
            self.cached = None;
            self.failed_at = Some(Instant::now());
        } else if let Some(cached) = &mut self.cached {
            Arc::make_mut(&mut cached.store).apply(change);
            self.logins.record(change);
        }

        result
    }

    async fn send(
        &self,
        client: &MemberClient,
        change: &AuthChange,
        password: Option<Password>,
    ) -> Result<(), Failure> {
        // etcd tries no password while authentication is off, and someone may have changed the admin's since it was set.
        let uses_passwords = self.cached.as_ref().is_some_and(|cached| cached.store.needs_admin_password());
        if uses_passwords && *change == AuthChange::Switch(true) {
            client.apply_password().await?;
        }

        client.change_auth(change.clone(), password).await
    }
}

/// Returns the role that marks users with the current password, unless certificates identify the clients.
fn password_role(world: &World, clients: &Clients) -> Option<String> {
    let password = clients.password()?;
    if world.desired.knows_clients() {
        return None;
    }
    Some(password.role())
}

/// Returns the managed users that should be able to log in with a password.
fn users_with_login<'w>(world: &'w World, store: &AuthStore) -> Vec<&'w str> {
    let all_log_in = store.password_role.is_some();
    let mut users = Vec::new();
    if all_log_in && store.users.contains_key(ADMIN) {
        users.push(ADMIN);
    }

    for (user, desired) in world.desired.users.iter().flatten() {
        let logs_in = all_log_in || desired.iter().any(Permission::is_password_mark);
        if logs_in && store.state(user, desired) == UserState::Ready {
            users.push(user.as_str());
        }
    }

    users
}

/// Returns a user's own password, or else its generated one. Returns `None` if the password differs from the one that
/// the planner has seen.
pub(super) fn password_for(
    user_passwords: &BTreeMap<String, Password>,
    world: &World,
    admin: &Password,
    user: &str,
) -> Option<Password> {
    let mut desired = world.desired.users.iter().filter_map(|users| users.get(user)).flatten();
    if let Some(mark) = desired.find(|permission| permission.is_password_mark()) {
        let own = user_passwords.get(user);
        if admin.mark(user, own) != *mark {
            return None;
        }
        if own.is_some() {
            return own.cloned();
        }
    }

    let generation = creations::generation(world.auth.as_deref()?, user);
    Some(admin.derive_for_user(user, generation))
}

async fn read(
    client: &MemberClient,
    operator: String,
    password_role: Option<String>,
    known: Option<Arc<AuthStore>>,
) -> Result<Arc<AuthStore>, Failure> {
    // Read the revision first, so that a concurrent change shows up as a newer revision next time.
    let (enabled, revision) = client.auth_status().await?;
    if let Some(known) = known
        && known.enabled == enabled
        && known.revision == revision
    {
        return Ok(known);
    }

    let mut store = AuthStore { operator, password_role, enabled, revision, ..AuthStore::default() };
    client.read_auth(&mut store).await?;
    Ok(Arc::new(store))
}
