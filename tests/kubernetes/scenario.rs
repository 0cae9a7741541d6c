//! The scenario on Kubernetes.

use quorate_test::{
    kubernetes::namespace::TestNamespace,
    scenario::{Setup, run},
    tag,
};

#[tag(oldest)]
#[test]
fn plain_text_with_passwords() {
    run(&mut TestNamespace::new("quorate-scenario"), Setup { tls: false, auth: true });
}
