//! etcd's auth store as it was read last. Every question for it is a write to the members' logs, so a cluster in which nothing
//! happens is asked none.

use std::{sync::Arc, time::Duration};

use jiff::Timestamp;
use quorate_etcd::{Failure, MemberClient};
use quorate_pki::Password;
use quorate_plan::{
    self as plan, ClusterId, Membership, World,
    auth::{AuthChange, AuthStore, OWN},
};
use tokio::time::Instant;
use tracing::debug;

use super::observe::{Clients, spokesman};

/// How long the store counts as unknown after a call that failed, so that the rules after that for users get their turn.
const PAUSE: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct AuthCache {
    read: Option<Read>,
    failed: Option<Instant>,
}

struct Read {
    store: Arc<AuthStore>,
    cluster: Option<ClusterId>,
    at: Instant,
    /// The raft index if nothing has happened since but the question itself.
    quiet_index: u64,
}

impl AuthCache {
    /// Adds the store to a look. Before anything is changed upon it, etcd confirms that it is still the same.
    pub async fn look(&mut self, world: &mut World, clients: &Clients) {
        let able = matches!(world.membership, Membership::Known(_))
            && world.record.open_join().is_none()
            && world.missing_role.is_none()
            && self.failed.is_none_or(|at| at.elapsed() >= PAUSE);
        let (true, Some(operator), Some(client)) = (able, clients.user(), spokesman(clients, world, None))
        else {
            return;
        };
        let cluster = world.record.cluster_id;
        let password = clients.password().filter(|_| !world.desired.knows_clients());
        let password_role = password.map(|password| format!("{OWN}:password:{}", password.fingerprint()));
        let reports = world.incarnations.iter().filter_map(|one| one.report.as_ref());
        let index = reports.map(|report| report.raft_index).max().unwrap_or_default();
        if let Some(read) = self.read.as_ref().filter(|read| {
            read.cluster == cluster
                && read.store.operator == operator
                && read.store.password_role == password_role
        }) {
            world.auth = Some(Arc::clone(&read.store));
            let recent = index == read.quiet_index || read.at.elapsed() < world.policy.compare;
            if recent && plan::auth_changes(world, Timestamp::now()).is_empty() {
                return;
            }
        }
        match Box::pin(read(client, operator, password_role, world.auth.take())).await {
            Ok(store) => {
                world.auth = Some(Arc::clone(&store));
                self.read = Some(Read { store, cluster, at: Instant::now(), quiet_index: index + 1 });
            }
            Err(error) => {
                debug!(%error, "no users");
                self.failed = Some(Instant::now());
            }
        }
    }

    /// Makes a change in etcd, and here.
    pub async fn change(
        &mut self,
        client: &MemberClient,
        change: &AuthChange,
        admin: Option<Password>,
    ) -> Result<(), Failure> {
        let result = Box::pin(client.change_auth(change.clone(), admin)).await;
        match (&result, &mut self.read) {
            (Ok(()), Some(read)) => Arc::make_mut(&mut read.store).apply(change),
            (Ok(()), None) => {}
            (Err(_), _) => *self = Self { read: None, failed: Some(Instant::now()) },
        }
        result
    }
}

async fn read(
    client: &MemberClient,
    operator: String,
    password_role: Option<String>,
    known: Option<Arc<AuthStore>>,
) -> Result<Arc<AuthStore>, Failure> {
    // First: what changes while the rest is read shows as another revision the next time.
    let (enabled, revision) = client.auth_status().await?;
    if let Some(known) = known.filter(|known| (known.enabled, known.revision) == (enabled, revision)) {
        return Ok(known);
    }
    let mut store = AuthStore { operator, password_role, enabled, revision, ..AuthStore::default() };
    client.read_auth(&mut store).await?;
    Ok(Arc::new(store))
}
