//! Lists that span several pages.

use std::{fmt::Write, time::Instant};

use kube::api::ListParams;
use quorate_api::EtcdCluster;
use quorate_test::{
    SECONDS,
    kubernetes::namespace::{IN_PLAIN_TEXT, TestNamespace},
    tag,
};

use super::{proxy::Proxy, script::Script};

/// Two full pages and one more object.
const CLUSTERS: usize = 101;

/// Returns how many clusters have a status that is up to date with their spec.
fn reconciled(namespace: &TestNamespace) -> usize {
    let list = namespace
        .wait_for(namespace.api::<EtcdCluster>().list(&ListParams::default()))
        .expect("the request succeeds");
    let reconciled = |object: &&EtcdCluster| {
        object.status.as_ref().and_then(|status| status.observed_generation) == object.metadata.generation
    };
    list.items.iter().filter(reconciled).count()
}

#[tag(soak, no_operator)]
#[test]
fn clusters_on_later_pages_are_reconciled() {
    let namespace = TestNamespace::new("quorate-pages");
    let mut manifest = String::new();
    for n in 0..CLUSTERS {
        writeln!(
            manifest,
            "---\napiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata: {{name: c{n}}}\n\
             spec:\n  size: 3\n  paused: true\n  {IN_PLAIN_TEXT}"
        )
        .unwrap();
    }
    namespace.kubectl.must(&["create", "--filename", "-"], &manifest);
    let proxy = Proxy::start();
    let operator =
        super::operator::Operator::start(&proxy, &[namespace.kubectl.name()], Script::default(), None);
    let start = Instant::now();
    while reconciled(&namespace) < CLUSTERS {
        assert!(
            start.elapsed() < SECONDS(60),
            "only {} clusters have a status\n{}",
            reconciled(&namespace),
            operator.log()
        );
        std::thread::sleep(SECONDS(1) / 5);
    }
    let lists: Vec<_> = operator
        .connection
        .recorded()
        .into_keys()
        .filter(|path| path.contains("/etcdclusters?"))
        .collect();
    println!(
        "{CLUSTERS} clusters had a status after {:.1} s, from {lists:#?}",
        start.elapsed().as_secs_f64()
    );
    assert_eq!(lists.len(), 3, "{lists:#?}");
    assert!(lists.iter().all(|path| path.contains("limit=50")), "{lists:#?}");
    assert_eq!(lists.iter().filter(|path| path.contains("continue=")).count(), 2, "{lists:#?}");
}
