//! The cases of [`crate::scenario`] that run in the suite `e2e-scenarios`. TLS with authentication runs in
//! `e2e-portable`, `e2e-slow` and `e2e-cloud`.

use quorate_test::{
    kubernetes::namespace::TestNamespace,
    scenario::{Setup, run},
};

#[test]
fn plain_text_without_authentication() {
    run(&mut TestNamespace::new("quorate-scenario"), Setup { tls: false, auth: false });
}

#[test]
fn tls_without_authentication() {
    run(&mut TestNamespace::new("quorate-scenario"), Setup { tls: true, auth: false });
}
