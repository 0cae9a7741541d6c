//! Implements `spec.backup`: creates scheduled EtcdBackups, runs the change log recorder and checks the store. The
//! results are stored in [`Shared::backups`](crate::platform::cluster::Shared::backups) for the cluster's status.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use jiff::Timestamp;
use kube::ResourceExt;
use parking_lot::Mutex;
use quorate_api::{BackupPolicy, EtcdBackup, EtcdCluster};
use quorate_backup::{
    CheckRequest,
    pod::{TASK, TASK_DEADLINE, VOLUME},
    recorder::state::RecorderCheck,
    schedule::{
        self,
        due::{ScheduleInputs, is_downgrading},
    },
};
use quorate_plan::{
    EtcdVersion,
    backlog::{Backlog, Base},
    backups::{Backups, Recording, newest},
    status::{ClusterStatus, ConditionType, Reason},
};
use tokio::time::Instant;
use tracing::info;

use super::{
    caches::{Caches, WorkerView, is_managed, is_owned_by, published_id},
    check::{Causes, Checks, Subject, is_same_location},
    recorder::{self, Recorders},
    schedule::{expired, next, superseded},
    slots::{Progress, Slots},
    status::{is_scheduled, last_finished, summarize, unstarted, verified},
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
        self.forget_deleted_clusters();

        let mut keys = self.caches.shared.writer.stores.clusters.keys();
        let now = Timestamp::now();
        let minute = now.as_second() / 60;
        let last_minute = std::mem::replace(&mut *self.minute.lock(), minute);
        let is_new_minute = minute != last_minute;

        keys.retain(|key| self.needs_resync(key, is_new_minute, now));
        keys
    }

    fn forget_deleted_clusters(&self) {
        let shared = self.caches.shared;
        shared.backups.lock().retain(|key, _| self.cluster(key).is_some());
        self.checks.lock().retain(|key, _| self.cluster(key).is_some());
        self.recorders.retain(|key| self.cluster(key).is_some());
        self.slots.lock().retain(|key| self.cluster(key).is_some());
        shared.backlogs.lock().retain(|key, _| self.cluster(key).is_some());
    }

    fn needs_resync(&self, key: &Key, is_new_minute: bool, now: Timestamp) -> bool {
        let Caches { shared, recorders, workers, .. } = self.caches;
        let Some(cluster) = self.cluster(key) else {
            return false;
        };

        let may_be_due = match cluster.spec.backup {
            // A schedule is due only when a minute begins, and evaluating it is most of the cost of a resync.
            Some(_) => is_new_minute || !self.awaits_only_schedule(key, now),
            None => shared.backups.lock().get(key) != Some(&Backups::default()),
        };
        if may_be_due {
            return true;
        }

        [recorders, workers]
            .iter()
            .any(|pods| !pods.for_cluster(&key.namespace, &key.name).is_empty())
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
        if view.identity.deleting {
            return None;
        }
        view.object.as_ref().ok().cloned()
    }

    /// Reconciles the policy of one cluster.
    pub(super) async fn reconcile(&self, key: Key) -> Requeue {
        let Some(cluster) = self.cluster(&key) else {
            return Ok(None);
        };

        let policy = cluster.spec.backup.as_ref();
        let active_policy = if cluster.spec.paused || cluster.spec.asleep {
            None
        } else {
            policy
        };
        let policy_error = policy.and_then(render::unusable_policy);
        let backups = self.caches.backups_of(&key);
        let mut summary = summarize(&backups, Timestamp::now());

        let recording = recorder::reconcile(&self.recorders, self.caches, &key, &cluster).await;
        summary.recording = recording.unwrap_or_else(|error| Some(Recording::Fails(error.to_string())));
        let backlog = match summary.recording {
            Some(Recording::Works) => self.backlog(&key, &cluster, &backups),
            _ => None,
        };
        self.publish_backlog(&key, backlog);

        if let Some(policy) = active_policy
            && policy_error.is_none()
        {
            if let Err(error) = self.schedule(&key, &cluster, policy, backups.clone(), backlog).await {
                summary.failure = Some(error.to_string());
            }
        } else {
            self.slots.lock().release(&key);
        }

        if let Some(policy) = policy {
            // A backup in another store says nothing about what this store can restore.
            let in_store = backups
                .iter()
                .filter(|backup| is_same_location(&backup.spec.store, &policy.store));
            let store_summary = summarize(&Vec::from_iter(in_store.cloned()), Timestamp::now());
            summary.newest = store_summary.newest;
            summary.failure = summary.failure.or(store_summary.failure);
        }

        let previous_checks = self.checks.lock().get(&key).cloned();
        let previous_pod = previous_checks.as_ref().and_then(Checks::pod).map(str::to_owned);
        let checks = match policy {
            Some(policy) if policy_error.is_none() => {
                self.check(&key, &cluster, policy, &backups, &summary, previous_checks).await
            }
            _ => None,
        };
        let running_pod = checks.as_ref().and_then(Checks::pod).map(str::to_owned);
        if let Some(checks) = checks {
            summary = checks.merge(summary);
            self.checks.lock().insert(key.clone(), checks);
        } else {
            self.checks.lock().remove(&key);
        }

        if let Some(policy) = active_policy {
            self.report_missing_secret(&key, policy, running_pod.is_some(), &mut summary)
                .await;
        }
        let schedule_error = policy.and_then(|policy| schedule::not_applied(&policy.schedule));
        summary.failure = policy_error.or(schedule_error).or(summary.failure);
        self.publish_summary(&key, &summary);

        if !cluster.spec.paused {
            let finished_pod = previous_pod.filter(|name| Some(name) != running_pod.as_ref());
            self.delete_unused_pods(&key, &cluster, finished_pod).await?;
            self.publish_image(&cluster).await?;
        }

        Ok(None)
    }

    fn publish_backlog(&self, key: &Key, backlog: Option<Backlog>) {
        let mut backlogs = self.caches.shared.backlogs.lock();
        match backlog {
            Some(backlog) => backlogs.insert(key.clone(), backlog),
            None => backlogs.remove(key),
        };
    }

    /// Passes the state of a cluster's backups to the cluster controller.
    fn publish_summary(&self, key: &Key, summary: &Backups) {
        let previous = self.caches.shared.backups.lock().insert(key.clone(), summary.clone());
        if previous.unwrap_or_default() != *summary {
            self.queue.wake(key);
        }
    }

    async fn report_missing_secret(
        &self,
        key: &Key,
        policy: &BackupPolicy,
        has_check_pod: bool,
        summary: &mut Backups,
    ) {
        // The Secret is read only while a Pod may be waiting for it, so that an idle cluster causes no requests.
        let is_recorder_down = summary.recording.as_ref().is_some_and(|state| *state != Recording::Works);
        if !has_check_pod && !is_recorder_down {
            return;
        }

        let writer = &self.caches.shared.writer;
        let template = policy.pod_template.as_ref();
        let Some(message) = writer.missing_secret(&key.namespace, &policy.store, template).await else {
            return;
        };

        if is_recorder_down {
            summary.recording = Some(Recording::Fails(message.clone()));
        }
        summary.failure = Some(message);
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
        let summary = Backups {
            newest: cluster.status.as_ref().and_then(|status| status.backup.clone()),
            failure: Some(reason.to_owned()),
            recording: policy.continuous.then(|| Recording::Fails(reason.to_owned())),
            access: None,
        };
        self.caches.shared.backups.lock().insert(key.clone(), summary);
    }

    /// Returns the backlog of the change log. If the recorder is unreachable, the status shows the revisions.
    fn backlog(&self, key: &Key, cluster: &EtcdCluster, backups: &[Arc<EtcdBackup>]) -> Option<Backlog> {
        let cluster_id = published_id(cluster)?;
        let status = cluster.status.as_ref()?;
        let policy = cluster.spec.backup.as_ref()?;

        let candidates = backups
            .iter()
            .filter(|backup| is_same_location(&backup.spec.store, &policy.store))
            .filter_map(|backup| verified(backup))
            .chain(status.backup.clone())
            .filter(|backup| backup.is_of(cluster_id));
        let base = newest(candidates).as_ref().and_then(Base::from_backup);

        match self.recorders.backlog(key) {
            Some(backlog) => Some(backlog.after(base)),
            None => Some(Backlog { base: base?, until: status.revision?, bytes: None }),
        }
    }

    /// Creates an EtcdBackup if one is due and has a slot, and deletes the scheduled EtcdBackups that are old or
    /// superseded.
    async fn schedule(
        &self,
        key: &Key,
        cluster: &EtcdCluster,
        policy: &BackupPolicy,
        mut scheduled: Vec<Arc<EtcdBackup>>,
        backlog: Option<Backlog>,
    ) -> Result<(), CallError> {
        let writer = &self.caches.shared.writer;
        scheduled.retain(|backup| is_scheduled(backup));

        let voters = self.caches.voters(cluster);
        let versions = voters.iter().map(|member| member.object.spec.version);
        let repair = self.checks.lock().get(key).map(|checks| checks.repair).unwrap_or_default();
        let facts = ScheduleInputs {
            repair,
            outdated_bytes: cluster.status.as_ref().and_then(ClusterStatus::outdated_backup_bytes),
            is_downgrading: is_downgrading(version(cluster), versions),
            extra: policy.extra_backups.settings(),
            backlog,
            ..ScheduleInputs::default()
        };
        // A backup that becomes due while the cluster forms is taken afterward.
        let due = match published_id(cluster) {
            Some(_) => next(cluster, policy, &scheduled, facts, Timestamp::now()),
            None => None,
        };

        if let Some(backup) = self.admit(key, due, &scheduled) {
            if let Err(error) = writer.create_backup(&backup).await {
                self.slots.lock().release(key);
                return Err(error);
            }

            if facts.needs_repair()
                && let Some(checks) = self.checks.lock().get_mut(key)
            {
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
        let mut slots = self.slots.lock();
        let now = Instant::now();
        if let Some(backup) = due {
            let has_slot = slots.acquire(key, &backup.name_any(), now);
            return has_slot.then_some(backup);
        }

        let unfinished = scheduled
            .iter()
            .find(|backup| backup.status.as_ref().is_none_or(|status| !status.is_over()));
        match unfinished {
            Some(backup) => {
                let status = self.cluster(key).and_then(|cluster| cluster.status.clone());
                let progress = if status.is_some_and(|status| status.ready_members == 0) {
                    Progress::WaitingForMembers
                } else if backup.status.as_ref().is_some_and(|status| unstarted(status).is_none()) {
                    Progress::Running
                } else {
                    Progress::Starting
                };
                slots.hold(key, &backup.name_any(), progress, now);
            }
            None => slots.release(key),
        }
        None
    }

    /// Advances the checks of a cluster's store. Returns `None` until the cluster has formed.
    async fn check(
        &self,
        key: &Key,
        cluster: &EtcdCluster,
        policy: &BackupPolicy,
        backups: &[Arc<EtcdBackup>],
        summary: &Backups,
        before: Option<Checks>,
    ) -> Option<Checks> {
        let cluster_id = published_id(cluster)?;
        let status = cluster.status.as_ref()?;
        let now = Timestamp::now();
        let is_recording = summary.recording == Some(Recording::Works);

        let template = render::fingerprint(&(&policy.pod_template, &cluster.spec.version));
        let subject = Subject { cluster_id, store: policy.store.clone(), template };
        let causes = Causes {
            finished: last_finished(backups).map(|(backup, _)| backup.name_any()),
            request: cluster.annotations().get(labels::CHECK_BACKUPS).cloned(),
            recording: is_recording,
            asleep: status.holds(ConditionType::Asleep),
        };

        let mut checks = before.unwrap_or_else(|| {
            let reported = published_summary(status, policy, backups);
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

        checks.observe(subject, causes, summary.newest.as_ref(), now);
        let Some(expected) = checks.needs_pod(now) else {
            return Some(checks);
        };

        let request = CheckRequest {
            cluster_id,
            provenance: render::lineage(cluster),
            version: version(cluster),
            expected,
        };
        let check = RecorderCheck { store: policy.store.address(VOLUME), request };
        if is_recording && let Some(checked) = self.recorders.check(key, &check).await {
            checks.finish(Ok(checked), now);
            return Some(checks);
        }

        match self.create_check_pod(cluster, policy, &check.request).await {
            Ok(created) => checks.created(created, now),
            Err(invalid) => checks.finish(Err(invalid), now),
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
        let context = self.caches.shared.render_context(&cluster.namespace().unwrap_or_default());
        let task = StoreTask::Check { cluster_id: request.cluster_id, expected: request.expected.as_deref() };
        let Some(pod) =
            render::store_pod(task, &policy.store, policy.pod_template.as_ref(), &members, &context)
        else {
            return Ok(Err("the cluster has no members".to_owned()));
        };
        let mut pod = pod.map_err(|error| error.to_string())?;

        let mut options = TaskOptions::announcing(request.provenance);
        if let Some(version) = request.version {
            options.arguments.push(format!("--etcd-version={version}"));
        }
        options.apply(&mut pod);

        let created = self.caches.create_pod(&self.caches.workers, &pod, Some(policy)).await;
        Ok(created.map_err(|error| error.to_string()))
    }

    /// Deletes the Pod of a `finished` check, abandoned Pods, Pods that were restored without their owner, and Pods that
    /// have to be scheduled again.
    async fn delete_unused_pods(
        &self,
        key: &Key,
        cluster: &EtcdCluster,
        finished: Option<String>,
    ) -> Result<(), CallError> {
        let Caches { recorders, workers, shared, .. } = self.caches;
        let now = Timestamp::now();

        for store in [recorders, workers] {
            for view in store.for_cluster(&key.namespace, &key.name) {
                shared.writer.reschedule(&view.pod).await?;
            }
        }

        for (store, is_short_lived) in [(recorders, false), (workers, true)] {
            let pods = store.for_cluster(&key.namespace, &key.name);
            for view in pods.iter().filter(|view| !view.identity.deleting) {
                let name = &view.identity.name;
                let is_ownerless = is_managed(&view.pod) && view.pod.owner_references().is_empty();
                let is_left_behind = is_ownerless || (is_short_lived && is_abandoned(view, cluster, now));

                if is_left_behind {
                    info!(
                        cluster = key.name,
                        namespace = key.namespace,
                        pod = name,
                        "deleting a Pod that was left behind"
                    );
                }
                if is_left_behind || finished.as_ref() == Some(name) {
                    self.caches.delete_pod(store, view).await?;
                }
            }
        }

        Ok(())
    }

    /// Keeps the annotation [`labels::OPERATOR_IMAGE`] up to date. A sleeping cluster has no Pod that names the image.
    async fn publish_image(&self, cluster: &EtcdCluster) -> Result<(), CallError> {
        let shared = self.caches.shared;
        let published = cluster.annotations().get(labels::OPERATOR_IMAGE);
        let is_needed = cluster.spec.backup.is_some() || published.is_some();
        if !is_needed || published == Some(&shared.image) {
            return Ok(());
        }

        shared
            .writer
            .annotate_cluster(
                &Identity::from_metadata(&cluster.metadata),
                labels::OPERATOR_IMAGE,
                &shared.image,
            )
            .await
    }
}

/// Returns whether a Pod that reads the store has outlived its creator.
fn is_abandoned(view: &WorkerView, cluster: &EtcdCluster, now: Timestamp) -> bool {
    let max_age = if view.pod.annotations().contains_key(TASK) {
        TASK_DEADLINE
    } else {
        ABANDONED_AFTER
    };
    is_owned_by(&view.pod, cluster) && view.is_older_than(max_age, now)
}

/// Returns the backup and the failure in a cluster's status, without a backup that is in another store.
fn published_summary(status: &ClusterStatus, policy: &BackupPolicy, backups: &[Arc<EtcdBackup>]) -> Backups {
    let other_locations: Vec<_> = backups
        .iter()
        .filter(|backup| !is_same_location(&backup.spec.store, &policy.store))
        .filter_map(|backup| Some(verified(backup)?.place))
        .collect();
    let failure = status
        .get(ConditionType::BackedUp)
        .filter(|condition| condition.reason() == Some(Reason::BackupFailed));

    Backups {
        newest: status.backup.clone().filter(|backup| !other_locations.contains(&backup.place)),
        failure: failure.map(|condition| condition.message.clone()),
        ..Backups::default()
    }
}

/// Returns the etcd version that a restore would run on the data, if the spec names one.
fn version(cluster: &EtcdCluster) -> Option<EtcdVersion> {
    cluster.spec.version.as_ref()?.parse().ok()
}
