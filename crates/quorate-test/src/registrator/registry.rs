//! Access to etcd that is independent of the registrator under test.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Instant,
};

use etcd_client::{Client, ConnectOptions, EventType, GetOptions, PutOptions, WatchOptions};
use tokio::task::JoinHandle;

/// The test's etcd client.
#[derive(Clone)]
pub struct Registry {
    pub client: Client,
}

/// A change to a key, and the time at which it was observed.
#[derive(Debug, Clone)]
pub struct Change {
    pub key: String,
    /// The new value, or `None` if the key was deleted.
    pub value: Option<String>,
    pub at: Instant,
}

/// Records all changes under a prefix.
pub struct Watcher {
    changes: Arc<Mutex<Vec<Change>>>,
    task: JoinHandle<()>,
}

impl Registry {
    pub async fn connect(url: &str) -> Self {
        Self { client: Client::connect([url], None).await.unwrap() }
    }

    pub async fn login(url: &str, user: &str, password: &str) -> Self {
        let options = ConnectOptions::new().with_user(user, password);
        Self { client: Client::connect([url], Some(options)).await.unwrap() }
    }

    /// Returns the keys and values under a prefix.
    pub async fn all(&self, prefix: &str) -> BTreeMap<String, String> {
        let options = GetOptions::new().with_prefix();
        let response = self.client.kv_client().get(prefix, Some(options)).await.unwrap();
        response
            .kvs()
            .iter()
            .map(|kv| (kv.key_str().unwrap().into(), kv.value_str().unwrap().into()))
            .collect()
    }

    pub async fn keys(&self, prefix: &str) -> Vec<String> {
        self.all(prefix).await.into_keys().collect()
    }

    pub async fn value(&self, key: &str) -> Option<String> {
        let response = self.client.kv_client().get(key, None).await.unwrap();
        response.kvs().first().map(|kv| kv.value_str().unwrap().to_owned())
    }

    pub async fn lease_of(&self, key: &str) -> i64 {
        self.client.kv_client().get(key, None).await.unwrap().kvs()[0].lease()
    }

    pub async fn put(&self, key: &str, value: &str, lease: i64) {
        let options = PutOptions::new().with_lease(lease);
        self.client.kv_client().put(key, value, Some(options)).await.unwrap();
    }

    pub async fn delete(&self, key: &str) {
        self.client.kv_client().delete(key, None).await.unwrap();
    }

    /// Returns etcd's current revision, which increases with every write.
    pub async fn revision(&self) -> i64 {
        let response = self.client.kv_client().get("x", None).await.unwrap();
        response.header().unwrap().revision()
    }

    /// Returns the numbers of keys that a prefix has had at the revisions since `first`.
    pub async fn counts_since(&self, prefix: &str, first: i64) -> BTreeSet<i64> {
        let mut counts = BTreeSet::new();
        for revision in first..=self.revision().await {
            let options = GetOptions::new().with_prefix().with_revision(revision);
            counts.insert(self.client.kv_client().get(prefix, Some(options)).await.unwrap().count());
        }
        counts
    }

    pub async fn watch(&self, prefix: &str) -> Watcher {
        let options = WatchOptions::new().with_prefix();
        let mut stream = self.client.watch_client().watch(prefix, Some(options)).await.unwrap();

        let changes: Arc<Mutex<Vec<Change>>> = Arc::default();
        let task_changes = Arc::clone(&changes);
        let task = tokio::spawn(async move {
            while let Ok(Some(response)) = stream.message().await {
                let at = Instant::now();
                for event in response.events() {
                    let Some(kv) = event.kv() else {
                        continue;
                    };

                    let key = kv.key_str().unwrap().to_owned();
                    let value = match event.event_type() {
                        EventType::Put => Some(kv.value_str().unwrap().to_owned()),
                        EventType::Delete => None,
                    };
                    task_changes.lock().unwrap().push(Change { key, value, at });
                }
            }
        });

        Watcher { changes, task }
    }
}

impl Watcher {
    pub fn changes(&self) -> Vec<Change> {
        self.changes.lock().unwrap().clone()
    }

    /// Returns the keys that were deleted.
    pub fn deleted(&self) -> Vec<String> {
        self.changes()
            .into_iter()
            .filter(|change| change.value.is_none())
            .map(|change| change.key)
            .collect()
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.task.abort();
    }
}
