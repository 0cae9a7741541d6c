//! Implements `spec.backup`: creates scheduled EtcdBackups, runs the change log recorder and checks the store. The
//! results are stored in [`Shared::backups`](crate::platform::cluster::Shared::backups) for the cluster's status.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use jiff::Timestamp;
use kube::ResourceExt;
use parking_lot::Mutex;
use quorate_api::{
    BackupPolicy, EtcdBackup, EtcdCluster,
    added::{self, Extended},
};
use quorate_backup::{
    CheckRequest,
    pod::{TASK, TASK_DEADLINE, VOLUME},
    recorder_state::RecorderCheck,
    schedule,
};
use quorate_plan::{
    EtcdVersion,
    backlog::{Backlog, Base},
    backups::{Backups, Recording, newest},
    status::ConditionType,
};
use tokio::time::Instant;
use tracing::info;

use super::{
    caches::{Caches, is_managed, is_owned_by, published_id},
    check::{Causes, Checks, Subject, same_location},
    credentials,
    recorder::{self, Recorders},
    schedule::{expired, next, next_extra, next_repair, superseded},
    slots::Slots,
    status::{is_scheduled, last_finished, of_backups, unstarted, verified},
};
use crate::{
    cache::store::{Identity, Key},
    controllers::{queue::WorkQueue, reconcile::Requeue},
    error::CallError,
    labels,
    render::{self, StoreTask, TaskOptions},
};

/// The age at which a Pod that reads the store is deleted, because its creator has exited: an earlier operator
/// process, or a `quorate` command.
const ABANDONED_AFTER: Duration = Duration::from_secs(600);

/// Reconciles the backup policies of clusters.
pub(super) struct Policies<'p> {
    caches: &'p Caches<'p>,
    queue: &'p WorkQueue,
    /// The store checks of each cluster that has a policy.
    checks: Mutex<BTreeMap<Key, Checks>>,
    recorders: Recorders,
    slots: Mutex<Slots>,
    /// The minute of the last resync, counted from 1970.
    minute: Mutex<i64>,
}

impl<'p> Policies<'p> {
    pub(super) fn new(caches: &'p Caches<'p>, queue: &'p WorkQueue, slots: usize) -> Self {
        let slots = Mutex::new(Slots::new(slots));
        Self {
            caches,
            queue,
            checks: Mutex::default(),
            recorders: Recorders::new(),
            slots,
            minute: Mutex::default(),
        }
    }

    /// Returns the clusters that may need work without an event, and drops the state of deleted clusters.
    pub(super) fn to_resync(&self) -> Vec<Key> {
        let Caches { shared, recorders, workers, .. } = self.caches;
        shared.backups.lock().retain(|key, _| self.cluster(key).is_some());
        self.checks.lock().retain(|key, _| self.cluster(key).is_some());
        self.recorders.retain(|key| self.cluster(key).is_some());
        self.slots.lock().retain(|key| self.cluster(key).is_some());
        shared.backlogs.lock().retain(|key, _| self.cluster(key).is_some());
        let mut keys = shared.writer.stores.clusters.keys();
        let now = Timestamp::now();
        let minute = now.as_second() / 60;
        let is_new_minute = std::mem::replace(&mut *self.minute.lock(), minute) != minute;
        keys.retain(|key| {
            let Some(cluster) = self.cluster(key) else {
                return false;
            };
            let may_be_due = match cluster.spec.backup {
                // A schedule is due only when a minute begins, and evaluating it is most of the cost of a resync.
                Some(_) => is_new_minute || !self.awaits_only_schedule(key, now),
                None => shared.backups.lock().get(key) != Some(&Backups::default()),
            };
            may_be_due
                || [recorders, workers]
                    .iter()
                    .any(|pods| !pods.of_cluster(&key.namespace, &key.name).is_empty())
                || credentials::are_awaited(&cluster)
        });
        keys
    }

