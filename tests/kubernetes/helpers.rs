//! A cluster with one key, and waits for its conditions.

use quorate_test::{SECONDS, kubernetes::namespace::TestNamespace};

use crate::migration::adoption::etcdctl;

/// Creates a ready cluster with one key.
pub fn cluster(prefix: &str, spec: &str) -> TestNamespace {
    let namespace = TestNamespace::new(prefix);
    namespace.apply("demo", spec);
    namespace.wait_ready("demo", 3);
    etcdctl(&namespace, &["put", "key", "kept"]);
    namespace
}

pub fn assert_key_is_kept(namespace: &TestNamespace) {
    assert_eq!(etcdctl(namespace, &["get", "key", "--print-value-only"]), "kept");
}

/// Waits until the reason and the message of a condition contain all of `expected`.
pub fn wait_for(namespace: &TestNamespace, condition: &str, expected: &[&str]) {
    namespace.wait("demo", &format!("{condition} has {expected:?}"), |status| {
        let Some(found) = status.condition(condition) else {
            return false;
        };

        let text = format!("{} {}: {}", found.status, found.reason, found.message);
        let is_match = expected.iter().all(|part| text.contains(part));
        if is_match {
            println!("{condition}={text}");
        }
        is_match
    });
}

/// Gives the operator time for a step that it must not take.
pub fn linger() {
    std::thread::sleep(SECONDS(8));
}
