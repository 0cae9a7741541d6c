//! Reconciles the Secret and status of every EtcdUser.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::ObjectReference;
use kube::{Resource, ResourceExt};
use parking_lot::Mutex;
use quorate_api::{EtcdCluster, EtcdUser, EtcdUserStatus};
use quorate_pki::Password;
use quorate_plan::{
    auth::{AuthStore, MAX_PASSWORD_BYTES, Permission, UserState},
    status::{Condition, ConditionType},
};

use crate::{
    cache::{
        store::{Entry, Key},
        users::UserView,
    },
    certificates::UserSource,
    controllers::reconcile::Requeue,
    events::{EventDraft, EventSender, Kind},
    platform::cluster::OperatorState,
};

/// How often all users are reconciled without an event.
pub(super) const RESYNC_INTERVAL: Duration = Duration::from_secs(15);
/// How long a Secret is assumed to be unchanged after it was checked. Secrets are not watched.
const CHECK_TTL: Duration = Duration::from_secs(600);

/// The reason and message for a user that is not ready, or `None` if its state is not known yet.
type Unready = Option<(&'static str, String)>;

/// The result of the last check of a user's Secret.
struct Checked {
    at: Instant,
    /// The user's generation, [`UserSource::mark`] and the user's password.
    inputs: (Option<i64>, String, Option<Password>),
    expires: Result<Option<Timestamp>, String>,
}

impl Checked {
    fn is_recent(&self) -> bool {
        self.at.elapsed()
            < if self.expires.is_ok() {
                CHECK_TTL
            } else {
                RESYNC_INTERVAL
            }
    }
}

/// One round of reconciling the users of a cluster.
#[derive(Default)]
struct Round {
    /// The previous round's checks, keyed by user UID.
    before: BTreeMap<String, Checked>,
    checked: BTreeMap<String, Checked>,
    source: Option<UserSource>,
}

/// Reconciles users. The unit of work is a cluster, because all its users' Secrets are made from one
/// [`UserSource`], which is expensive to build.
pub(super) struct UserSecrets<'u> {
    shared: &'u OperatorState,
    events: EventSender,
    /// The checks of each cluster's last round.
    checked: Mutex<BTreeMap<Key, BTreeMap<String, Checked>>>,
}

impl<'u> UserSecrets<'u> {
    pub(super) fn new(shared: &'u OperatorState, events: EventSender) -> Self {
        Self { shared, events, checked: Mutex::default() }
    }

    /// Returns the clusters whose users may need work without an event, and drops the checks of clusters without users.
    pub(super) fn clusters(&self) -> Vec<Key> {
        let (all, mut checked) = (&self.shared.users.all, self.checked.lock());
        let mut clusters = all.clusters();
        checked.retain(|cluster, _| clusters.binary_search(cluster).is_ok());
        let is_checked = |user: &Arc<UserView>| {
            let last = checked.get(&user.cluster).and_then(|checks| checks.get(&user.identity.uid));
            last.is_some_and(Checked::is_recent)
        };
        clusters.retain(|cluster| {
            let is_idle = self.shared.idle.lock().contains(cluster);
            !is_idle || !all.of_cluster(&cluster.namespace, &cluster.name).iter().all(is_checked)
        });
        clusters
    }

    /// Reconciles the users that refer to a cluster, which may not exist. A failing user delays no other.
    pub(super) async fn reconcile(&self, cluster: Key) -> Requeue {
        let (shared, all) = (self.shared, &self.shared.users.all);
        let before = self.checked.lock().remove(&cluster).unwrap_or_default();
        let (mut round, mut result) = (Round { before, ..Round::default() }, Ok(None));
        for user in all.of_cluster(&cluster.namespace, &cluster.name) {
            // The user may have changed while the users before it were reconciled.
            let user = all.get(&user.identity.namespace, &user.identity.name);
            let Some(user) = user.filter(|user| user.cluster == cluster && !user.identity.deleting) else {
                continue;
            };
            let status = status(&user, round.reconcile(shared, &user).await);
            if let Some(status) = status.filter(|status| *status != user.status) {
                match shared.writer.write_user_status(&user.identity, &status).await {
                    Ok(written) => {
                        if let Some(event) = event(&user.status, &status) {
                            self.events.send(&regarding(&written), event);
                        }
                        all.learn_entry(Entry::of(written, |user| shared.credential_specs.record(user)));
                    }
                    Err(error) => result = Err(error.into()),
                }
            }
        }
        self.checked.lock().insert(cluster, round.checked);
        result
    }
}

