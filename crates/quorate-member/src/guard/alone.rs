//! A member that goes on alone, from the one volume that is left of its cluster: it has to forget the others first.
//!
//! That takes a start of its own, at which nobody reaches etcd, and only after that the volume is marked. Without the mark it
//! is done again, whatever failed; to do it to an etcd that was reached would lose writes that it acknowledged, and the members
//! that joined it.

use std::process::ExitStatus;

use super::{
    command, etcd,
    judge::Owner,
    protocol::Phase,
    run::{FIRST_START_POLL_INTERVAL, Guard, GuardError, Ready},
};
use crate::Word;

impl Guard {
    /// Whether the member still has to: as long as the mark on its volume is that of its life before.
    pub(super) fn goes_on_alone(&self) -> bool {
        let assignment = &self.state.assignment;
        let before = matches!(self.state.markers.owner(), Owner::Marked(mark) if mark.uid != assignment.uid);
        assignment.alone && before
    }

    /// Runs etcd until it serves without the other members, ends it, and marks the volume; gives how etcd ended if it did so
    /// before that.
    pub(super) async fn forget_others(&self, ready: &Ready) -> Result<Option<ExitStatus>, GuardError> {
        tracing::info!("no other volume of its cluster is left: etcd forgets the other members first");
        let mut flags = self.flags(ready, &command::within(&self.addresses));
        flags.push("--force-new-cluster=true".to_owned());
        let mut child = etcd::spawn(&self.etcd, &flags).map_err(|source| self.not_run(source))?;
        self.state.show(Phase::Running, None);
        let serves = async {
            while self.readiness.word().await != Word::Serves {
                tokio::time::sleep(FIRST_START_POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            ended = child.wait() => return ended.map(Some).map_err(GuardError::Lost),
            () = serves => {}
        }
        etcd::end(&mut child, &self.state.markers.data()).await;
        while let Err(why) = self.mark(true) {
            self.rest(Phase::Refused, why).await;
        }
        Ok(None)
    }
}
