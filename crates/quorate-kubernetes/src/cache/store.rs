//! An object cache that is fed by a watch and by the operator's own writes. It is never older than the
//! operator's last write.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    fmt,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

/// How long a deleted object's UID is remembered, so that a late response to a write cannot bring the object
/// back. Longer than the request deadline.
const TOMBSTONE_TTL: Duration = Duration::from_secs(60);

/// The namespace and name of an object.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Key {
    pub namespace: String,
    pub name: String,
}

impl Key {
    /// Creates a key.
    pub(crate) fn new(namespace: &str, name: &str) -> Self {
        Self { namespace: namespace.to_owned(), name: name.to_owned() }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// The metadata that identifies an object and its version.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Identity {
    pub namespace: String,
    pub name: String,
    /// The UID, which changes when an object is deleted and recreated.
    pub uid: String,
    /// The resourceVersion, which increases with every change. The Kubernetes API conventions guarantee this
    /// since 1.35, and it was already true of every API server backed by etcd.
    pub version: u64,
    /// Whether the object has a deletion timestamp.
    pub deleting: bool,
    /// The name of the object's cluster, from its label or, for an EtcdMember, from its spec.
    pub cluster: Option<String>,
}

impl Identity {
    /// Reads the identity from an object's metadata.
    pub(crate) fn from_metadata(meta: &kube::core::ObjectMeta) -> Self {
        let cluster = meta.labels.as_ref().and_then(|labels| labels.get(crate::labels::CLUSTER));
        Self {
            namespace: meta.namespace.clone().unwrap_or_default(),
            name: meta.name.clone().unwrap_or_default(),
            uid: meta.uid.clone().unwrap_or_default(),
            version: meta
                .resource_version
                .as_deref()
                .and_then(|text| text.parse().ok())
                .unwrap_or_default(),
            deleting: meta.deletion_timestamp.is_some(),
            cluster: cluster.cloned(),
        }
    }

    /// Returns the namespace and name.
    pub(crate) fn key(&self) -> Key {
        Key::new(&self.namespace, &self.name)
    }
}

/// The cached part of an object. A Pod, for example, has kilobytes of fields that the operator never reads.
pub(crate) trait View: Send + Sync + 'static {
    /// Returns the identity of the object.
    fn identity(&self) -> &Identity;

    /// Returns the key of the cluster that the object belongs to.
    fn cluster_key(&self) -> Option<Key> {
        let Identity { namespace, cluster, .. } = self.identity();
        cluster.as_ref().map(|cluster| Key::new(namespace, cluster))
    }
}

/// A cache of the objects of one kind. Readers get a shared, immutable snapshot of each object.
///
/// The mutex is synchronous. It guards only map operations and is never held across an await.
#[derive(Debug)]
pub(crate) struct Store<V> {
    inner: Mutex<Inner<V>>,
}

#[derive(Debug)]
struct Inner<V> {
    objects: BTreeMap<Key, Arc<V>>,
    /// An index by namespace and cluster, sorted by object name. A reconcile pass needs only a few of
    /// thousands of objects.
    by_cluster: BTreeMap<Key, Vec<Arc<V>>>,
    /// The UIDs of deleted objects, each with the watch's delete event once that has arrived. Until then the
    /// watch may still deliver an older state, and for a while afterwards so may the response to a write.
    deleted: HashMap<String, Option<Tombstone>>,
    /// The objects that the operator wrote since the current list began. The list may predate these writes.
    written: HashSet<Key>,
}

/// A delete event from a watch. A watch also reports a deletion when an object loses the selected label.
#[derive(Debug)]
struct Tombstone {
    received: Instant,
    /// The event's resourceVersion. A read at this version or later proves that the object still exists.
    version: u64,
}

impl<V> Default for Store<V> {
    fn default() -> Self {
        Self {
            inner: Mutex::new(Inner {
                objects: BTreeMap::new(),
                by_cluster: BTreeMap::new(),
                deleted: HashMap::new(),
                written: HashSet::new(),
            }),
        }
    }
}

impl<V: View> Inner<V> {
    /// Inserts an object, replacing any object with the same key.
    fn insert(&mut self, view: V) {
        let key = view.identity().key();
        self.remove(&key);

        let view = Arc::new(view);
        if let Some(cluster) = view.cluster_key() {
            let siblings = self.by_cluster.entry(cluster).or_default();
            let index = siblings.partition_point(|object| object.identity().name < key.name);
            siblings.insert(index, Arc::clone(&view));
        }
        self.objects.insert(key, view);
    }

    fn remove(&mut self, key: &Key) {
        let Some(old) = self.objects.remove(key) else {
            return;
        };
        let Some(cluster) = old.cluster_key() else {
            return;
        };

        if let Some(siblings) = self.by_cluster.get_mut(&cluster) {
            siblings.retain(|object| !Arc::ptr_eq(object, &old));
            if siblings.is_empty() {
                self.by_cluster.remove(&cluster);
            }
        }
    }
}

