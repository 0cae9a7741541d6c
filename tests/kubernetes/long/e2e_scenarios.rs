//! The cases of [`crate::scenario`] that run in the suite `e2e-scenarios`. TLS with authentication runs in
//! `e2e-portable`, `e2e-slow` and `e2e-cloud`.

use quorate_test::{
    kubernetes::namespace::TestNamespace,
    scenario::{Platform, Setup, exit_codes, rejected_edit, run},
};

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

#[test]
fn plain_text_without_authentication() {
    run(&mut TestNamespace::new("quorate-scenario"), Setup { tls: false, auth: false });
}

#[test]
fn tls_without_authentication() {
    run(&mut TestNamespace::new("quorate-scenario"), Setup { tls: true, auth: false });
}

#[test]
fn a_rejected_edit_reaches_no_member() {
    rejected_edit::run(&mut TestNamespace::new("quorate-rejected-edit"));
}
