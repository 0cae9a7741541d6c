//! State for database maintenance: periodic samples, and calls that take too long for a reconcile pass.

use std::{collections::BTreeMap, time::Duration};

use jiff::Timestamp;
use quorate_etcd::{Call, Failure, MemberClient};
use quorate_plan::{
    ClusterId, Member, MemberName, World, comparison,
    defragmentation::{WINDOW, is_due},
    elapsed,
    maintenance::{Findings, FsyncCounters, Sample},
};
use quorate_util::cron;
use tokio::{task::JoinHandle, time::Instant};
use tracing::{debug, info, warn};

use super::observe::{Clients, preferred_client};

/// The number of samples to keep, which covers one day.
const SAMPLES: usize = 96;
/// The minimum interval between scans for the largest key prefixes.
const SCAN_INTERVAL: Duration = Duration::from_secs(600);

type Task<T> = Option<JoinHandle<Result<T, Failure>>>;

#[derive(Default)]
pub(super) struct Maintenance {
    cluster: Option<ClusterId>,
    findings: Findings,
    defragmenting: Task<()>,
    scanning: Task<Vec<(String, i64)>>,
    scanned_at: Option<Instant>,
    sampled_at: Option<Instant>,
    syncs: BTreeMap<MemberName, FsyncCounters>,
    /// When each member that is due for a defragmentation was first seen sending a snapshot.
    sending: BTreeMap<MemberName, Timestamp>,
}

impl Maintenance {
    /// Collects the results of finished tasks. Call this before querying the members, so that their reports
    /// are newer than the results.
    pub(crate) async fn collect(&mut self) {
        if let Some(result) = take_finished(&mut self.defragmenting).await
            && let Some(name) = self.findings.defragmenting.take()
        {
            match &result {
                Ok(()) => info!(member = %name, "defragmented member"),
                Err(error) => warn!(member = %name, error, "failed to defragment member"),
            }
            self.findings.defragmented.insert(name, (Timestamp::now(), result.err()));
        }

        match take_finished(&mut self.scanning).await {
            Some(Ok(largest)) => self.findings.largest = largest,
            Some(Err(error)) => debug!(error, "failed to scan for the largest key prefixes"),
            None => {}
        }
    }

    /// Updates the findings and adds them to the observed state.
    pub(crate) async fn observe(&mut self, world: &mut World, clients: &Clients) {
        if self.cluster != world.record.cluster_id {
            *self = Self { cluster: world.record.cluster_id, ..Self::default() };
        }

        if self.sampled_at.is_none_or(|at| at.elapsed() >= world.policy.sample_interval) {
            Box::pin(self.sample(world, clients)).await;
        }

        if !world.is_full() {
            self.scanned_at = None;
            self.findings.largest = Vec::new();
            self.findings.compacted = None;
        } else if let Some(client) = preferred_client(clients, world, None)
            && let Ok(compacted) = Box::pin(client.compacted()).await
            && self.findings.compacted < Some(compacted)
        {
            // After any compaction, including a client's, defragmenting can free space on every member again.
            self.findings.compacted = Some(compacted);
            self.findings.defragmented.clear();
        }

        self.findings.agreed = comparison::last_match(world).or(self.findings.agreed);
        world.findings = self.findings.clone();
        world.findings.window = window(world, Timestamp::now());
        if self.findings.defragmenting.is_none() {
            world.findings.defragmenting = Box::pin(inherited_defragmentation(world, clients)).await;
        }
        Box::pin(self.postpone_senders(world, clients)).await;
    }

    /// Postpones the defragmentation of the members that are sending a snapshot, for this reconcile pass.
    async fn postpone_senders(&mut self, world: &mut World, clients: &Clients) {
        let before = std::mem::take(&mut self.sending);
        let now = Timestamp::now();
        for member in world.members.iter().filter(|member| is_due(world, member, now)) {
            let Some(client) = clients.get(&member.name) else {
                continue;
            };

            let since = before.get(&member.name).copied();
            if client.sends_snapshot().await.unwrap_or(since.is_some()) {
                self.sending.insert(member.name.clone(), since.unwrap_or(now));
            }
        }

        for (name, since) in &self.sending {
            world.findings.postpone(name.clone(), *since);
        }
    }

