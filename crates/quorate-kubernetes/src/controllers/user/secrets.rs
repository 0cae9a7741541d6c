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
use quorate_api::{Auth, CommonMetadata, EtcdCluster, EtcdUser, EtcdUserStatus, UserSecret};
use quorate_pki::Password;
use quorate_plan::{
    auth::{AuthStore, MAX_PASSWORD_BYTES, NOT_ENFORCED, Permission, UserState},
    creations,
    status::{Condition, ConditionType},
};

use crate::{
    cache::{store::Key, users::UserView},
    certificates::{UserError, UserInputs, UserSecretState, UserSource},
    controllers::reconcile::Requeue,
    error::CallError,
    events::{EventDraft, EventSender, Kind},
    platform::cluster::Shared,
    render::common_metadata,
};

/// How often all users are reconciled without an event.
pub(super) const RESYNC_INTERVAL: Duration = Duration::from_secs(15);
/// How long a Secret is assumed to be unchanged after it was checked. Secrets are not watched.
const CHECK_TTL: Duration = Duration::from_secs(600);

/// The reason and message for a user that is not ready, or `None` if its state is not known yet.
type Unready = Option<(&'static str, String)>;

/// The result of the last check of a user's Secret.
struct SecretCheck {
    at: Instant,
    /// The resource's generation, [`UserSource::mark`] and the other inputs.
    inputs: (Option<i64>, String, UserInputs),
    result: Result<UserSecretState, UserError>,
}

impl SecretCheck {
    fn is_recent(&self) -> bool {
        let ttl = if self.result.is_ok() {
            CHECK_TTL
        } else {
            RESYNC_INTERVAL
        };
        self.at.elapsed() < ttl
    }
}

/// One round of reconciling the users of a cluster.
#[derive(Default)]
struct Round {
    /// The previous round's checks, keyed by user UID.
    before: BTreeMap<String, SecretCheck>,
    checked: BTreeMap<String, SecretCheck>,
    source: Option<UserSource>,
}

/// Reconciles users. The unit of work is a cluster, because all its users' Secrets are made from one
/// [`UserSource`], which is expensive to build.
pub(super) struct UserSecrets<'u> {
    shared: &'u Shared,
    events: EventSender,
    /// The checks of each cluster's last round.
    checked: Mutex<BTreeMap<Key, BTreeMap<String, SecretCheck>>>,
}

impl<'u> UserSecrets<'u> {
    pub(super) fn new(shared: &'u Shared, events: EventSender) -> Self {
        Self { shared, events, checked: Mutex::default() }
    }

    /// Returns the clusters whose users may need work without an event, and drops the checks of clusters without users.
    pub(super) fn clusters(&self) -> Vec<Key> {
        let users = &self.shared.users.all;
        let mut checked = self.checked.lock();
        let mut clusters = users.clusters();
        checked.retain(|cluster, _| clusters.binary_search(cluster).is_ok());

        clusters.retain(|cluster| {
            let is_idle = self.shared.idle.lock().contains(cluster);
            if !is_idle {
                return true;
            }

            users.for_cluster(&cluster.namespace, &cluster.name).iter().any(|user| {
                let last = checked.get(&user.cluster).and_then(|checks| checks.get(&user.identity.uid));
                !last.is_some_and(SecretCheck::is_recent)
            })
        });
        clusters
    }

    /// Reconciles the users that refer to a cluster, which may not exist. A failing user delays no other.
    pub(super) async fn reconcile(&self, cluster: Key) -> Requeue {
        let users = &self.shared.users.all;
        let before = self.checked.lock().remove(&cluster).unwrap_or_default();
        let mut round = Round { before, ..Round::default() };

        let mut result = Ok(None);
        for user in users.for_cluster(&cluster.namespace, &cluster.name) {
            // The user may have changed while the users before it were reconciled.
            let user = users.get(&user.identity.namespace, &user.identity.name);
            let Some(user) = user.filter(|user| user.cluster == cluster && !user.identity.deleting) else {
                continue;
            };

            let outcome = round.reconcile(self.shared, &user).await;
            let Some(status) = status(&user, outcome) else {
                continue;
            };
            if let Err(error) = self.update_status(&user, &status).await {
                result = Err(error.into());
            }
        }

        self.checked.lock().insert(cluster, round.checked);
        result
    }

