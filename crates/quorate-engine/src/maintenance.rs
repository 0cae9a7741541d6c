//! What the care of the database takes beside a look: samples, and the calls that last longer than a pass may.

use std::{collections::BTreeMap, time::Duration};

use jiff::Timestamp;
use quorate_etcd::{Call, Failure, MemberClient};
use quorate_plan::{
    ClusterId, Incarnation, MemberName, World, comparison, elapsed,
    maintenance::{Findings, Sample, Syncs},
};
use tokio::{task::JoinHandle, time::Instant};
use tracing::{debug, info, warn};

use super::observe::{Clients, spokesman};

/// How many samples are kept: those of a day.
const SAMPLES: usize = 96;
/// How long the largest prefixes count as known.
const SCAN_INTERVAL: Duration = Duration::from_secs(600);

type Task<T> = Option<JoinHandle<Result<T, Failure>>>;

#[derive(Default)]
pub(super) struct Caretaker {
    cluster: Option<ClusterId>,
    findings: Findings,
    defragmenting: Task<()>,
    scanning: Task<Vec<(String, i64)>>,
    scanned: Option<Instant>,
    sampled: Option<Instant>,
    syncs: BTreeMap<MemberName, Syncs>,
}

impl Caretaker {
    /// Takes what has ended. Before the members are asked, so that their reports are newer.
    pub async fn collect(&mut self) {
        if let Some(result) = ended(&mut self.defragmenting).await
            && let Some(name) = self.findings.defragmenting.take()
        {
            match &result {
                Ok(()) => info!(member = %name, "it is defragmented"),
                Err(error) => warn!(member = %name, error, "it is not defragmented"),
            }
            self.findings.defragmented.insert(name, (Timestamp::now(), result.err()));
        }
        match ended(&mut self.scanning).await {
            Some(Ok(largest)) => self.findings.largest = largest,
            Some(Err(error)) => debug!(error, "no largest prefixes"),
            None => {}
        }
    }

    /// Adds the findings to a look.
    pub async fn look(&mut self, world: &mut World, clients: &Clients) {
        if self.cluster != world.record.cluster_id {
            *self = Self { cluster: world.record.cluster_id, ..Self::default() };
        }
        if self.sampled.is_none_or(|at| at.elapsed() >= world.policy.sample) {
            Box::pin(self.sample(world, clients)).await;
        }
        if !world.is_full() {
            (self.scanned, self.findings.largest, self.findings.compacted) = (None, Vec::new(), None);
        } else if let Some(client) = spokesman(clients, world, None)
            && let Ok(compacted) = Box::pin(client.compacted()).await
            && self.findings.compacted < Some(compacted)
        {
            // Whoever compacted, every member has more to give back.
            self.findings.compacted = Some(compacted);
            self.findings.defragmented.clear();
        }
        self.findings.agreed = comparison::agreed(world).or(self.findings.agreed);
        world.findings = self.findings.clone();
        if self.findings.defragmenting.is_none() {
            world.findings.defragmenting = Box::pin(left_defragmenting(world, clients)).await;
        }
    }

    async fn sample(&mut self, world: &World, clients: &Clients) {
        let reports = world.incarnations.iter().filter_map(|one| one.report.as_ref());
        let Some(report) = reports.filter(|report| report.ready).max_by_key(|report| report.db_size_in_use)
        else {
            return;
        };
        let Findings { samples, slow_disks, defragmented, .. } = &mut self.findings;
        samples.drain(..samples.len().saturating_sub(SAMPLES - 1));
        samples.push(Sample {
            at: Timestamp::now(),
            revision: report.revision,
            in_use: report.db_size_in_use,
        });
        // A failure is told for a while after the last try, and a database that stays full is tried once an hour.
        defragmented.retain(|_, (at, _)| Timestamp::now().duration_since(*at).as_hours() < 1);
        // An operator that starts has enough to do.
        if self.sampled.replace(Instant::now()).is_none() {
            return;
        }
        slow_disks.clear();
        let before = std::mem::take(&mut self.syncs);
        for one in world.incarnations.iter().filter(|one| one.report.is_some()) {
            let Some(client) = clients.get(&one.name) else { continue };
            let Ok(syncs) = client.syncs().await else { continue };
            if syncs.slow_since(before.get(&one.name).copied().unwrap_or_default()) {
                slow_disks.push(one.name.clone());
            }
            self.syncs.insert(one.name.clone(), syncs);
        }
    }

    /// Begins to find out what fills a database for which nothing more can be done.
    pub fn scan_if_full(&mut self, world: &World, clients: &Clients) {
        let due = world.is_full()
            && self.scanning.is_none()
            && self.scanned.is_none_or(|at| at.elapsed() >= SCAN_INTERVAL);
        if let Some(client) = spokesman(clients, world, None).filter(|_| due).cloned() {
            self.scanned = Some(Instant::now());
            self.scanning = Some(tokio::spawn(async move { client.largest_prefixes().await }));
        }
    }

    /// Has a member begin to defragment.
    pub fn defragment(&mut self, name: &MemberName, client: MemberClient) {
        self.findings.defragmenting = Some(name.clone());
        self.defragmenting = Some(tokio::spawn(async move { client.defragment().await }));
    }
}

/// The member that an engine before this one has had begin to defragment. One that takes longer than the call may is ill.
async fn left_defragmenting(world: &World, clients: &Clients) -> Option<MemberName> {
    let is_silent =
        |one: &&Incarnation| one.running() && one.report.as_ref().is_none_or(|report| !report.ready);
    let in_time = |since| elapsed(since, Timestamp::now()) < Call::Defragment.deadline();
    let one =
        world.incarnations.iter().filter(|one| one.draining_since().is_some_and(in_time)).find(is_silent)?;
    clients.get(&one.name)?.defragments().await.ok()?.then(|| one.name.clone())
}

async fn ended<T>(task: &mut Task<T>) -> Option<Result<T, String>> {
    Some(match task.take_if(|task| task.is_finished())?.await {
        Ok(result) => result.map_err(|failure| failure.to_string()),
        Err(error) => Err(error.to_string()),
    })
}