    async fn sample(&mut self, world: &World, clients: &Clients) {
        let reports = world.members.iter().filter_map(|member| member.report.as_ref());
        let Some(report) = reports.filter(|report| report.ready).max_by_key(|report| report.db_size_in_use)
        else {
            return;
        };

        let Findings { samples, defragmented, .. } = &mut self.findings;
        samples.drain(..samples.len().saturating_sub(SAMPLES - 1));
        samples.push(Sample {
            at: Timestamp::now(),
            revision: report.revision,
            in_use: report.db_size_in_use,
        });

        // Results expire after an hour. This limits how long a failure is reported, and lets a database that
        // stays full be defragmented once an hour.
        defragmented.retain(|_, (at, _)| Timestamp::now().duration_since(*at).as_hours() < 1);

        // Skip the disk metrics on the first sample, to reduce the load when the operator starts.
        let is_first_sample = self.sampled_at.is_none();
        self.sampled_at = Some(Instant::now());
        if !is_first_sample {
            self.find_slow_disks(world, clients).await;
        }
    }

    async fn find_slow_disks(&mut self, world: &World, clients: &Clients) {
        self.findings.slow_disks.clear();
        let before = std::mem::take(&mut self.syncs);

        for member in world.members.iter().filter(|member| member.report.is_some()) {
            let Some(client) = clients.get(&member.name) else {
                continue;
            };
            let Ok(syncs) = client.syncs().await else {
                continue;
            };

            if syncs.slow_since(before.get(&member.name).copied().unwrap_or_default()) {
                self.findings.slow_disks.push(member.name.clone());
            }
            self.syncs.insert(member.name.clone(), syncs);
        }
    }

    /// Starts a scan for the largest key prefixes if the database is still full after maintenance.
    pub(crate) fn scan_if_full(&mut self, world: &World, clients: &Clients) {
        let is_scan_due = world.is_full()
            && self.scanning.is_none()
            && self.scanned_at.is_none_or(|at| at.elapsed() >= SCAN_INTERVAL);
        if !is_scan_due {
            return;
        }

        if let Some(client) = preferred_client(clients, world, None).cloned() {
            self.scanned_at = Some(Instant::now());
            self.scanning = Some(tokio::spawn(async move { client.largest_prefixes().await }));
        }
    }

    /// Starts defragmenting a member in the background.
    pub(crate) fn defragment(&mut self, name: &MemberName, client: MemberClient) {
        self.findings.defragmenting = Some(name.clone());
        self.defragmenting = Some(tokio::spawn(async move { client.defragment().await }));
    }
}

/// Returns the value of [`Findings::window`].
fn window(world: &World, now: Timestamp) -> Option<Timestamp> {
    let schedule = world.desired.maintenance.defragment_schedule.as_ref()?;
    // An `H` stands for another time than in the cluster's backup schedule.
    let schedule = cron::spread(schedule, &format!("{}/defragment", world.uid));
    cron::next(&schedule, now.checked_sub(WINDOW).ok()?)
}

/// Returns the member that is still running a defragmentation started by a previous reconciler. A member that
/// exceeds the deadline of the call counts as unhealthy instead.
async fn inherited_defragmentation(world: &World, clients: &Clients) -> Option<MemberName> {
    let member = world.members.iter().find(|member| may_be_defragmenting(member))?;
    let is_defragmenting = clients.get(&member.name)?.defragments().await.ok()?;
    is_defragmenting.then(|| member.name.clone())
}

fn may_be_defragmenting(member: &Member) -> bool {
    let is_within_deadline = member
        .draining_since()
        .is_some_and(|since| elapsed(since, Timestamp::now()) < Call::Defragment.deadline());
    let is_ready = member.report.as_ref().is_some_and(|report| report.ready);
    is_within_deadline && member.running() && !is_ready
}

async fn take_finished<T>(task: &mut Task<T>) -> Option<Result<T, String>> {
    let task = task.take_if(|task| task.is_finished())?;
    Some(match task.await {
        Ok(result) => result.map_err(|failure| failure.to_string()),
        Err(error) => Err(error.to_string()),
    })
}
