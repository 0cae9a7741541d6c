//! The scenario on Kubernetes.

use quorate_test::{
    kubernetes::namespace::TestNamespace,
    scenario::{Platform, Setup, exit_codes, rejected_edit, run, run_alone},
    tag,
};

#[tag(oldest, slow)]
#[test]
fn plain_text_with_passwords() {
    run(&mut TestNamespace::new("quorate-scenario"), Setup { tls: false, auth: true });
}

#[tag(soak)]
#[test]
fn an_exit_code_tells_whether_the_change_is_in_effect() {
    let mut namespace = TestNamespace::new("quorate-exit-codes");
    Platform::create(&mut namespace, &["tls: {}"]);
    exit_codes::run(&namespace, 'K', |line| {
        if line == "@pause" {
            namespace.apply("demo", "size: 3\ntls: {}\npaused: true");
        }
        None
    });
}

#[tag(soak, alone)]
#[test]
fn tls_with_authentication_is_quiet() {
    run_alone(&mut TestNamespace::new("quorate-scenario"));
}

#[tag(soak)]
#[test]
fn tls_without_authentication() {
    run(&mut TestNamespace::new("quorate-scenario"), Setup { tls: true, auth: false });
}

/// This is also the gate's run with TLS and authentication.
#[tag(gate, slow)]
#[test]
fn a_rejected_edit_reaches_no_member() {
    rejected_edit::run(&mut TestNamespace::new("quorate-rejected-edit"));
}
