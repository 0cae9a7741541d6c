//! What the status says about volumes that are full, broken or not attached yet.

use super::{builder::*, replacing::with_data_request};
use crate::{Blocker, Process, Space, World};

const MIB: u64 = 1 << 20;

fn on_kubernetes() -> World {
    cluster(3, 3).with(|world| {
        world.on_kubernetes("demo-peer");
        world.members.iter_mut().for_each(|member| member.supervised = true);
    })
}

fn warning(world: &World) -> Option<String> {
    world
        .status()
        .condition("AtRisk")
        .filter(|risk| risk.reason == "FillingUp")
        .map(|risk| risk.message.clone())
}

#[test]
fn a_volume_that_can_fill_up_is_reported_before_it_does() {
    let with = |world: World, total, available| {
        let space = Space { total: total * MIB, available: available * MIB };
        warning(&world.change(2, |member| member.resources.space = Some(space)))
    };
    assert_eq!(with(on_kubernetes(), 400, 81), None);
    assert!(
        with(on_kubernetes(), 400, 80)
            .unwrap()
            .ends_with("the storage request in spec.storage")
    );
    assert!(
        with(cluster(3, 3), 400, 80)
            .unwrap()
            .ends_with("free space on the disk, or expand it")
    );
    assert_eq!(with(cluster(3, 3), 100_000, 5_000), None, "etcd reaches its quota first");
}

#[test]
fn full_volumes_are_not_blamed_on_the_spec_or_the_member() {
    let full = |world: World, serial| world.exited(serial, 3, 1, "write wal: no space left on device");
    for world in [full(on_kubernetes(), 2), full(full(on_kubernetes().no_quorum(), 2), 3)] {
        world.waits_for("expand the volumes");
        let decision = world.decide();
        assert!(
            !decision.reason().contains("revert") && !decision.reason().contains("replace"),
            "{decision:?}"
        );
        assert!(warning(&world).is_some());
    }
}

#[test]
fn a_disk_that_is_being_attached_needs_only_time() {
    let attaching = |seconds| {
        on_kubernetes().change(2, |member| {
            member.process = Process::Blocked { reason: "not attached".into(), at: ago(seconds) };
            (member.blocker, member.report) = (Some(Blocker::Infrastructure), None);
        })
    };
    assert_eq!(attaching(400).change(3, outdated).condition("Progressing").reason, "Roll");
    assert!(!attaching(400).decide().reason().contains("replace"));
    attaching(600).waits_for("quorate replace");
}

#[test]
fn io_errors_call_for_a_new_pod_first() {
    let world = on_kubernetes().exited(2, 1, 1, "fdatasync: input/output error");
    world.waits_for(&format!("run `kubectl delete pod {}`", name(2)));
    assert!(
        !world
            .change(2, |member| member.ephemeral = true)
            .decide()
            .reason()
            .contains("kubectl")
    );
}

#[test]
fn the_switch_to_restored_data_is_no_loss_of_quorum() {
    let switching = |change: fn(&mut crate::Member)| {
        let mut successor = member(4, 4);
        change(&mut successor);
        let world = with_data_request(on_kubernetes(), None).no_quorum().with(|world| {
            world.list().clear();
            world.members.clear();
            world.successor.as_mut().unwrap().member = Some(successor);
        });
        (world.condition("QuorumLost"), world.condition("Available"))
    };
    let (lost, available) = switching(|_| {});
    assert_eq!((&*lost.status, &*available.status, &*available.reason), ("False", "False", "Forming"));
    let (lost, _) = switching(unready);
    assert!(
        lost.status == "True" && lost.message.ends_with("does not serve the restored data yet"),
        "{lost:?}"
    );
}