    /// Returns whether a cluster is idle, and has no recorder, no backup to retry and no store check due.
    fn awaits_only_schedule(&self, key: &Key, now: Timestamp) -> bool {
        let shared = self.caches.shared;
        shared.idle.lock().contains(key)
            && matches!(shared.backups.lock().get(key), Some(Backups { failure: None, recording: None, .. }))
            && self.checks.lock().get(key).is_some_and(|checks| checks.is_idle(now))
    }

    /// Returns the clusters whose backups no longer have to wait for a slot.
    pub(super) fn admissible(&self) -> Vec<Key> {
        let mut next = Vec::from_iter(self.slots.lock().admissible(Instant::now()).cloned());
        next.retain(|key| self.cluster(key).is_some());
        next
    }

    /// Returns a cluster unless it is being deleted or cannot be parsed.
    fn cluster(&self, key: &Key) -> Option<Arc<EtcdCluster>> {
        let view = self.caches.shared.writer.stores.clusters.get(&key.namespace, &key.name)?;
        view.object.as_ref().ok().filter(|_| !view.identity.deleting).cloned()
    }

    /// Reconciles the policy of one cluster.
    pub(super) async fn reconcile(&self, key: Key) -> Requeue {
        let Some(cluster) = self.cluster(&key) else {
            return Ok(None);
        };
        let all = self.caches.backups_of(&key);
        let mut known = of_backups(&all, Timestamp::now());
        let unusable = cluster.spec.backup.as_ref().and_then(render::unusable_policy);
        let recording = recorder::reconcile(&self.recorders, self.caches, &key, &cluster).await;
        known.recording = recording.unwrap_or_else(|error| Some(Recording::Fails(error.to_string())));
        let backlog = self
            .backlog(&key, &cluster, &all)
            .filter(|_| known.recording == Some(Recording::Works));
        let backlogs = &self.caches.shared.backlogs;
        match backlog {
            Some(backlog) => backlogs.lock().insert(key.clone(), backlog),
            None => backlogs.lock().remove(&key),
        };
        let active = cluster
            .spec
            .backup
            .as_ref()
            .filter(|_| !cluster.spec.paused && !cluster.spec.asleep);
        if let Err(error) = self
            .schedule(&key, (&cluster, active.filter(|_| unusable.is_none())), all.clone(), backlog)
            .await
        {
            known.failure = Some(error.to_string());
        }
        let before = self.checks.lock().get(&key).cloned();
        let finished = before.as_ref().and_then(Checks::pod).map(str::to_owned);
        let checks = match &cluster.spec.backup {
            Some(policy) => {
                // A backup in another store says nothing about what this store can restore.
                let here = all.iter().filter(|backup| same_location(&backup.spec.store, &policy.store));
                let here = of_backups(&Vec::from_iter(here.cloned()), Timestamp::now());
                (known.newest, known.failure) = (here.newest, known.failure.or(here.failure));
                match unusable {
                    None => self.check(&key, &cluster, policy, &all, &known, before).await,
                    Some(_) => None,
                }
            }
            None => None,
        };
        let running = checks.as_ref().and_then(Checks::pod).map(str::to_owned);
        match checks {
            Some(checks) => {
                known = checks.merge(known);
                self.checks.lock().insert(key.clone(), checks);
            }
            None => drop(self.checks.lock().remove(&key)),
        }
        // The Secret is read only while a Pod may be waiting for it, so that an idle cluster causes no requests.
        let is_recorder_down = known.recording.as_ref().is_some_and(|state| *state != Recording::Works);
        let writer = &self.caches.shared.writer;
        if let Some(policy) = active.filter(|_| running.is_some() || is_recorder_down)
            && let Some(missing) = writer
                .missing_secret(&key.namespace, &policy.store, policy.pod_template.as_ref())
                .await
        {
            if is_recorder_down {
                known.recording = Some(Recording::Fails(missing.clone()));
            }
            known.failure = Some(missing);
        }
        let schedule = cluster
            .spec
            .backup
            .as_ref()
            .and_then(|policy| schedule::not_applied(&policy.schedule));
        known.failure = unusable.or(schedule).or(known.failure);
        if self
            .caches
            .shared
            .backups
            .lock()
            .insert(key.clone(), known.clone())
            .unwrap_or_default()
            != known
        {
            self.queue.wake(&key);
        }
        if !cluster.spec.paused {
            self.delete_unused_pods(&key, &cluster, finished.filter(|name| Some(name) != running.as_ref()))
                .await?;
            self.publish_image(&cluster).await?;
            if credentials::are_awaited(&cluster) {
                credentials::adopt(self.caches.shared, &cluster).await?;
            }
        }
        Ok(None)
    }

