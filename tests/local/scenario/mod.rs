//! The scenario in local mode.

mod observer;

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::binary,
    scenario::{Setup, rejected_edit, run, run_alone, unread},
    tag,
    up::Up,
};

#[tag(ordinary_user)]
#[test]
fn plain_text_with_passwords() {
    run(&mut Up::prepare(&binary(Minor::V3_6), 3).without_root(), Setup { tls: false, auth: true });
}

#[tag(gate, ordinary_user, alone)]
#[test]
fn tls_with_authentication_and_production_timers_is_quiet() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3).without_root();
    up.environment.push(("QUORATE_TEST_TIMERS".into(), "production".into()));

    run_alone(&mut up);
}

#[tag(soak, ordinary_user)]
#[test]
fn tls_without_authentication() {
    run(&mut Up::prepare(&binary(Minor::V3_6), 3).without_root(), Setup { tls: true, auth: false });
}

#[tag(soak, ordinary_user)]
#[test]
fn a_rejected_edit_reaches_no_member() {
    rejected_edit::run(&mut Up::prepare(&binary(Minor::V3_6), 3).without_root());
}

#[tag(gate, ordinary_user)]
#[test]
fn a_recovery_takes_nothing_unread_for_empty() {
    unread::run(&mut Up::prepare(&binary(Minor::V3_6), 3).without_root());
}
