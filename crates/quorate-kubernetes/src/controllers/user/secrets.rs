//! The Secret and the status of every EtcdUser.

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

/// How often all users are looked at without any event, and how soon again after one.
const RESYNC_INTERVAL: Duration = Duration::from_secs(15);
const BREATH: Duration = Duration::from_millis(250);
/// How long a Secret counts as being what was written: nothing watches Secrets.
const TRUSTED_FOR: Duration = Duration::from_secs(600);

/// Why a user is not ready, as a reason and a message. `None` while that is not known.
type Unready = Option<(&'static str, String)>;

/// What came of the last look at a user's Secret.
struct Checked {
    at: Instant,
    /// The user's generation and [`UserSource::mark`].
    of: (Option<i64>, String),
    expires: Result<Option<Timestamp>, String>,
}

/// One look at all users.
#[derive(Default)]
struct Round {
    /// By their UIDs.
    before: BTreeMap<String, Checked>,
    checked: BTreeMap<String, Checked>,
    sources: BTreeMap<Key, UserSource>,
}

/// Looks after all users for ever.
pub async fn run(shared: Arc<Shared>) {
    let (mut round, mut complaint) = (Round::default(), Complaint::default());
    loop {
        let keys: Vec<_> = shared.users.all.lock().keys().cloned().collect();
        for key in keys {
            let Some(user) = shared.users.all.lock().get(&key).filter(|one| !one.identity.deleting).cloned()
            else {
                continue;
            };
            let Some(status) = status(&user, Box::pin(round.look_after(&shared, &user)).await) else {
                continue;
            };
            if status != user.status
                && let Err(error) = shared.writer.show_user(&user.identity, &status).await
                && complaint.is_new(&error.to_string())
            {
                warn!(%error, "the status of a user could not be shown");
            }
        }
        round = Round { before: round.checked, ..Round::default() };
        tokio::time::sleep(BREATH).await;
        let _ = tokio::time::timeout(RESYNC_INTERVAL, shared.users.changed.notified()).await;
    }
}

impl Round {
    /// Answers when the user's certificate ends, and whether authentication is on.
    async fn look_after(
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

/// One that is not there and one that does not take the user read the same: what other namespaces have is theirs to know.
fn no_cluster(user: &UserView) -> Unready {
    let Key { namespace, name } = &user.cluster;
    let mut message = format!("there is no EtcdCluster {name} in namespace {namespace}");
    if *namespace != user.identity.namespace {
        message += " whose spec.auth.allowedNamespaces names this one";
    }
    Some(("NoCluster", message))
}

/// The auth store, once etcd has the user as it is wanted.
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
        // The generation of its condition says so, and a status for each of a thousand would hold them up.
        UserState::Pending => Err(None),
        UserState::Taken => {
            Err(Some(("NameTaken", "etcd has a user of this name that people made; it is left alone".into())))
        }
    }
}

fn status(user: &UserView, outcome: Result<(Option<Timestamp>, bool), Unready>) -> Option<EtcdUserStatus> {
    let expires =
        outcome.as_ref().ok().and_then(|(expires, _)| *expires).map(|expires| format!("{expires:.0}"));
    let (status, (reason, message)) = match outcome {
        Ok((_, true)) => ("True", ("Granted", "etcd has the user, and its Secret is there".into())),
        Ok((_, false)) => (
            "True",
            ("AuthDisabled", "its Secret is there, and opens all keys while authentication is off".into()),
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