    /// Reports that nothing is known about a cluster's backups, instead of leaving the last status in place.
    pub(super) fn report_unlisted(&self, key: &Key) {
        let Some(cluster) = self.cluster(key) else {
            return;
        };
        let Some(policy) = &cluster.spec.backup else {
            return;
        };
        let reason =
            "the operator cannot list EtcdBackups or Pods; check its log, its permissions and the CRDs";
        let known = Backups {
            newest: cluster.status.as_ref().and_then(|status| status.backup.clone()),
            failure: Some(reason.to_owned()),
            recording: policy.continuous.then(|| Recording::Fails(reason.to_owned())),
        };
        self.caches.shared.backups.lock().insert(key.clone(), known);
    }

    /// Returns the backlog of the change log. If the recorder is unreachable, the status shows the revisions.
    fn backlog(&self, key: &Key, cluster: &EtcdCluster, all: &[Arc<EtcdBackup>]) -> Option<Backlog> {
        let (id, status, policy) =
            (published_id(cluster)?, cluster.status.as_ref()?, cluster.spec.backup.as_ref()?);
        let here = all.iter().filter(|backup| same_location(&backup.spec.store, &policy.store));
        let backups = here.filter_map(|backup| verified(backup)).chain(status.backup.clone());
        let base = newest(backups.filter(|backup| backup.is_of(id))).as_ref().and_then(Base::of);
        let reported = self.recorders.backlog(key).map(|backlog| backlog.after(base));
        reported.or_else(|| Some(Backlog { base: base?, until: status.revision?, bytes: None }))
    }

    /// Creates an EtcdBackup if one is due and has a slot, and deletes the scheduled EtcdBackups that are old or
    /// superseded. Without a policy, no backups are to be taken.
    async fn schedule(
        &self,
        key: &Key,
        (cluster, policy): (&EtcdCluster, Option<&BackupPolicy>),
        mut scheduled: Vec<Arc<EtcdBackup>>,
        backlog: Option<Backlog>,
    ) -> Result<(), CallError> {
        let Some(policy) = policy else {
            self.slots.lock().release(key);
            return Ok(());
        };
        let writer = &self.caches.shared.writer;
        scheduled.retain(|backup| is_scheduled(backup));
        let of_cluster: added::Cluster = writer.stores.clusters.added(key);
        let (settings, now) = (of_cluster.spec.backup.extra_backups.settings(), Timestamp::now());
        let extra = || next_extra((cluster, policy, settings?), &backlog?, &scheduled, now);
        let needs_repair = self.needs_repair(key, cluster);
        let repair = || needs_repair.then(|| next_repair(cluster, policy, &scheduled, now)).flatten();
        let due = next(cluster, policy, &scheduled, now).or_else(repair).or_else(extra);
        if let Some(backup) = self.admit(key, due, &scheduled) {
            let added =
                added::Backup { spec: of_cluster.spec.backup.backup_spec(), ..added::Backup::default() };
            let created = writer.create_backup(&Extended { released: backup, added }).await;
            created.inspect_err(|_| self.slots.lock().release(key))?;
            if let Some(checks) = self.checks.lock().get_mut(key).filter(|_| needs_repair) {
                checks.repair.begin();
            }
        }
        for backup in [expired(&scheduled), superseded(policy, &scheduled)].concat() {
            writer.delete_of_backups(&*backup).await?;
        }
        Ok(())
    }

