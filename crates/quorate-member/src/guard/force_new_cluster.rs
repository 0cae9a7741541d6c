//! Recovers a cluster from its only remaining volume by running etcd with `--force-new-cluster`.
//!
//! This takes a separate etcd run that listens only on loopback. The volume is marked afterward, so the run
//! is repeated after any failure. Forcing a new cluster on an etcd that was already reachable would lose
//! acknowledged writes and the members that had joined.

use std::process::ExitStatus;

use super::{
    command, etcd,
    protocol::Phase,
    resources::Monitor,
    run::{ApprovedStart, FIRST_START_POLL_INTERVAL, Guard, GuardError},
    start_check::Owner,
};
use crate::EtcdReadiness;

impl Guard {
    /// Returns whether a new cluster must still be forced, which is the case while the volume marker has the
    /// UID of the previous member instance.
    pub(super) fn must_force_new_cluster(&self) -> Result<bool, String> {
        let assignment = &self.state.assignment;
        match self.state.markers.owner() {
            Owner::Marked(mark) => Ok(assignment.is_sole_volume && mark.uid != assignment.uid),
            Owner::Unmarked => Ok(false),
            Owner::Unreadable(error) => Err(error),
        }
    }

    /// Runs etcd until it serves as a single-member cluster, stops it and marks the volume. Returns the exit
    /// status if etcd exits before it serves.
    pub(super) async fn force_new_cluster(
        &self,
        ready: &ApprovedStart,
    ) -> Result<Option<ExitStatus>, GuardError> {
        tracing::info!("forcing a single-member cluster, because no other volume of the cluster is left");
        let mut flags = self.flags(ready, &command::loopback_only(&self.addresses));
        flags.push("--force-new-cluster=true".to_owned());
        let mut child = self.spawn(&flags, &Monitor::new()).map_err(|source| self.spawn_error(source))?;
        self.state.set_phase(Phase::Running, None);

        let until_serving = async {
            while self.readiness.query().await != EtcdReadiness::Serves {
                tokio::time::sleep(FIRST_START_POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            status = child.wait() => return status.map(Some).map_err(GuardError::Lost),
            () = until_serving => {}
        }

        etcd::stop(&mut child, &self.state.markers.data()).await;
        while let Err(error) = self.mark(true) {
            self.back_off(Phase::Refused, error).await;
        }
        Ok(None)
    }
}