impl<V: View> Store<V> {
    /// Locks the objects. Changes through the guard are not visible to [`Self::for_cluster`].
    pub(crate) fn lock(&self) -> MappedMutexGuard<'_, BTreeMap<Key, Arc<V>>> {
        MutexGuard::map(self.inner.lock(), |inner| &mut inner.objects)
    }

    /// Returns the object with this namespace and name.
    pub(crate) fn get(&self, namespace: &str, name: &str) -> Option<Arc<V>> {
        self.lock().get(&Key::new(namespace, name)).cloned()
    }

    /// Returns the objects of a cluster, sorted by name.
    pub(crate) fn for_cluster(&self, namespace: &str, cluster: &str) -> Vec<Arc<V>> {
        self.inner
            .lock()
            .by_cluster
            .get(&Key::new(namespace, cluster))
            .cloned()
            .unwrap_or_default()
    }

    /// Returns the keys of all objects.
    pub(crate) fn keys(&self) -> Vec<Key> {
        self.lock().keys().cloned().collect()
    }

    /// Returns the sorted keys of the clusters that have objects.
    pub(crate) fn clusters(&self) -> Vec<Key> {
        self.inner.lock().by_cluster.keys().cloned().collect()
    }

    /// Returns the number of objects.
    pub(crate) fn len(&self) -> usize {
        self.lock().len()
    }

    /// Records the response to one of the operator's own writes.
    pub(crate) fn wrote(&self, view: V) {
        let key = view.identity().key();
        self.inner.lock().written.insert(key);
        self.learn(view);
    }

    /// Records a state of an object. Returns `false` and ignores the state if it is not newer than the cached
    /// state, or if the object is known to be deleted.
    pub(crate) fn learn(&self, view: V) -> bool {
        let mut inner = self.inner.lock();
        let identity = view.identity();

        match inner.deleted.get(&identity.uid) {
            Some(Some(tombstone)) if identity.version >= tombstone.version => {
                inner.deleted.remove(&identity.uid);
            }
            Some(_) => return false,
            None => {}
        }

        if let Some(cached) = inner.objects.get(&identity.key())
            && cached.identity().uid == identity.uid
            && cached.identity().version >= identity.version
        {
            return false;
        }

        inner.insert(view);
        true
    }

    /// Removes an object that is known to be gone before the watch reports it, for example because the
    /// operator's own delete took effect immediately.
    pub(crate) fn forget(&self, identity: &Identity) {
        let mut inner = self.inner.lock();
        let key = identity.key();

        if let Some(cached) = inner.objects.get(&key)
            && cached.identity().uid == identity.uid
        {
            inner.remove(&key);
            inner.written.remove(&key);
        }

        inner.deleted.entry(identity.uid.clone()).or_default();
    }

    /// Records a delete event from the watch.
    pub(crate) fn deleted(&self, identity: &Identity) {
        self.forget(identity);

        let mut inner = self.inner.lock();
        let now = Instant::now();
        let tombstone = Tombstone { received: now, version: identity.version };
        inner.deleted.insert(identity.uid.clone(), Some(tombstone));

        inner.deleted.retain(|_, tombstone| {
            tombstone
                .as_ref()
                .is_none_or(|tombstone| now.duration_since(tombstone.received) < TOMBSTONE_TTL)
        });
    }

    /// Marks the start of a list of one namespace, or of all namespaces.
    pub(crate) fn begin_list(&self, namespace: Option<&str>) {
        self.inner
            .lock()
            .written
            .retain(|key| namespace.is_some_and(|namespace| namespace != key.namespace));
    }

    /// Records a complete list. Objects that are not in the list are removed, unless the operator wrote them
    /// after the list began. Returns the removed objects.
    pub(crate) fn replace(&self, namespace: Option<&str>, list: Vec<V>) -> Vec<Identity> {
        let listed: BTreeSet<Key> = list.iter().map(|view| view.identity().key()).collect();
        for view in list {
            self.learn(view);
        }

        let mut inner = self.inner.lock();
        let gone: Vec<Identity> = inner
            .objects
            .iter()
            .filter(|(key, _)| namespace.is_none_or(|namespace| namespace == key.namespace))
            .filter(|(key, _)| !listed.contains(key) && !inner.written.contains(key))
            .map(|(_, view)| view.identity().clone())
            .collect();
        for object in &gone {
            inner.remove(&object.key());
        }

        gone
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Clone, PartialEq)]
    struct TestObject(Identity);

    impl View for TestObject {
        fn identity(&self) -> &Identity {
            &self.0
        }
    }

    fn test_object(name: &str, uid: &str, version: u64) -> TestObject {
        TestObject(Identity {
            namespace: "ns".into(),
            name: name.into(),
            uid: uid.into(),
            version,
            cluster: Some("demo".into()),
            ..Identity::default()
        })
    }

    #[test]
    fn short_lived_objects_leave_no_names_behind() {
        let (store, pod) = (Store::default(), test_object("demo-check-x7k2p", "u", 1));
        store.wrote(pod.clone());
        store.deleted(&pod.0);
        assert!(store.inner.lock().written.is_empty());
    }

    #[test]
    fn an_own_write_is_not_undone_by_an_older_event() {
        let store = Store::default();
        assert!(store.learn(test_object("a", "1", 7)));
        assert!(!store.learn(test_object("a", "1", 6)));
        assert_eq!(store.get("ns", "a"), Some(test_object("a", "1", 7).into()));
        assert!(store.learn(test_object("a", "2", 5)), "another UID is another object");
    }

    #[test]
    fn objects_are_indexed_by_their_current_cluster_label() {
        let store = Store::<TestObject>::default();
        let names = |cluster: &str| -> Vec<_> {
            store
                .for_cluster("ns", cluster)
                .iter()
                .map(|object| object.0.name.clone())
                .collect()
        };
        for (name, version) in [("b", 1), ("a", 2), ("c", 3), ("b", 4)] {
            store.learn(test_object(name, name, version));
        }
        assert_eq!(names("demo"), ["a", "b", "c"]);
        let mut moved = test_object("b", "b", 5);
        moved.0.cluster = Some("other".into());
        store.learn(moved.clone());
        assert_eq!((names("demo"), names("other")), (vec!["a".into(), "c".into()], vec!["b".into()]));
        moved.0.cluster = None;
        moved.0.version = 6;
        store.learn(moved);
        store.forget(&test_object("a", "a", 2).0);
        store.replace(Some("ns"), vec![test_object("b", "b", 6)]);
        assert!(names("demo").is_empty() && names("other").is_empty());
        assert_eq!(store.len(), 1);
    }

    #[test]
    fn users_of_one_name_in_two_namespaces_are_indexed_separately() {
        let user = |namespace: &str| {
            let user = serde_json::json!({
                "metadata": { "name": "app", "namespace": namespace, "uid": namespace },
                "spec": { "cluster": "demo", "clusterNamespace": "ns", "access": [] },
            });
            crate::cache::users::UserView::new(serde_json::from_value(user).unwrap())
        };
        let store = Store::default();
        store.replace(None, vec![user("ns"), user("guest")]);
        assert_eq!(
            (store.clusters(), store.for_cluster("ns", "demo").len()),
            (vec![Key::new("ns", "demo")], 2)
        );
        store.deleted(&user("ns").identity);
        let names: Vec<_> = store.for_cluster("ns", "demo").iter().map(|user| user.name()).collect();
        assert_eq!(names, ["guest/app"]);
    }

    #[test]
    fn a_late_event_does_not_restore_a_deleted_object() {
        let store = Store::default();
        store.learn(test_object("a", "1", 7));
        store.forget(&test_object("a", "1", 7).0);
        assert!(!store.learn(test_object("a", "1", 8)));
        assert_eq!(store.get("ns", "a"), None);
        assert!(store.learn(test_object("a", "2", 9)));
        store.deleted(&test_object("a", "1", 8).0);
        assert_eq!(
            store.get("ns", "a"),
            Some(test_object("a", "2", 9).into()),
            "deleting the old object does not remove the new object"
        );
        store.deleted(&test_object("a", "2", 10).0);
        store.wrote(test_object("a", "2", 9));
        assert_eq!(store.get("ns", "a"), None, "the write response arrived after the delete event");
    }

    #[test]
    fn an_object_that_lost_its_label_is_found_again() {
        let store = Store::default();
        store.learn(test_object("a", "1", 7));
        // The delete event has the old object, with the resourceVersion of the change that removed the label.
        store.deleted(&test_object("a", "1", 8).0);
        assert!(!store.learn(test_object("a", "1", 7)));
        assert!(store.learn(test_object("a", "1", 8)), "a direct read finds the object");
        assert_eq!(store.get("ns", "a"), Some(test_object("a", "1", 8).into()));
    }

    #[test]
    fn a_list_removes_missing_objects_unless_they_were_written_meanwhile() {
        let store = Store::default();
        for object in [test_object("old", "1", 13), test_object("kept", "2", 4)] {
            store.wrote(object);
        }
        store.begin_list(Some("ns"));
        store.wrote(test_object("written", "3", 12));
        let gone = store.replace(Some("ns"), vec![test_object("kept", "2", 4)]);
        assert_eq!(gone.iter().map(|object| object.name.as_str()).collect::<Vec<_>>(), ["old"]);
        assert_eq!(store.keys().iter().map(|key| key.name.as_str()).collect::<Vec<_>>(), ["kept", "written"]);
        assert_eq!(store.for_cluster("ns", "demo").len(), 2);
        assert!(store.for_cluster("other", "demo").is_empty());
    }
}