    async fn update_status(&self, user: &UserView, status: &EtcdUserStatus) -> Result<(), CallError> {
        if *status == user.status {
            return Ok(());
        }

        let shared = self.shared;
        let updated = shared.writer.write_user_status(&user.identity, status).await?;
        if let Some(event) = event(&user.status, status) {
            let cluster = shared.cluster(&user.cluster).filter(|cluster| user.is_allowed(cluster));
            self.events.send(&regarding(&updated), cluster.as_deref(), event);
        }
        shared.users.all.learn(shared.credential_specs.record(updated));
        Ok(())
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
        let view = shared.writer.stores.clusters.get(&user.cluster.namespace, &user.cluster.name);
        let view = view.ok_or_else(|| no_cluster(user))?;
        let cluster = view.object.as_ref().map_err(|_| None)?;
        if !user.is_allowed(cluster) {
            return Err(no_cluster(user));
        }

        let certificates = shared.certificates(cluster);
        let spec = shared.credential_specs.get(user);
        let mut desired = user.permissions.clone();
        let mut login = None;
        if let Some(source) = &spec.password {
            let admin = certificates.password().await.ok().flatten().ok_or(None)?;
            let own = shared.secrets.own_password(user, source).await;
            let own = own.map_err(|error| unready("NoPassword", error, user))?;
            if own.as_ref().is_some_and(Password::is_too_long) {
                let reason = format!(
                    "the password is longer than the {MAX_PASSWORD_BYTES} bytes that etcd accepts; an existing user \
                     keeps its password"
                );
                return Err(Some(("NoPassword", reason)));
            }

            desired.push(admin.mark(&user.name(), own.as_ref()));
            login = Some((admin, own));
        }

        let store = in_etcd(shared, user, &desired, cluster)?;
        if self.source.is_none() {
            self.source = certificates.user_source(store.password_role.is_some()).await;
        }
        let source = self.source.as_ref().ok_or(None)?;

        let mode = cluster.spec.auth.as_ref().and_then(Auth::is_enabled);
        let generation = creations::generation(&store, &user.name());
        let user_inputs = UserInputs {
            password: login
                .map(|(admin, own)| own.unwrap_or_else(|| admin.derive_for_user(&user.name(), generation))),
            generation,
            may_create: store.may_issue_credentials(mode),
            metadata: secret_metadata(cluster, &spec.secret),
        };

        let inputs = (user.generation, source.mark(), user_inputs.clone());
        let checked = match self.before.remove(&user.identity.uid) {
            Some(last) if last.inputs == inputs && last.is_recent() => last,
            _ => SecretCheck {
                at: Instant::now(),
                inputs,
                result: certificates.ensure_user_secret(user, &spec.secret, &user_inputs, source).await,
            },
        };

        let result = checked.result.clone();
        self.checked.insert(user.identity.uid.clone(), checked);
        let expires = match result.map_err(|error| unready("NoSecret", error, user))? {
            UserSecretState::Issued(expires) if user_inputs.may_create => expires,
            _ if mode == Some(true) => {
                return Err(Some((UPDATING, "authentication is being enabled".into())));
            }
            _ => return Err(Some(("NotEnforced", NOT_ENFORCED.into()))),
        };
        check_access(shared, user, cluster)?;
        Ok((expires, store.enabled))
    }
}

fn secret_metadata(cluster: &EtcdCluster, secret: &UserSecret) -> CommonMetadata {
    let mut metadata = common_metadata::desired(cluster);
    metadata.labels.extend(secret.labels.clone());
    metadata.annotations.extend(secret.annotations.clone());
    metadata
}

