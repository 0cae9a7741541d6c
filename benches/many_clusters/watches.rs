//! The benchmark's own watches on the API server.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use futures::{StreamExt, TryStreamExt};
use k8s_openapi::api::{
    coordination::v1::Lease,
    core::v1::{ConfigMap, PersistentVolumeClaim, Pod},
};
use kube::{
    Api, Client, Resource, ResourceExt,
    api::{ApiResource, DynamicObject},
    runtime::{WatchStreamExt, watcher},
};
use quorate_api::{EtcdBackup, EtcdCluster, EtcdMember};
use tokio::{
    sync::{broadcast, mpsc},
    task::JoinSet,
};

use crate::NAMESPACE;

/// The number of events that a slow reader may lag behind. Events are normally processed as they arrive.
const BACKLOG: usize = 65_536;
/// The time allowed for creating or backing up all clusters.
const CREATE_TIMEOUT: Duration = Duration::from_secs(1200);
/// The time allowed for the operator to react to an edit. Only an overloaded machine comes close to it.
const EDIT_TIMEOUT: Duration = Duration::from_secs(60);

/// A watch event.
#[derive(Debug, Clone)]
pub struct WatchEvent {
    /// Whether the object was deleted.
    pub deleted: bool,
    /// When the event was received.
    pub at: Instant,
    pub object: Arc<DynamicObject>,
}

impl WatchEvent {
    pub fn kind(&self) -> &str {
        self.object.types.as_ref().map_or("", |types| &types.kind)
    }

    /// Returns whether a condition of the object is True.
    pub fn is(&self, condition: &str) -> bool {
        has_condition(&self.object, condition)
    }

    /// Returns the field at a JSON pointer.
    pub fn field(&self, pointer: &str) -> Option<&serde_json::Value> {
        self.object.data.pointer(pointer)
    }
}

fn has_condition(object: &DynamicObject, condition: &str) -> bool {
    let conditions = object.data.pointer("/status/conditions").and_then(|list| list.as_array());
    conditions
        .into_iter()
        .flatten()
        .any(|item| item["type"] == condition && item["status"] == "True")
}

/// The watches, and the latest version of each object.
pub struct Watches {
    events: broadcast::Sender<WatchEvent>,
    latest: Mutex<HashMap<(String, String), Arc<DynamicObject>>>,
}

impl Watches {
    /// Starts the watches. Every event is also sent to `kubelet`, which must not miss any.
    pub fn start(
        tasks: &mut JoinSet<()>,
        client: &Client,
        kubelet: mpsc::UnboundedSender<WatchEvent>,
    ) -> Arc<Self> {
        let watches = Arc::new(Self { events: broadcast::channel(BACKLOG).0, latest: Mutex::default() });
        for kind in [
            ApiResource::erase::<EtcdCluster>(&()),
            ApiResource::erase::<EtcdBackup>(&()),
            ApiResource::erase::<EtcdMember>(&()),
            ApiResource::erase::<Pod>(&()),
            ApiResource::erase::<PersistentVolumeClaim>(&()),
            ApiResource::erase::<ConfigMap>(&()),
            ApiResource::erase::<Lease>(&()),
        ] {
            let api = Api::<DynamicObject>::namespaced_with(client.clone(), NAMESPACE, &kind);
            tasks.spawn(Arc::clone(&watches).follow(api, kubelet.clone()));
        }
        watches
    }

    async fn follow(self: Arc<Self>, api: Api<DynamicObject>, kubelet: mpsc::UnboundedSender<WatchEvent>) {
        let mut events = watcher(api, watcher::Config::default()).default_backoff().boxed();
        loop {
            let (gone, object) = match events.try_next().await {
                Ok(Some(watcher::Event::Apply(object) | watcher::Event::InitApply(object))) => {
                    (false, object)
                }
                Ok(Some(watcher::Event::Delete(object))) => (true, object),
                Ok(Some(_)) | Err(_) => continue,
                Ok(None) => return,
            };
            let seen = WatchEvent { deleted: gone, at: Instant::now(), object: Arc::new(object) };
            let key = (seen.kind().to_owned(), seen.object.name_any());
            let mut latest = self.latest.lock().unwrap();
            if gone {
                latest.remove(&key);
            } else {
                latest.insert(key, Arc::clone(&seen.object));
            }
            drop(latest);
            let _ = kubelet.send(seen.clone());
            let _ = self.events.send(seen);
        }
    }

    /// Returns the latest version of an object.
    pub fn get(&self, kind: &str, name: &str) -> Option<Arc<DynamicObject>> {
        self.latest.lock().unwrap().get(&(kind.to_owned(), name.to_owned())).cloned()
    }

    /// Returns the sorted names of all objects of a kind.
    pub fn names(&self, kind: &str) -> Vec<String> {
        let latest = self.latest.lock().unwrap();
        let mut names: Vec<_> = latest
            .keys()
            .filter(|(one, _)| one == kind)
            .map(|(_, name)| name.clone())
            .collect();
        names.sort_unstable();
        names
    }

    /// Returns the number of objects of a kind for which a condition is True.
    pub fn count(&self, kind: &str, condition: &str) -> usize {
        let latest = self.latest.lock().unwrap();
        let objects = latest.iter().filter(|((one, _), _)| one == kind);
        objects.filter(|(_, object)| has_condition(object, condition)).count()
    }

    /// Waits until a condition is True for `count` objects of a kind. Returns `None` on timeout.
    pub async fn until(&self, kind: &str, condition: &str, count: usize) -> Option<Instant> {
        let start = Instant::now();
        while self.count(kind, condition) < count {
            if start.elapsed() > CREATE_TIMEOUT {
                return None;
            }
            // Counting thousands of objects takes CPU time from the operator.
            tokio::time::sleep(start.elapsed().div_f32(100.0).max(Duration::from_millis(20))).await;
        }
        Some(Instant::now())
    }

    /// Makes an edit and waits for the first matching event. Returns the time since just before the edit was
    /// sent, or `None` on timeout.
    pub async fn after(
        &self,
        edit: impl Future<Output = kube::Result<()>>,
        matches: impl Fn(&WatchEvent) -> bool,
    ) -> Option<Duration> {
        self.after_within(EDIT_TIMEOUT, edit, matches).await
    }

    /// Like [`Self::after`], with another timeout.
    pub async fn after_within(
        &self,
        timeout: Duration,
        edit: impl Future<Output = kube::Result<()>>,
        matches: impl Fn(&WatchEvent) -> bool,
    ) -> Option<Duration> {
        let mut events = self.events.subscribe();
        let start = Instant::now();
        edit.await.expect("the edit was rejected");
        let first = async {
            loop {
                if let Ok(seen) = events.recv().await
                    && matches(&seen)
                {
                    return seen.at;
                }
            }
        };
        match tokio::time::timeout(timeout, first).await {
            Ok(at) => Some(at.saturating_duration_since(start)),
            Err(_) => {
                eprintln!("no matching event within {timeout:?} of an edit");
                None
            }
        }
    }
}

pub fn uid(object: &DynamicObject) -> &str {
    object.meta().uid.as_deref().unwrap_or_default()
}