    /// Returns the backup that is `due` if it has a slot, and keeps the cluster's slot up to date.
    fn admit(&self, key: &Key, due: Option<EtcdBackup>, scheduled: &[Arc<EtcdBackup>]) -> Option<EtcdBackup> {
        let (mut slots, now) = (self.slots.lock(), Instant::now());
        if let Some(backup) = due {
            return slots.acquire(key, &backup.name_any(), now).then_some(backup);
        }
        match scheduled
            .iter()
            .find(|backup| backup.status.as_ref().is_none_or(|status| !status.is_over()))
        {
            Some(backup) => {
                let runs = backup.status.as_ref().is_some_and(|status| unstarted(status).is_none());
                slots.hold(key, &backup.name_any(), runs, now);
            }
            None => slots.release(key),
        }
        None
    }

    /// Returns whether the checks of the store call for a backup. It waits until a downgrade has reached all members.
    fn needs_repair(&self, key: &Key, cluster: &EtcdCluster) -> bool {
        let is_readable = |version: EtcdVersion| {
            self.caches
                .voters(cluster)
                .iter()
                .all(|member| member.object.spec.version.minor() <= version.minor())
        };
        self.checks.lock().get(key).is_some_and(|checks| checks.repair.is_due())
            && version(cluster).is_none_or(is_readable)
    }

    /// Advances the checks of a cluster's store. Returns `None` until the cluster has formed.
    async fn check(
        &self,
        key: &Key,
        cluster: &EtcdCluster,
        policy: &BackupPolicy,
        all: &[Arc<EtcdBackup>],
        known: &Backups,
        before: Option<Checks>,
    ) -> Option<Checks> {
        let (cluster_id, status, now) = (published_id(cluster)?, cluster.status.as_ref()?, Timestamp::now());
        let template = render::fingerprint(&(&policy.pod_template, &cluster.spec.version));
        let subject = Subject { cluster_id, store: policy.store.clone(), template };
        let causes = Causes {
            finished: last_finished(all).map(|(backup, _)| backup.name_any()),
            request: cluster.annotations().get(labels::CHECK_BACKUPS).cloned(),
            recording: known.recording == Some(Recording::Works),
            asleep: status.holds(ConditionType::Asleep),
        };
        let mut checks = before.unwrap_or_else(|| {
            let elsewhere = all.iter().filter(|backup| !same_location(&backup.spec.store, &policy.store));
            let elsewhere: Vec<_> = elsewhere.filter_map(|backup| Some(verified(backup)?.place)).collect();
            let failed = status.get(ConditionType::BackedUp).filter(|condition| condition.is_false());
            let reported = Backups {
                newest: status.backup.clone().filter(|backup| !elsewhere.contains(&backup.place)),
                failure: failed.map(|condition| condition.message.clone()),
                recording: None,
            };
            let seed = u64::from_str_radix(&render::fingerprint(&key.to_string()), 16).unwrap_or_default();
            Checks::resume(subject.clone(), causes.clone(), reported, seed)
        });
        if cluster.spec.paused {
            return Some(checks);
        }
        let pod = checks.pod().and_then(|name| self.caches.workers.get(&key.namespace, name));
        let progress = match pod {
            Some(view) => Some(self.caches.shared.writer.explained_progress(&view.pod).await),
            None => None,
        };
        checks.follow(progress, now);
        checks.observe(subject, causes, known.newest.as_ref(), now);
        if let Some(expected) = checks.needs_pod(now) {
            let request = CheckRequest {
                cluster_id,
                provenance: render::lineage(cluster),
                version: version(cluster),
                expected,
            };
            let check = RecorderCheck { store: policy.store.address(VOLUME), request };
            if known.recording == Some(Recording::Works)
                && let Some(checked) = self.recorders.check(key, &check).await
            {
                checks.finish(Ok(checked), now);
                return Some(checks);
            }
            match self.create_check_pod(cluster, policy, &check.request).await {
                Ok(created) => checks.created(created, now),
                Err(invalid) => checks.finish(Err(invalid), now),
            }
        }
        Some(checks)
    }