/// A failed request leaves a user ready if the status describes its spec, and its certificate has not expired.
fn unready(reason: &'static str, error: UserError, user: &UserView) -> Unready {
    let expires = user.status.expires.as_ref().and_then(|text| text.parse::<Timestamp>().ok());
    let has_expired = expires.is_some_and(|expires| expires <= Timestamp::now());

    match error {
        UserError::Unknown(_) if user.is_ready() && !has_expired => None,
        UserError::Unknown(message) | UserError::Lasting(message) => Some((reason, message)),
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
    shared: &Shared,
    user: &UserView,
    desired: &[Permission],
    cluster: &EtcdCluster,
) -> Result<Arc<AuthStore>, Unready> {
    if let Some(missing) = shared.missing_role(cluster) {
        return Err(Some(("ClusterNotReady", missing.to_string())));
    }
    if cluster.spec.paused {
        return Err(None);
    }

    let store = shared.users.in_etcd.lock().get(&cluster.uid().unwrap_or_default()).cloned();
    let store = store.ok_or(None)?;
    if creations::is_predecessor(&store, &user.name(), &cluster.uid().unwrap_or_default(), &user.identity.uid)
    {
        return Err(None);
    }

    match store.state(&user.name(), desired) {
        UserState::Ready => Ok(store),
        // A restore, a new password or a manual change has undone what the status reports.
        UserState::Pending if user.is_ready() => {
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
fn check_access(shared: &Shared, user: &UserView, cluster: &EtcdCluster) -> Result<(), Unready> {
    if let Some(status) = &cluster.status
        && status.holds(ConditionType::QuorumLost)
    {
        return Err(Some(("ClusterNotReady", "the cluster has lost quorum".into())));
    }

    let name = user.name();
    let uid = cluster.uid().unwrap_or_default();
    let is_rejected = shared
        .rejected_logins
        .lock()
        .get(&uid)
        .is_some_and(|rejected| rejected.contains(&name));
    if is_rejected {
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
        Ok((_, is_auth_enabled)) => ("True", ready_reason(is_auth_enabled)),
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

fn ready_reason(is_auth_enabled: bool) -> (&'static str, String) {
    if is_auth_enabled {
        ("Granted", "the user exists in etcd and its Secret is ready".into())
    } else {
        (
            "AuthDisabled",
            "the Secret is ready, but grants access to all keys while authentication is disabled".into(),
        )
    }
}

/// Returns the reference to an EtcdUser that its Events use.
fn regarding(user: &EtcdUser) -> ObjectReference {
    ObjectReference { resource_version: None, ..user.object_ref(&()) }
}

/// Returns the Event for a status update that changes the reason of the `Ready` condition.
fn event(before: &EtcdUserStatus, after: &EtcdUserStatus) -> Option<EventDraft> {
    let ready = after.conditions.first()?;
    if before.conditions.first().is_some_and(|before| before.reason == ready.reason) {
        return None;
    }

    let kind = if ready.is_true() || ready.reason == UPDATING {
        Kind::Normal
    } else {
        Kind::Warning
    };
    Some(EventDraft {
        kind,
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
    fn a_failed_request_does_not_make_a_ready_user_unready() {
        let metadata = json!({ "name": "app", "namespace": "prod", "generation": 4 });
        let user = json!({ "metadata": metadata, "spec": { "cluster": "demo", "access": [] } });
        let new = UserView::new(serde_json::from_value(user).unwrap());
        let ready_until =
            |expires| UserView { status: status(&new, Ok((Some(expires), true))).unwrap(), ..new.clone() };
        let ready = ready_until("2999-01-01T00:00:00Z".parse().unwrap());
        let expired = ready_until(Timestamp::UNIX_EPOCH);

        let failed = || UserError::Unknown("500".into());
        assert_eq!(unready("NoSecret", failed(), &ready), None);
        assert!(unready("NoSecret", failed(), &new).is_some());
        assert!(unready("NoSecret", failed(), &expired).is_some());
        assert!(unready("NoSecret", UserError::Lasting("403".into()), &ready).is_some());
    }

    #[test]
    fn the_status_names_its_generation_and_each_new_reason_is_an_event() {
        let metadata = json!({ "name": "app", "namespace": "prod", "generation": 4 });
        let user = json!({ "metadata": metadata, "spec": { "cluster": "demo", "access": [] } });
        let user = UserView::new(serde_json::from_value(user).unwrap());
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
