//! The liveness and readiness of the operator or `quorate up`, as reported by `/healthz` and `/readyz`.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

/// A reconcile pass that takes this long is stuck. The operator cancels a pass before then.
const PASS_TIMEOUT: Duration = Duration::from_secs(150);

/// Tracks the tasks and reconcile passes of a process.
#[derive(Debug, Default)]
pub struct Health {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    stage: Stage,
    stopped_tasks: Vec<&'static str>,
    passes: BTreeMap<u64, (String, Instant)>,
    started: u64,
    /// Since when the status of each of these objects cannot be written.
    unpublished: BTreeMap<String, Instant>,
}

/// The startup stage of a process.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Stage {
    /// The process is starting.
    #[default]
    Starting,
    /// Another replica is the leader, and this replica is waiting to take over.
    Standby,
    /// This replica is the leader and is loading the current state.
    Reading,
    /// The current state is loaded. On Kubernetes, the watches of at least one watched namespace have synced.
    Synced,
}

/// Held by a task that must keep running. Dropping the guard makes the process unhealthy.
#[derive(Debug)]
pub struct TaskGuard {
    health: Arc<Health>,
    name: &'static str,
}

impl Drop for TaskGuard {
    fn drop(&mut self) {
        self.health.state.lock().stopped_tasks.push(self.name);
    }
}

/// Held during a reconcile pass. Dropping the guard marks the pass as finished.
#[derive(Debug)]
pub struct PassGuard {
    health: Arc<Health>,
    number: u64,
}

impl Drop for PassGuard {
    fn drop(&mut self) {
        self.health.state.lock().passes.remove(&self.number);
    }
}

/// Held while the status of an object cannot be written.
#[derive(Debug)]
pub struct Unpublished {
    health: Arc<Health>,
    object: String,
}

impl Unpublished {
    /// Notes that the stored status of `object` has been outdated since this time.
    pub fn new(health: &Arc<Health>, object: String, since: Instant) -> Self {
        health.state.lock().unpublished.insert(object.clone(), since);
        Self { health: Arc::clone(health), object }
    }

    /// Returns these objects, each with the time for which its status has been outdated.
    pub fn all(health: &Health) -> Vec<(String, Duration)> {
        health
            .state
            .lock()
            .unpublished
            .iter()
            .map(|(object, since)| (object.clone(), since.elapsed()))
            .collect()
    }
}

impl Drop for Unpublished {
    fn drop(&mut self) {
        self.health.state.lock().unpublished.remove(&self.object);
    }
}

impl Health {
    /// Sets the startup stage.
    pub fn stage(&self, stage: Stage) {
        self.state.lock().stage = stage;
    }

    /// Starts monitoring a task. The task holds the guard for as long as it runs.
    pub fn task(self: &Arc<Self>, name: &'static str) -> TaskGuard {
        TaskGuard { health: Arc::clone(self), name }
    }

    /// Starts monitoring a reconcile pass for `object`. The pass holds the guard until it finishes.
    pub fn pass(self: &Arc<Self>, object: impl Into<String>) -> PassGuard {
        let mut state = self.state.lock();
        state.started += 1;
        let number = state.started;
        state.passes.insert(number, (object.into(), Instant::now()));

        PassGuard { health: Arc::clone(self), number }
    }

    /// Checks that every task is running and no reconcile pass is stuck.
    ///
    /// # Errors
    /// Returns a message that names the stopped task or the stuck pass.
    pub fn healthy(&self) -> Result<(), String> {
        let state = self.state.lock();
        if let Some(name) = state.stopped_tasks.first() {
            return Err(format!("task {name} has stopped"));
        }

        // Pass numbers increase over time, so the first entry is the oldest.
        match state.passes.values().next() {
            Some((object, since)) if since.elapsed() > PASS_TIMEOUT => {
                Err(format!("reconciliation of {object} has been stuck for {} s", since.elapsed().as_secs()))
            }
            _ => Ok(()),
        }
    }

    /// Checks that this replica is either on standby or is the leader and has loaded the current state.
    ///
    /// # Errors
    /// Returns a message that tells what the replica is waiting for.
    pub fn ready(&self) -> Result<(), String> {
        match self.state.lock().stage {
            Stage::Starting => Err("startup has not finished yet".into()),
            Stage::Reading => Err("the watches have not synced with the API server yet".into()),
            Stage::Standby | Stage::Synced => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stopped_task_is_unhealthy() {
        let health = Arc::new(Health::default());
        let clusters = health.task("clusters");
        let members = health.task("members");
        assert_eq!(health.healthy(), Ok(()));
        drop(members);
        assert_eq!(health.healthy(), Err("task members has stopped".into()));
        drop(clusters);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stuck_pass_is_unhealthy_until_it_finishes() {
        let health = Arc::new(Health::default());
        let hanging = health.pass("default/demo");
        tokio::time::advance(PASS_TIMEOUT).await;
        assert_eq!(health.healthy(), Ok(()));
        let fresh = health.pass("default/other");
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(health.healthy(), Err("reconciliation of default/demo has been stuck for 151 s".into()));
        drop(hanging);
        assert_eq!(health.healthy(), Ok(()));
        drop(fresh);
    }

    #[test]
    fn a_standby_is_ready_and_a_leader_is_ready_once_synced() {
        let health = Health::default();
        let ready = |stage| {
            health.stage(stage);
            health.ready().is_ok()
        };
        assert!(
            !ready(Stage::Starting)
                && ready(Stage::Standby)
                && !ready(Stage::Reading)
                && ready(Stage::Synced)
        );
    }
}
