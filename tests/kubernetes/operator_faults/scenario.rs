//! A namespace with a cluster, the proxy for its operators, and the invariants that must always hold.

use std::{
    collections::BTreeSet,
    sync::Mutex,
    time::{Duration, Instant},
};

use etcd_client::{Client, GetOptions};
use kube::ResourceExt;
use quorate_test::{kubernetes::namespace::TestNamespace, load::connect};

use super::{observation::Observation, operator::Operator, proxy::Proxy, script::Script};

/// How often the cluster is observed.
const POLL_INTERVAL: Duration = Duration::from_millis(150);
/// How many keys `Scenario::write` adds.
const KEYS: usize = 20;

/// Managed peer and client TLS, as by default, plus the plain-text client port.
pub const TLS: &str = "size: 3\ntls: {peer: {mode: Managed}, client: {mode: Managed, plaintext: true}}";

/// The history against which the invariants are checked.
#[derive(Debug, Default)]
struct History {
    cluster_id: Option<u64>,
    /// The cluster ID from before a restore or recovery.
    former: Option<u64>,
    member_ids: BTreeSet<u64>,
    keys: usize,
}

impl History {
    fn assert_same_cluster(&mut self, id: u64, observed: &Observation) {
        if self.former == Some(id) {
            return;
        }

        let first = *self.cluster_id.get_or_insert(id);
        assert_eq!(id, first, "the cluster ID changed from {first:x} to {id:x}\n{observed:#?}");
    }
}

pub struct Scenario {
    pub namespace: TestNamespace,
    pub proxy: Proxy,
    history: Mutex<History>,
    started_at: Instant,
}

impl Scenario {
    /// Applies a plain-text cluster of three members. No operator is running yet.
    pub fn new(prefix: &str) -> Self {
        Self::with_spec(prefix, "size: 3")
    }

    /// Like `new`, with TLS. The test observes etcd through the plain-text client port.
    pub fn under_tls(prefix: &str) -> Self {
        Self::with_spec(prefix, TLS)
    }

    /// Like `new`, with another spec.
    pub fn with_spec(prefix: &str, spec: &str) -> Self {
        let namespace = TestNamespace::new(prefix);
        namespace.apply("demo", spec);
        Self { namespace, proxy: Proxy::start(), history: Mutex::default(), started_at: Instant::now() }
    }

    /// Starts an operator without leader election.
    pub fn operator(&self, script: Script) -> Operator {
        self.candidate(script, None)
    }

    /// Starts an operator, with leader election if it has an `identity`.
    pub fn candidate(&self, script: Script, identity: Option<&str>) -> Operator {
        self.candidate_for(&[self.namespace.kubectl.name()], script, identity)
    }

    /// Like `candidate`, for several namespaces. The scenario's namespace must come first.
    pub fn candidate_for(&self, namespaces: &[&str], script: Script, identity: Option<&str>) -> Operator {
        Operator::start(&self.proxy, namespaces, script, identity)
    }

    /// Prints a progress message.
    pub fn report(&self, description: &str) {
        println!(
            "{} {:.1} s: {description}",
            self.namespace.kubectl.name(),
            self.started_at.elapsed().as_secs_f64()
        );
    }

    /// Observes the cluster and asserts that its ID has not changed.
    pub fn observe(&self) -> Observation {
        let observed = Observation::take(&self.namespace);
        let mut history = self.history.lock().unwrap();

        if let Some(recorded_id) = observed.recorded() {
            history.assert_same_cluster(recorded_id, &observed);
            if let Some(etcd) = &observed.etcd {
                history.assert_same_cluster(etcd.cluster, &observed);
            }
        }

        if let Some(etcd) = &observed.etcd {
            history.member_ids.extend(etcd.members.iter().map(|(id, _, _)| id));
        }

        observed
    }

    /// Allows the cluster ID to change once.
    pub fn expect_another_cluster(&self) {
        let mut history = self.history.lock().unwrap();
        history.former = history.cluster_id.take();
    }

    /// Returns how many distinct member IDs have been observed.
    pub fn member_ids(&self) -> usize {
        self.history.lock().unwrap().member_ids.len()
    }

    /// Observes the cluster until `done` returns true.
    pub fn until(
        &self,
        description: &str,
        limit: Duration,
        mut done: impl FnMut(&Observation) -> bool,
    ) -> Observation {
        self.wait_until_consistent(limit, |observed| {
            if done(observed) {
                Vec::new()
            } else {
                vec![description.to_owned()]
            }
        })
    }

    /// Waits until the cluster has settled with `size` members.
    pub fn settled(&self, size: i64, limit: Duration) -> Observation {
        self.wait_until_consistent(limit, |observed| observed.deviations(size))
    }

    fn wait_until_consistent(
        &self,
        limit: Duration,
        mut wrong: impl FnMut(&Observation) -> Vec<String>,
    ) -> Observation {
        let start = Instant::now();
        loop {
            let observed = self.observe();
            let wrong = wrong(&observed);
            if wrong.is_empty() {
                return observed;
            }
            let words = wrong.join("\n");
            assert!(
                start.elapsed() < limit,
                "timed out after {limit:?}: {words}\n{}",
                self.diagnostics(&observed)
            );
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Requests the replacement of a member.
    pub fn replace(&self, name: &str) {
        let now = "quorate.dev/replace-requested=2026-01-01T00:00:00Z";
        self.namespace.kubectl.must(&["annotate", "etcdmember", name, now], "");
    }

    fn client(&self) -> Client {
        let observed = self.observe();
        let find = async {
            for address in &observed.addresses {
                let Some(mut client) = connect(address).await else {
                    continue;
                };
                if client.get("reach", None).await.is_ok() {
                    return Some(client);
                }
            }
            None
        };

        self.namespace
            .wait_for(find)
            .unwrap_or_else(|| panic!("no member responds\n{}", self.diagnostics(&observed)))
    }

    /// Writes keys that `assert_nothing_lost` later checks.
    pub fn write(&self) {
        let mut client = self.client();
        let first = self.history.lock().unwrap().keys;
        for number in first..first + KEYS {
            let put = client.put(format!("kept/{number:04}"), "a value", None);
            self.namespace
                .wait_for(put)
                .unwrap_or_else(|error| panic!("failed to write key {number}: {error}"));
        }
        self.history.lock().unwrap().keys = first + KEYS;
    }

    /// Asserts that all keys from `write` still exist.
    pub fn assert_nothing_lost(&self) {
        let options = GetOptions::new().with_prefix();
        let found = self
            .namespace
            .wait_for(self.client().get("kept/", Some(options)))
            .expect("a linearizable read");
        let written = self.history.lock().unwrap().keys;
        assert_eq!(found.kvs().len(), written, "written keys were lost");
    }

    fn diagnostics(&self, observed: &Observation) -> String {
        let output = |args: &[&str]| self.namespace.kubectl.run(args, "").out;
        let cluster = observed
            .cluster
            .as_ref()
            .map(|cluster| (cluster.annotations(), &cluster.status));
        format!(
            "{cluster:#?}\n{:x?}\n{}\n{}",
            observed.etcd,
            output(&["get", "etcdmembers,pods,pvc", "--output=wide"]),
            output(&["get", "events", "--sort-by=.lastTimestamp"]),
        )
    }
}
