//! Further cases of [`crate::adoption`].

use std::time::Duration;

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::binary,
    load::{Load, RATE},
    tag,
    up::Up,
};

#[tag(gate)]
#[test]
fn kill_9_at_any_moment_of_a_change_is_recovered_by_the_next_up() {
    let mut up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    let load = Load::start(&up.dir(), RATE);
    // The kill times differ between runs, to cover every step eventually. The printed seed identifies them.
    let seed = std::time::UNIX_EPOCH.elapsed().unwrap().subsec_nanos();
    println!("seed {seed}");
    let mut rng = fastrand::Rng::with_seed(seed.into());
    for size in [5, 3] {
        up.succeed(&["scale", &size.to_string()]);
        for _ in 0..12 {
            std::thread::sleep(Duration::from_millis(rng.u64(50..950)));
            up.kill();
            up.run();
        }
        up.wait_ready(size);
    }
    let outcome = load.finish();
    assert_eq!(outcome.lost, 0);
    assert_eq!(up.processes().len(), 3, "no orphaned process is left");
}
