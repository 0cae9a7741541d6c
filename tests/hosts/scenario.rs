//! The scenario on five hosts, two of which are spares most of the time.

use quorate_test::{
    hosts::Hosts,
    scenario::{Setup, hosts::HOSTS, rejected_edit, run, run_alone, unread},
    tag,
};

#[tag(slow)]
#[test]
fn plain_text_with_passwords() {
    run(&mut Hosts::prepare(HOSTS), Setup { tls: false, auth: true });
}

#[tag(soak, alone)]
#[test]
fn tls_with_authentication_is_quiet() {
    run_alone(&mut Hosts::prepare(HOSTS));
}

#[tag(soak)]
#[test]
fn tls_without_authentication() {
    run(&mut Hosts::prepare(HOSTS), Setup { tls: true, auth: false });
}

/// This is also the gate's run with TLS and authentication.
#[tag(gate, slow)]
#[test]
fn a_rejected_edit_reaches_no_member() {
    rejected_edit::run(&mut Hosts::prepare(HOSTS));
}

#[tag(soak)]
#[test]
fn a_recovery_takes_nothing_unread_for_empty() {
    unread::run(&mut Hosts::prepare(HOSTS));
}
