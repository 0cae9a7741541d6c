//! Derives from the status what an operator of release 08effe3 does not publish in a decision.

use quorate_backup::pod::REFUSED;
use quorate_plan::{
    MemberName,
    status::{ClusterStatus, MemberStatus},
};

use crate::platform::decision::PublishedLosses;

/// Counts the members that respond as survivors. Any other member has to be `named`.
pub(super) fn losses(status: &ClusterStatus, named: Option<&str>) -> PublishedLosses {
    let survives = |member: &&MemberStatus| member.raft_index.is_some() || named == Some(&member.name);
    let (survivors, lost): (Vec<_>, Vec<_>) = status.members.iter().partition(survives);
    PublishedLosses {
        survivors: survivors.into_iter().map(|member| (MemberName(member.name.clone()), None)).collect(),
        lost: lost
            .into_iter()
            .map(|member| member.message.as_ref().unwrap_or(&member.name).clone())
            .collect(),
    }
}

/// Returns why the requested restore cannot succeed.
pub(super) fn restore_refused(status: &ClusterStatus) -> Option<String> {
    status
        .operation
        .as_ref()
        .map(|operation| operation.reason.clone())
        .filter(|reason| reason.contains(REFUSED))
}
