//! Volumes that are full or nearly full. All members hold the same data, so their volumes fill up together.

use crate::{
    evidence,
    maintenance::quota,
    world::{Member, PlatformKind, Process, Space, World},
};

/// The space that etcd needs besides its database, in bytes: six WAL files of 64 MB, and small snapshots.
pub const VOLUME_OVERHEAD: u64 = 400 << 20;

/// Returns whether etcd has exited because its volume is full.
pub(crate) fn is_full(member: &Member) -> bool {
    matches!(&member.process, Process::Exited { log_tail: log, .. } if evidence::reports_full_disk(log))
}

/// Returns whether a fifth of the volume or less is left, and etcd could use that up before it reaches its quota.
fn is_nearly_full(member: &Member) -> bool {
    let Some(Space { total, available }) = member.resources.space else {
        return false;
    };

    let needed = quota(&member.options).map_or(u64::MAX, |quota| quota.cast_unsigned() + VOLUME_OVERHEAD);
    available <= total / 5 && available < needed
}

/// Returns the warning for the `AtRisk` condition. It has no measurements, which would cause status updates.
pub(crate) fn warning(world: &World) -> Option<String> {
    let affected: Vec<_> = world
        .members
        .iter()
        .filter(|member| is_full(member) || is_nearly_full(member))
        .collect();

    let remedy = remedy(world, affected.first()?);
    let names = Vec::from_iter(affected.iter().map(|member| member.name.0.as_str())).join(", ");
    Some(format!("the volume of {names} is at least 80% full, and etcd exits on a full volume: {remedy}"))
}

/// Returns how to give a member more space.
pub(crate) fn remedy(world: &World, member: &Member) -> &'static str {
    match world.platform {
        PlatformKind::Kubernetes if member.ephemeral => "give the emptyDir more space",
        PlatformKind::Kubernetes => "expand the volumes by raising the storage request in spec.storage",
        PlatformKind::Hosts | PlatformKind::Local => "free space on the disk, or expand it",
    }
}
