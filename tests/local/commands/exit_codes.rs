//! The table of exit codes in local mode.

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::binary,
    scenario::{Platform, exit_codes},
    tag,
    up::Up,
};

#[tag(soak)]
#[test]
fn an_exit_code_tells_whether_the_change_is_in_effect() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    Platform::create(&mut up, &["tls: {}"]);
    exit_codes::run(&up, 'L', |line| {
        if line == "@pause" {
            up.apply("tls: {}, paused: true", "");
        }
        None
    });
}
