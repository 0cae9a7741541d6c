//! Quorate reconnects members through etcd's peer protocol, which is not an API, so every minor version is tested.

use quorate_plan::version::Minor;
use quorate_test::{etcd::binary, scenario::inactive_peers, tag, up::Up};

#[tag(soak, root)]
#[test]
fn members_change_although_etcd_has_marked_peers_as_inactive() {
    for minor in Minor::ALL {
        println!("etcd {minor}");
        inactive_peers::run(&mut Up::prepare(&binary(minor), 3), &[]);
    }
}
