//! Replacing a cluster's data in a restore or recovery.

use super::builder::*;
use crate::{
    Admission, ClusterId, ClusterState, Data, Incarnation, PeerDomain, Process, Report, Successor, World,
};

/// Returns the member that receives the restored data.
fn next(serves: bool) -> Option<Incarnation> {
    Some(Incarnation {
        admission: Some(Admission { token: "new".into(), ..admission(ClusterState::New, [4]) }),
        process: Process::Running { since: ago(5) },
        data: Data { started: serves, present: serves },
        report: serves.then(|| Report { cluster_id: ClusterId(9), ..report(4, Some(4)) }),
        supervised: true,
        ..place(4)
    })
}

pub fn asked(world: World, member: Option<Incarnation>) -> World {
    world.with(|world| {
        world.domain = Some(PeerDomain("demo-peers.ns.svc".into()));
        world.desired.restores = true;
        world.successor = Some(Successor { member, waits_for_volume: false });
    })
}

fn gone(world: &mut World) {
    world.incarnations.clear();
}

#[test]
fn a_new_member_gets_the_data_and_takes_the_place_of_all_others() {
    let volume = |world: &mut World| {
        world.successor.as_mut().unwrap().waits_for_volume = true;
    };
    let misplaced = next(true).map(|one| Incarnation { misplaced: Some("other storage".into()), ..one });
    let emptied = next(true).map(|one| Incarnation { data: Data { started: true, present: false }, ..one });
    check([
        ("it is made first", asked(cluster(3, 3), None), "Reserve 4"),
        ("the others serve meanwhile", asked(cluster(3, 3), next(false)), "wait"),
        ("and are looked after", asked(cluster(3, 3).dead(2), next(false)), "Start 2"),
        ("they go once it serves", asked(cluster(3, 3), next(true)), "Discard 1, Discard 2, Discard 3"),
        ("the last of them", asked(cluster(1, 3), next(true)), "Discard 1"),
        ("it is the cluster then", asked(cluster(3, 3), next(true)).no_quorum().with(gone), "RecordFormed"),
        ("it is made otherwise", asked(cluster(3, 3), misplaced), "Discard 4"),
        ("it lost the data", asked(cluster(3, 3), emptied), "Discard 4"),
        ("without a quorum, too", asked(cluster(3, 3).no_quorum(), None), "Reserve 4"),
        (
            "one of them has the data",
            asked(cluster(3, 3).no_quorum(), next(false)).with(volume),
            "Discard 1, Discard 2, Discard 3",
        ),
        (
            "their volumes are free",
            asked(cluster(3, 3), next(false)).no_quorum().with(gone).with(volume),
            "wait",
        ),
    ]);
    asked(cluster(3, 3), next(false)).waits_for("to load the restored data");
}
