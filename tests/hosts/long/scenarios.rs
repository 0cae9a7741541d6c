//! The cases of [`crate::scenario`] that run in the suite `scenarios`.

use quorate_test::{
    hosts::Hosts,
    scenario::{Setup, hosts::HOSTS, rejected_edit, run, unread},
};

#[test]
fn plain_text_without_authentication() {
    run(&mut Hosts::prepare(HOSTS), Setup { tls: false, auth: false });
}

#[test]
fn tls_with_authentication() {
    run(&mut Hosts::prepare(HOSTS), Setup { tls: true, auth: true });
}

#[test]
fn tls_without_authentication() {
    run(&mut Hosts::prepare(HOSTS), Setup { tls: true, auth: false });
}

#[test]
fn a_rejected_edit_reaches_no_member() {
    rejected_edit::run(&mut Hosts::prepare(HOSTS));
}

#[test]
fn a_recovery_takes_nothing_unread_for_empty() {
    unread::run(&mut Hosts::prepare(HOSTS));
}
