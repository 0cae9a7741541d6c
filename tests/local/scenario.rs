//! The scenario in local mode.

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::binary,
    scenario::{Setup, run},
    tag,
    up::Up,
};

#[tag(ordinary_user)]
#[test]
fn plain_text_with_passwords() {
    run(&mut Up::prepare(&binary(Minor::V3_6), 3).without_root(), Setup { tls: false, auth: true });
}
