//! Runs the reconciler of `quorate up` inside the test process, so that a test can change its timing and
//! crash it between any two steps.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use jiff::Timestamp;
use quorate_api::manifest;
use quorate_member::data::contents;
use quorate_plan as plan;
use quorate_plan::{Contents, Decision, Policy, Step, World};
use quorate_reconciler::{Reconciler, StepError};
use quorate_standalone::{
    local::{LocalPlatform, setup},
    supervisor::{binaries::Binaries, cluster_dir::ClusterDir},
};
use quorate_telemetry::metrics::Metrics;
use tokio::time::Instant;

use crate::up::Up;

/// Returns a policy with short delays, so that a test mostly waits for etcd itself.
pub fn fast_policy() -> Policy {
    Policy {
        drain_period: Duration::from_millis(200),
        settle_delay: Duration::from_millis(300),
        ..Policy::default()
    }
}

/// Creates a reconciler on the cluster directory, as a new `up` does after the previous one has died.
pub async fn reconciler(up: &Up, policy: Policy) -> Reconciler<LocalPlatform> {
    let dir = ClusterDir::new(up.dir());
    let text = std::fs::read_to_string(dir.manifest()).unwrap();
    setup::prepare(&dir, &manifest::read(&text).unwrap(), quorate_api::PinnedDefaults::for_new_cluster())
        .unwrap();

    let platform = LocalPlatform::new(dir, etcd_binaries(up).await, up.port).with_policy(policy);
    Reconciler::new(platform, policy, Arc::new(Metrics::default()), None)
}

/// Returns the etcd binaries of a cluster. They are cached, because a test can start hundreds of reconcilers.
async fn etcd_binaries(up: &Up) -> Binaries {
    static CACHE: Mutex<BTreeMap<Vec<PathBuf>, Binaries>> = Mutex::new(BTreeMap::new());

    let paths: Vec<_> = std::iter::once(&up.binary)
        .chain(&up.others)
        .map(|binary| binary.path.clone())
        .collect();
    if let Some(binaries) = CACHE.lock().unwrap().get(&paths) {
        return binaries.clone();
    }

    let binaries = Binaries::find(&paths).await.unwrap();
    CACHE.lock().unwrap().insert(paths, binaries.clone());
    binaries
}

/// What [`drive`] does after it has executed a step and before anything records the result.
pub enum AfterStep {
    Continue,
    /// Simulates a crash and starts a new reconciler.
    Crash,
    /// Returns from the loop.
    Stop,
}

/// Gives a member that has just started time to create its files. A new reconciler may take the empty directory for lost
/// data, and start over with another member. That is safe, but a test that crashes after every start would never finish.
/// `tests/local/crashes/first_start.rs` crashes the reconciler before the files exist.
async fn until_data_exists(data: &Path) {
    // The start may have failed.
    let deadline = Instant::now() + Duration::from_secs(10);
    while contents(data) == Contents::Absent && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Reconciles until `done` returns true, and calls `then` after each step. Returns the last observed state.
///
/// Panics if no step succeeds for `limit`. A busy machine slows down every step, so all steps together may take five times as long.
pub async fn drive(
    up: &Up,
    policy: Policy,
    limit: Duration,
    mut then: impl FnMut(&World, &Step, &Result<(), StepError>) -> AfterStep,
    mut done: impl FnMut(&World, &Decision) -> bool,
) -> World {
    let start = Instant::now();
    let mut last_step = start;
    let mut operator = reconciler(up, policy).await;

    loop {
        operator.ensure().await.unwrap();
        let (world, _) = operator.observe().await.unwrap();
        let decision = plan::decide(&world, Timestamp::now());
        if done(&world, &decision) {
            return world;
        }
        assert!(
            last_step.elapsed() < limit && start.elapsed() < 5 * limit,
            "timed out after {:.0?}: {} in {world:#?}",
            start.elapsed(),
            decision.reason()
        );

        let mut pause = Duration::from_millis(if decision.steps().is_empty() { 100 } else { 0 });
        for step in decision.steps() {
            let result = operator.execute(&world, step).await;
            match &result {
                Ok(()) => last_step = Instant::now(),
                Err(error) => pause = error.pause(),
            }

            match then(&world, step, &result) {
                AfterStep::Continue => {}
                AfterStep::Crash => {
                    if let Step::Start { name, .. } = step {
                        until_data_exists(&up.member_dir(&name.0).join("data")).await;
                    }
                    operator = reconciler(up, policy).await;
                    break;
                }
                AfterStep::Stop => return world,
            }
            if result.is_err() {
                break;
            }
        }

        tokio::time::sleep(pause).await;
    }
}

/// Returns a predicate that holds when the cluster matches the spec and has `size` members.
pub fn settled(size: usize) -> impl FnMut(&World, &Decision) -> bool {
    move |world, decision| matches!(decision, Decision::Settled) && world.members.len() == size
}

pub fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

/// Returns the sorted names of the member directories.
pub fn member_dirs(dir: &Path) -> Vec<String> {
    let mut names: Vec<_> = std::fs::read_dir(dir.join("members"))
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}