impl Round {
    /// Ensures the user's Secret. Returns the certificate's expiry time and whether authentication is
    /// enabled.
    async fn reconcile(
        &mut self,
        shared: &OperatorState,
        user: &UserView,
    ) -> Result<(Option<Timestamp>, bool), Unready> {
        let found = shared.writer.stores.clusters.get(&user.cluster.namespace, &user.cluster.name);
        let found = found.ok_or_else(|| no_cluster(user))?;
        let cluster = found.object.as_ref().map_err(|_| None)?;
        if !user.is_allowed(cluster) {
            return Err(no_cluster(user));
        }
        let (certificates, form) = (shared.certificates(cluster), shared.credential_specs.of(user));
        let (mut desired, mut password) = (user.permissions.clone(), None);
        if let Some(source) = &form.password {
            let admin = certificates.password().await.ok().flatten().ok_or(None)?;
            let user_password = shared.secrets.user_password(user, source, &admin).await;
            let own = user_password.map_err(|error| Some(("NoPassword", error)))?;
            if own.is_too_long() {
                let reason = format!(
                    "the password is longer than the {MAX_PASSWORD_BYTES} bytes that etcd accepts; an existing user \
                     keeps its password"
                );
                return Err(Some(("NoPassword", reason)));
            }
            desired.push(admin.mark(&user.name(), &own));
            password = Some(own);
        }
        let store = in_etcd(shared, user, &desired, cluster)?;
        if self.source.is_none() {
            self.source = certificates.of_users(store.password_role.is_some()).await;
        }
        let source = self.source.as_ref().ok_or(None)?;
        let of = (user.generation, source.mark(), password.clone());
        let holds = |last: &Checked| last.inputs == of && last.is_recent();
        let checked = match self.before.remove(&user.identity.uid).filter(holds) {
            Some(last) => last,
            None => Checked {
                at: Instant::now(),
                inputs: of,
                expires: certificates.ensure_user_secret(user, &form.secret, password, source).await,
            },
        };
        let expires = checked.expires.clone();
        self.checked.insert(user.identity.uid.clone(), checked);
        let expires = expires.map_err(|error| Some(("NoSecret", error)))?;
        check_access(shared, user, cluster)?;
        Ok((expires, store.enabled))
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

/// The reason of a user that becomes ready again without help.
const UPDATING: &str = "Updating";

/// Returns the cluster's auth store once the user in etcd matches the spec.
fn in_etcd(
    shared: &OperatorState,
    user: &UserView,
    desired: &[Permission],
    cluster: &EtcdCluster,
) -> Result<Arc<AuthStore>, Unready> {
    if let Some(missing) = shared.missing_role(cluster) {
        return Err(Some(("ClusterNotReady", missing.to_string())));
    }
    let store = shared.users.in_etcd.lock().get(&cluster.uid().unwrap_or_default()).cloned();
    let store = store.filter(|_| !cluster.spec.paused).ok_or(None)?;
    match store.state(&user.name(), desired) {
        UserState::Ready => Ok(store),
        // A restore, a new password or a manual change has undone what the status reports.
        UserState::Pending if user.is_observed() && user.status.conditions.iter().any(Condition::is_true) => {
            Err(Some((UPDATING, "the user in etcd differs from the spec, and is being updated".into())))
        }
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

/// Fails if the user's credentials are known not to work, or if etcd cannot confirm them.
fn check_access(shared: &OperatorState, user: &UserView, cluster: &EtcdCluster) -> Result<(), Unready> {
    if cluster
        .status
        .as_ref()
        .is_some_and(|status| status.holds(ConditionType::QuorumLost))
    {
        return Err(Some(("ClusterNotReady", "the cluster has lost quorum".into())));
    }
    let (name, uid) = (user.name(), cluster.uid().unwrap_or_default());
    if shared
        .rejected_logins
        .lock()
        .get(&uid)
        .is_some_and(|rejected| rejected.contains(&name))
    {
        let message = format!(
            "etcd rejects the password in the Secret; run `etcdctl user delete {name}`, and the operator creates \
             the user again"
        );
        return Err(Some(("LoginFailed", message)));
    }
    Ok(())
}

fn status(user: &UserView, outcome: Result<(Option<Timestamp>, bool), Unready>) -> Option<EtcdUserStatus> {
    let expires = outcome
        .as_ref()
        .ok()
        .and_then(|(expires, _)| *expires)
        .map(|expires| format!("{expires:.0}"));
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
    let before = user.status.conditions.first().filter(|condition| condition.status == status);
    let condition = Condition {
        kind: ConditionType::Ready.to_string(),
        status: status.into(),
        reason: reason.into(),
        message,
        last_transition_time: before.map_or_else(
            || format!("{:.0}", Timestamp::now()),
            |condition| condition.last_transition_time.clone(),
        ),
        observed_generation: user.generation,
    };
    Some(EtcdUserStatus { expires, conditions: vec![condition] })
}

/// Returns the reference to an EtcdUser that its Events use.
fn regarding(user: &EtcdUser) -> ObjectReference {
    ObjectReference { resource_version: None, ..user.object_ref(&()) }
}

/// Returns the Event for a status update that changes the reason of the `Ready` condition.
fn event(before: &EtcdUserStatus, after: &EtcdUserStatus) -> Option<EventDraft> {
    let ready = after.conditions.first()?;
    before
        .conditions
        .first()
        .is_none_or(|before| before.reason != ready.reason)
        .then(|| EventDraft {
            kind: if ready.is_true() || ready.reason == UPDATING {
                Kind::Normal
            } else {
                Kind::Warning
            },
            reason: ready.reason.clone(),
            note: ready.message.clone(),
            action: ready.kind.clone(),
        })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_status_names_its_generation_and_each_new_reason_is_an_event() {
        let metadata = json!({ "name": "app", "namespace": "prod", "generation": 4 });
        let user = json!({ "metadata": metadata, "spec": { "cluster": "demo", "access": [] } });
        let user = UserView::of(serde_json::from_value(user).unwrap());
        let missing = status(&user, Err(no_cluster(&user))).unwrap();
        let granted = status(&user, Ok((None, true))).unwrap();
        let renewed = status(&user, Ok((Some(Timestamp::MAX), true))).unwrap();
        assert_eq!(json!(granted)["observedGeneration"], 4);
        let reported = |before, after| event(before, after).map(|event| (event.kind, event.reason));
        assert_eq!(reported(&user.status, &missing), Some((Kind::Warning, "NoCluster".into())));
        assert_eq!(reported(&missing, &granted), Some((Kind::Normal, "Granted".into())));
        assert_eq!(reported(&granted, &renewed), None);
    }
}
