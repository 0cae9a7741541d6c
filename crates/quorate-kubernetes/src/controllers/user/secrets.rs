//! Reconciles the Secret and status of every EtcdUser.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::{EtcdCluster, EtcdUserStatus};
use quorate_plan::{
    auth::{AuthStore, UserState},
    status::{AUTH_READY, Condition},
};
use quorate_telemetry::complaint::Complaint;
use tracing::warn;

use crate::{
    cache::{store::Key, users::UserView},
    certificates::UserSource,
    platform::cluster::Shared,
};

/// How often all users are reconciled without an event.
const RESYNC_INTERVAL: Duration = Duration::from_secs(15);
/// The minimum delay between two rounds.
const MIN_INTERVAL: Duration = Duration::from_millis(250);
/// How long a Secret is assumed to be unchanged after it was checked. Secrets are not watched.
const TRUSTED_FOR: Duration = Duration::from_secs(600);

/// The reason and message for a user that is not ready, or `None` if its state is not known yet.
type Unready = Option<(&'static str, String)>;

/// The result of the last check of a user's Secret.
struct Checked {
    at: Instant,
    /// The user's generation and [`UserSource::mark`].
    of: (Option<i64>, String),
    expires: Result<Option<Timestamp>, String>,
}

/// One round of reconciling all users.
#[derive(Default)]
struct Round {
    /// The previous round's checks, keyed by user UID.
    before: BTreeMap<String, Checked>,
    checked: BTreeMap<String, Checked>,
    sources: BTreeMap<Key, UserSource>,
}

/// Runs the user controller indefinitely.
pub async fn run(shared: Arc<Shared>) {
    let (mut round, mut complaint) = (Round::default(), Complaint::default());
    loop {
        let keys: Vec<_> = shared.users.all.lock().keys().cloned().collect();
        for key in keys {
            let Some(user) = shared.users.all.lock().get(&key).filter(|one| !one.identity.deleting).cloned()
            else {
                continue;
            };
            let Some(status) = status(&user, Box::pin(round.reconcile(&shared, &user)).await) else {
                continue;
            };
            if status != user.status
                && let Err(error) = shared.writer.show_user(&user.identity, &status).await
                && complaint.is_new(&error.to_string())
            {
                warn!(user = key.name, namespace = key.namespace, %error, "failed to update the EtcdUser status");
            }
        }
        round = Round { before: round.checked, ..Round::default() };
        tokio::time::sleep(MIN_INTERVAL).await;
        let _ = tokio::time::timeout(RESYNC_INTERVAL, shared.users.changed.notified()).await;
    }
}

impl Round {
    /// Ensures the user's Secret. Returns the certificate's expiry time and whether authentication is
    /// enabled.
    async fn reconcile(
        &mut self,
        shared: &Shared,
        user: &UserView,
    ) -> Result<(Option<Timestamp>, bool), Unready> {
        let found = shared.writer.stores.clusters.get(&user.cluster.namespace, &user.cluster.name);
        let found = found.ok_or_else(|| no_cluster(user))?;
        let cluster = found.object.as_ref().map_err(|_| None)?;
        let store = in_etcd(shared, user, cluster)?;
        let certificates = shared.certificates(cluster);
        if !self.sources.contains_key(&user.cluster) {
            self.sources.insert(
                user.cluster.clone(),
                certificates.of_users(store.password_role.is_some()).await.ok_or(None)?,
            );
        }
        let source = self.sources.get(&user.cluster).ok_or(None)?;
        let of = (user.generation, source.mark());
        let holds = |last: &Checked| {
            last.of == of
                && last.at.elapsed() < if last.expires.is_ok() { TRUSTED_FOR } else { RESYNC_INTERVAL }
        };
        let checked = match self.before.remove(&user.identity.uid).filter(holds) {
            Some(last) => last,
            None => Checked {
                at: Instant::now(),
                of,
                expires: certificates.ensure_user_secret(user, source).await,
            },
        };
        let expires = checked.expires.clone();
        self.checked.insert(user.identity.uid.clone(), checked);
        Ok((expires.map_err(|why| Some(("NoSecret", why)))?, store.enabled))
    }
}

/// Returns the same result for a missing cluster as for a cluster that does not allow the user's namespace,
/// so that the status does not reveal which clusters exist in other namespaces.
fn no_cluster(user: &UserView) -> Unready {
    let Key { namespace, name } = &user.cluster;
    let mut message = format!("EtcdCluster {name} not found in namespace {namespace}");
    if *namespace != user.identity.namespace {
        message += ", or its spec.auth.allowedNamespaces does not list this namespace";
    }
    Some(("NoCluster", message))
}

/// Returns the cluster's auth store once the user in etcd matches the spec.
fn in_etcd(shared: &Shared, user: &UserView, cluster: &EtcdCluster) -> Result<Arc<AuthStore>, Unready> {
    if !user.is_allowed(cluster) {
        return Err(no_cluster(user));
    }
    let condition = cluster.status.as_ref().and_then(|status| status.condition(AUTH_READY));
    if let Some(condition) = condition.filter(|one| one.reason == "RoleMissing") {
        return Err(Some(("ClusterNotReady", condition.message.clone())));
    }
    let store = shared.users.in_etcd.lock().get(&cluster.uid().unwrap_or_default()).cloned();
    let store = store.filter(|_| !cluster.spec.paused).ok_or(None)?;
    match store.state(&user.name(), &user.permissions) {
        UserState::Ready => Ok(store),
        // The condition's stale observedGeneration already shows this, and an extra status update for each of
        // a thousand users would slow them down.
        UserState::Pending => Err(None),
        UserState::Taken => Err(Some((
            "NameTaken",
            "etcd already has a user with this name that no EtcdUser manages; the user is left unchanged"
                .into(),
        ))),
    }
}

fn status(user: &UserView, outcome: Result<(Option<Timestamp>, bool), Unready>) -> Option<EtcdUserStatus> {
    let expires =
        outcome.as_ref().ok().and_then(|(expires, _)| *expires).map(|expires| format!("{expires:.0}"));
    let (status, (reason, message)) = match outcome {
        Ok((_, true)) => ("True", ("Granted", "the user exists in etcd and its Secret is ready".into())),
        Ok((_, false)) => (
            "True",
            (
                "AuthDisabled",
                "the Secret is ready, but grants access to all keys while authentication is disabled".into(),
            ),
        ),
        Err(unready) => ("False", unready?),
    };
    let before = user.status.conditions.first().filter(|one| one.status == status);
    let condition = Condition {
        kind: "Ready".into(),
        status: status.into(),
        reason: reason.into(),
        message,
        last_transition_time: before
            .map_or_else(|| format!("{:.0}", Timestamp::now()), |one| one.last_transition_time.clone()),
        observed_generation: user.generation,
    };
    Some(EtcdUserStatus { expires, conditions: vec![condition] })
}
