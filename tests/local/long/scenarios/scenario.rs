//! The cases of [`crate::scenario`] that run in the suite `scenarios`.

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::binary,
    scenario::{Setup, rejected_edit, run, unread},
    up::Up,
};

#[test]
fn plain_text_without_authentication() {
    run(&mut Up::prepare(&binary(Minor::V3_6), 3).without_root(), Setup { tls: false, auth: false });
}

#[test]
fn tls_with_authentication() {
    run(&mut Up::prepare(&binary(Minor::V3_6), 3).without_root(), Setup { tls: true, auth: true });
}

#[test]
fn tls_without_authentication() {
    run(&mut Up::prepare(&binary(Minor::V3_6), 3).without_root(), Setup { tls: true, auth: false });
}

#[test]
fn a_rejected_edit_reaches_no_member() {
    rejected_edit::run(&mut Up::prepare(&binary(Minor::V3_6), 3).without_root());
}

#[test]
fn a_recovery_takes_nothing_unread_for_empty() {
    unread::run(&mut Up::prepare(&binary(Minor::V3_6), 3).without_root());
}
