//! Mutations of the version information that the planner observes.

use jiff::Timestamp;
use quorate_plan::{
    Report, Snapshot, SnapshotState, World,
    version::{Minor, transition},
};

use super::Mutation;

pub fn before(mutation: Mutation, world: &mut World, now: Timestamp) {
    let desired = world.desired.version;
    let arrived = world.members.iter().all(|member| member.version.minor() == desired.minor());
    let goes_down = world.members.iter().any(|member| member.version.minor() > desired.minor());
    match mutation {
        Mutation::SnapshotNotWaitedFor => {
            let taken = |to| Snapshot { to, state: SnapshotState::Taken { at: now } };
            world.snapshots = Minor::ALL.into_iter().map(taken).collect();
        }
        Mutation::RaftSnapshotsUnseen => reports(world, |report| {
            report.raft_snapshots = report.raft_snapshots.map(|_| 1);
        }),
        Mutation::DowngradeNotEnabled if goes_down => reports(world, |report| {
            report.downgrade = Some(desired.minor());
            report.cluster_version = report.cluster_version.map(|_| desired.minor());
            report.storage = report.cluster_version;
        }),
        Mutation::DowngradeForgotten if arrived => reports(world, |report| {
            report.downgrade = None;
            report.storage = Some(desired.minor());
        }),
        Mutation::RefusalIgnored => {
            for member in &mut world.members {
                if transition(member.version, desired).is_err() {
                    member.version = "3.6.16".parse().unwrap();
                }
            }
        }
        _ => {}
    }
}

fn reports(world: &mut World, change: impl FnMut(&mut Report)) {
    world
        .members
        .iter_mut()
        .filter_map(|member| member.report.as_mut())
        .for_each(change);
}
