//! A survivor whose WAL lacks entries that its database has applied, as a power loss can leave a follower.

use std::fs;

use quorate_plan::version::Minor;
use quorate_test::{contents, etcd::binary, output::succeeds, tag, up::Up};

use crate::backups::{fill, restores::recover::recover, serve, with_client};

#[tag(soak)]
#[test]
fn a_survivor_whose_database_is_ahead_of_its_wal_is_recovered_with_every_key() {
    for minor in Minor::ALL {
        let mut up = Up::start(&binary(minor), 3);
        up.wait_ready(3);
        let (survivor, lost) = (up.leader(), up.followers());
        let wal = up
            .member_dir(&survivor)
            .join("data/member/wal/0000000000000000-0000000000000000.wal");
        let earlier = fs::read(&wal).unwrap();
        with_client(&up, fill);
        let written = with_client(&up, contents::all);
        assert_eq!(up.interrupt(), Some(0));
        fs::write(&wal, earlier).unwrap();
        lost.iter().for_each(|name| up.delete_data(name));

        succeeds(&recover(&up, &["--yes"]));

        serve(&mut up);
        assert_eq!(with_client(&up, contents::all), written, "etcd {minor}");
    }
}
