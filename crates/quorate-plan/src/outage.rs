//! Finds out for how long running members have failed to elect a leader, where no kubelet reports that.

use jiff::Timestamp;

use crate::{Membership, PlatformKind, ProbeError, World};

/// Since when every observation has found the cluster without a quorum.
#[derive(Debug, Clone, Copy, Default)]
pub struct OutageClock(Option<Timestamp>);

impl OutageClock {
    /// Sets [`unready_since`](crate::Member::unready_since) for the members that say themselves that they do not serve. A member that is silent
    /// may be serving on the other side of a partition.
    pub fn observe(&mut self, world: &mut World, now: Timestamp) {
        let is_any_ready = world
            .members
            .iter()
            .filter_map(|member| member.report.as_ref())
            .any(|report| report.ready);
        let has_quorum = is_any_ready || matches!(world.membership, Membership::Known(_));
        if has_quorum || world.record.cluster_id.is_none() || world.platform == PlatformKind::Kubernetes {
            self.0 = None;
            return;
        }

        let since = *self.0.get_or_insert(now);
        let World { members, unresponsive, .. } = world;
        for member in members {
            let has_responded =
                member.report.is_some() || unresponsive.get(&member.name) == Some(&ProbeError::NoLeader);
            member.unready_since = has_responded.then_some(since);
        }
    }
}