    /// Returns the name of the new Pod, or why none can be created now. Fails if the spec is invalid.
    async fn create_check_pod(
        &self,
        cluster: &EtcdCluster,
        policy: &BackupPolicy,
        request: &CheckRequest,
    ) -> Result<Result<String, String>, String> {
        let members = self.caches.voters(cluster);
        let members: Vec<_> = members.iter().map(|member| &member.object).collect();
        let around = self.caches.shared.render_context(&cluster.namespace().unwrap_or_default());
        let task = StoreTask::Check { cluster_id: request.cluster_id, expected: request.expected.as_deref() };
        let Some(pod) =
            render::store_pod(task, &policy.store, policy.pod_template.as_ref(), &members, &around)
        else {
            return Ok(Err("the cluster has no members".to_owned()));
        };
        let mut pod = pod.map_err(|error| error.to_string())?;
        let mut options = TaskOptions::announcing(request.provenance);
        options
            .arguments
            .extend(request.version.map(|version| format!("--etcd-version={version}")));
        options.apply(&mut pod);
        Ok(self
            .caches
            .create_pod(&self.caches.workers, &pod, Some(policy))
            .await
            .map_err(|error| error.to_string()))
    }

    /// Deletes the Pod of a `finished` check, abandoned Pods, Pods that were restored without their owner, and Pods that
    /// have to be scheduled again.
    async fn delete_unused_pods(
        &self,
        key: &Key,
        cluster: &EtcdCluster,
        finished: Option<String>,
    ) -> Result<(), CallError> {
        let (Caches { recorders, workers, shared, .. }, now) = (self.caches, Timestamp::now());
        for view in [recorders, workers]
            .into_iter()
            .flat_map(|pods| pods.of_cluster(&key.namespace, &key.name))
        {
            shared.writer.reschedule(&view.pod).await?;
        }
        for (store, short_lived) in [(recorders, false), (workers, true)] {
            for view in store
                .of_cluster(&key.namespace, &key.name)
                .iter()
                .filter(|view| !view.identity.deleting)
            {
                let (pod, name) = (&view.pod, &view.identity.name);
                let ownerless = is_managed(pod) && pod.owner_references().is_empty();
                let age = if pod.annotations().contains_key(TASK) {
                    TASK_DEADLINE
                } else {
                    ABANDONED_AFTER
                };
                let abandoned = short_lived && is_owned_by(pod, cluster) && view.is_older_than(age, now);
                if ownerless || abandoned {
                    info!(
                        cluster = key.name,
                        namespace = key.namespace,
                        pod = name,
                        "deleting a Pod that was left behind"
                    );
                }
                if ownerless || abandoned || finished.as_ref() == Some(name) {
                    self.caches.delete_pod(store, view).await?;
                }
            }
        }
        Ok(())
    }

    /// Keeps the annotation [`labels::OPERATOR_IMAGE`] up to date. A sleeping cluster has no Pod that names the image.
    async fn publish_image(&self, cluster: &EtcdCluster) -> Result<(), CallError> {
        let (shared, reported) = (self.caches.shared, cluster.annotations().get(labels::OPERATOR_IMAGE));
        if (cluster.spec.backup.is_none() && reported.is_none()) || reported == Some(&shared.image) {
            return Ok(());
        }
        shared
            .writer
            .annotate_cluster(&Identity::of(&cluster.metadata), labels::OPERATOR_IMAGE, &shared.image)
            .await
    }
}

/// Returns the etcd version that a restore would run on the data, if the spec names one.
fn version(cluster: &EtcdCluster) -> Option<EtcdVersion> {
    cluster.spec.version.as_ref()?.parse().ok()
}
