//! The number of requests that the operator sends to the API server. The counters cover all clusters, so these
//! tests run alone.

use std::{thread::sleep, time::Duration};

use quorate_test::{
    kubernetes::{
        namespace::{IN_PLAIN_TEXT, TestNamespace, secret, until_all_gone},
        operator,
    },
    tag,
    users::user,
};

/// Each member takes six writes: its EtcdMember, Secret, PVC and Pod, the PVC's release and the Pod's readiness gate. The
/// cluster takes three Secrets and their release, two Services, two PodDisruptionBudgets, two annotations, two Events and
/// five statuses.
#[tag(soak, alone)]
#[test]
fn creating_a_cluster_takes_at_most_37_writes() {
    for spec in ["size: 3".to_owned(), format!("size: 3\n{IN_PLAIN_TEXT}")] {
        until_all_gone();
        let namespace = TestNamespace::new("quorate-calls");
        let before = operator::calls(&namespace.kubectl);
        namespace.apply_spec("demo", &spec);
        namespace.wait_ready("demo", 3);
        let calls = operator::increases(&before, &operator::calls(&namespace.kubectl));
        assert!(operator::mutating(&calls) <= 37, "{spec}: {calls:?}");
    }
}

#[tag(soak, alone)]
#[test]
fn an_idle_cluster_skips_its_secrets_but_still_recreates_a_deleted_one() {
    const LIMIT: Duration = Duration::from_secs(780);
    until_all_gone();
    let namespace = TestNamespace::new("quorate-idle");
    namespace.apply_spec("demo", "size: 3\nauth: {mode: Enabled}");
    namespace
        .kubectl
        .must(&["apply", "--filename", "-"], &user("app", "{prefix: /app/, may: ReadWrite}"));
    namespace.wait("demo", "the user has a Secret", |status| {
        status.is("Ready") && secret(&namespace, "app-etcd").is_some()
    });
    let passes_and_reads = || {
        let metrics = operator::metrics(&namespace.kubectl);
        (
            operator::call_count(&metrics, "members"),
            operator::calls_in(&metrics)[&("get".into(), "secrets".into())],
        )
    };
    namespace.wait_up_to("demo", "a pass reads no Secret", LIMIT, |_| {
        let before = passes_and_reads();
        sleep(Duration::from_secs(30));
        let after = passes_and_reads();
        after.0 > before.0 && after.1 == before.1
    });
    assert!(namespace.status("demo").is("CertificatesReady"));

    let deleted = ["demo-client", &format!("{}-tls", namespace.follower())];
    namespace.kubectl.must(&["delete", "secret", deleted[0], deleted[1]], "");
    namespace.wait_up_to("demo", "the Secrets are recreated", LIMIT, |_| {
        sleep(Duration::from_secs(5));
        deleted.iter().all(|name| secret(&namespace, name).is_some())
    });
}
