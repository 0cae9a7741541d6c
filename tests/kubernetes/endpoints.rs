//! Watches the endpoints of the client Service, which must never include a member that is not serving.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::TryStreamExt;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::{Api, Client, ResourceExt, runtime::watcher};
use quorate_api::EtcdCluster;
use quorate_kubernetes::labels;
use quorate_test::{
    SECONDS,
    kubectl::WAIT_TIMEOUT,
    kubernetes::namespace::{TestNamespace, ready, runtime},
    load::connect,
};

#[derive(Debug, Default)]
struct EndpointHistory {
    /// The URLs of the ready endpoints, by EndpointSlice.
    now: BTreeMap<String, BTreeSet<String>>,
    /// The minimum number of ready endpoints since the last call of `EndpointWatch::min_ready`.
    min_ready: Option<usize>,
    /// How many times an endpoint became ready.
    became_ready: usize,
    /// Whether the endpoints that last became ready are still being checked.
    checking: bool,
    violations: Vec<String>,
}

impl EndpointHistory {
    fn urls(&self) -> BTreeSet<String> {
        self.now.values().flatten().cloned().collect()
    }
}

/// A watch on the client Service. It runs until the process exits.
pub struct EndpointWatch(Arc<Mutex<EndpointHistory>>);

impl EndpointWatch {
    /// Starts watching the client Service of the plain-text cluster `demo`, which need not exist yet.
    pub fn watch(namespace: &TestNamespace) -> Self {
        let seen: Arc<Mutex<EndpointHistory>> = Arc::default();
        let shared = Arc::clone(&seen);
        let namespace = namespace.kubectl.name().to_owned();
        std::thread::spawn(move || runtime().block_on(follow(&namespace, &shared)));
        Self(seen)
    }

    /// Returns the minimum number of ready endpoints since the previous call.
    pub fn min_ready(&self) -> usize {
        let mut seen = self.0.lock().unwrap();
        let now = seen.urls().len();
        seen.min_ready.replace(now).unwrap_or(now)
    }

    /// Waits until this many endpoints are ready and have been checked, so that the caller cannot remove a
    /// member during its check. The Service lags slightly behind the cluster's status.
    pub fn wait_for(&self, addresses: usize) {
        let start = std::time::Instant::now();
        let settled = |seen: &EndpointHistory| seen.urls().len() == addresses && !seen.checking;
        while !settled(&self.0.lock().unwrap()) {
            assert!(start.elapsed() < WAIT_TIMEOUT, "{:#?}", self.0.lock().unwrap());
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Asserts that every ready endpoint was a voter of a formed cluster, and that at least `at_least`
    /// endpoints became ready.
    pub fn assert_only_voters(&self, at_least: usize) {
        let seen = self.0.lock().unwrap();
        println!("{} addresses became ready in the client Service", seen.became_ready);
        assert!(seen.violations.is_empty(), "{:#?}", seen.violations);
        assert!(seen.became_ready >= at_least, "{seen:#?}");
    }
}

async fn follow(namespace: &str, seen: &Mutex<EndpointHistory>) {
    let client = Client::try_default().await.expect("KUBECONFIG selects a cluster");
    let clusters: Api<EtcdCluster> = Api::namespaced(client.clone(), namespace);
    let config = watcher::Config::default().labels("kubernetes.io/service-name=demo");
    let mut events = Box::pin(watcher(Api::<EndpointSlice>::namespaced(client, namespace), config));

    loop {
        let (slice, urls) = match events.try_next().await {
            Ok(Some(watcher::Event::Apply(slice) | watcher::Event::InitApply(slice))) => {
                (slice.name_any(), ready(&slice).into_iter().collect())
            }
            Ok(Some(watcher::Event::Delete(slice))) => (slice.name_any(), BTreeSet::new()),
            Ok(Some(_)) => continue,
            _ => {
                tokio::time::sleep(Duration::from_millis(200)).await;
                continue;
            }
        };

        let new: Vec<_> = {
            let mut seen = seen.lock().unwrap();
            let before = seen.urls();
            seen.now.insert(slice, urls);
            let now = seen.urls();
            seen.min_ready = seen.min_ready.map(|fewest| fewest.min(now.len()));
            let new: Vec<_> = now.difference(&before).cloned().collect();
            seen.became_ready += new.len();
            seen.checking = !new.is_empty();
            new
        };
        if new.is_empty() {
            continue;
        }

        // Check immediately, because a violation may last only a moment.
        let mut violations = Vec::new();
        let formed = clusters.get_opt("demo").await.expect("the request succeeds");
        if !formed.is_some_and(|item| item.annotations().contains_key(labels::FORMED)) {
            violations.push(format!("{new:?} are ready, but the cluster has not formed"));
        }
        for url in &new {
            match learner(url).await {
                Some(false) => {}
                Some(true) => violations.push(format!("{url} is ready, but is a learner")),
                None => violations.push(format!("{url} is ready, but does not respond")),
            }
        }

        let mut seen = seen.lock().unwrap();
        seen.violations.extend(violations);
        seen.checking = false;
    }
}

/// Returns whether a member is a learner, or `None` if it does not respond. The timeout allows for a busy
/// machine.
async fn learner(url: &str) -> Option<bool> {
    let ask = async {
        loop {
            if let Some(mut client) = connect(url).await
                && let Ok(status) = client.status().await
            {
                return status.is_learner();
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(SECONDS(30), ask).await.ok()
}
