//! The cluster states that are measured.

use quorate_plan::{
    ClusterState, Contents, Member, Membership, Process, Record, World,
    fixtures::{admission, ago, cluster, learner, listed, member, none, reserved_member},
};

type WorldBuilder = fn(u64) -> World;

/// The name of each state, and a function that builds it for a desired cluster size.
pub const ALL: [(&str, WorldBuilder); 9] = [
    ("no members", |size| none(size.cast_signed())),
    ("bootstrap, members created", |size| bootstrapping(size, reserved_member)),
    ("bootstrap, members starting", |size| bootstrapping(size, |serial| starting(serial, size))),
    ("settled", |size| formed(size, size)),
    ("scale up by one", |size| formed(size - 1, size)),
    ("learner behind", |size| joining(size, 100)),
    ("learner caught up", |size| joining(size, 1000)),
    ("replacement: a voter lost its data", replacing),
    ("no quorum", without_quorum),
];

fn bootstrapping(size: u64, initial_member: impl Fn(u64) -> Member) -> World {
    let initial_members = (1..=size).map(|serial| Member { created: ago(1), ..initial_member(serial) });
    let record = Record { serial: size, ..Record::default() };
    World { record, members: initial_members.collect(), ..none(size.cast_signed()) }
}

fn starting(serial: u64, size: u64) -> Member {
    let admission = Some(admission(ClusterState::New, 1..=size));
    Member { admission, process: Process::Running { since: ago(1) }, report: None, ..member(serial, 1) }
}

/// Returns a cluster with `count` healthy voters and the desired size `size`.
fn formed(count: u64, size: u64) -> World {
    cluster(count, size.cast_signed())
}

/// Returns a cluster whose last member is a learner that has applied `applied_index` of 1,000 entries.
fn joining(size: u64, applied_index: u64) -> World {
    let mut world = formed(size - 1, size);
    let (listed, mut member) = learner(size);
    member.report.as_mut().unwrap().applied_index = applied_index;
    world.members.push(member);
    if let Membership::Known(list) = &mut world.membership {
        list.push(listed);
    }
    world
}

fn replacing(size: u64) -> World {
    let mut world = formed(size, size);
    let last = world.members.last_mut().unwrap();
    last.process = Process::Exited { at: ago(100), failures: 1, log_tail: "signal: killed".into() };
    last.data.contents = Contents::Absent;
    last.report = None;
    world
}

fn without_quorum(size: u64) -> World {
    let mut world = formed(size, size);
    world.members.iter_mut().for_each(|member| member.report = None);
    let unconfirmed_members = (1..=size).map(listed).collect();
    world.membership = Membership::Unknown { reason: "request timed out".into(), unconfirmed_members };
    world
}
