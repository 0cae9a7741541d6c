//! Leader election and Events on a real API server. `tests/operator/leader_election` uses a fake one.

use std::{
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    process::{Child, Command, ExitStatus, Stdio},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt, TryStreamExt};
use k8s_openapi::api::{coordination::v1::Lease, core::v1::ConfigMap, events::v1::Event};
use kube::{
    Api, Client, Resource,
    api::{Patch, PatchParams, PostParams, WatchEvent, WatchParams},
};
use quorate_kubernetes::{
    api_server::client,
    events::{self, EventDraft, Kind},
    leader_election::{Elector, LeadershipLost},
};
use quorate_telemetry::metrics::Metrics;
use quorate_test::{HANG_TIMEOUT, kubernetes::namespace::TestNamespace};
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

/// Returns a client that counts its calls, like the operator's, and its metrics.
async fn connected() -> (Client, Arc<Metrics>) {
    let metrics = Arc::new(Metrics::for_operator());
    (client::connect(Arc::clone(&metrics)).await.unwrap(), metrics)
}

#[test]
fn a_released_lease_is_taken_over_and_stale_writes_are_rejected() {
    let namespace = TestNamespace::new("quorate-e2e-lease");
    namespace.wait_for(transfer_lease(namespace.kubectl.name()));
}

async fn transfer_lease(namespace: &str) {
    let (client, metrics) = connected().await;
    let leases: Api<Lease> = Api::namespaced(client.clone(), namespace);
    let elector = |name| Elector::new(client.clone(), namespace, "quorate", name, Arc::clone(&metrics));
    let (mut first, mut second) = (elector("a"), elector("b"));
    timeout(HANG_TIMEOUT, first.acquire()).await.unwrap();
    let waiting = tokio::spawn(async move {
        second.acquire().await;
        second
    });
    assert_eq!(first.lead(sleep(Duration::from_secs(5))).await, Ok(()));
    let lease = leases.get("quorate").await.unwrap();
    let spec = lease.spec.clone().unwrap();
    assert_eq!((spec.holder_identity.as_deref(), spec.lease_duration_seconds), (Some("a"), Some(15)));
    assert!(spec.renew_time > spec.acquire_time, "{spec:?}");

    first.release().await;
    let mut second = waiting.await.unwrap();
    assert_released(&leases, &lease).await;
    let spec = leases.get("quorate").await.unwrap().spec.unwrap();
    assert_eq!((spec.holder_identity.as_deref(), spec.lease_transitions), (Some("b"), Some(1)));

    // The server rejects a write based on a resourceVersion from before the takeover, as the fake one does.
    let version = lease.metadata.resource_version;
    let old = json!({ "metadata": { "resourceVersion": version }, "spec": { "holderIdentity": "a" } });
    let error = leases
        .patch("quorate", &PatchParams::default(), &Patch::Merge(old))
        .await
        .unwrap_err();
    assert!(matches!(&error, kube::Error::Api(status) if status.code == 409), "{error}");

    // The leader steps down when the holder is changed manually.
    let patch = json!({ "spec": { "holderIdentity": "somebody" } });
    leases
        .patch("quorate", &PatchParams::default(), &Patch::Merge(patch))
        .await
        .unwrap();
    let lost = timeout(HANG_TIMEOUT, second.hold()).await.unwrap();
    assert!(matches!(&lost, LeadershipLost::Taken { by, .. } if by == "somebody"), "{lost}");

    let text = metrics.render().unwrap();
    for part in [r#"verb="patch",kind="leases",code="200""#, r#"verb="patch",kind="leases",code="409""#] {
        assert!(text.contains(part), "{part} is not in\n{text}");
    }
}

/// Checks that the holder of `previous` released the Lease, so that the next holder did not have to wait for it
/// to expire.
async fn assert_released(leases: &Api<Lease>, previous: &Lease) {
    let holder = |lease: &Lease| lease.spec.as_ref().unwrap().holder_identity.clone().unwrap_or_default();
    let version = previous.metadata.resource_version.as_deref().unwrap();
    let mut changes = leases.watch(&WatchParams::default(), version).await.unwrap().boxed();
    loop {
        if let WatchEvent::Modified(lease) = changes.try_next().await.unwrap().expect("the holder changes")
            && holder(&lease) != holder(previous)
        {
            return assert_eq!(holder(&lease), "");
        }
    }
}

/// An operator process that is killed when the test ends.
struct Operator {
    child: Child,
    address: String,
}

impl Drop for Operator {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Operator {
    fn start(namespace: &str, identity: &str) -> Self {
        let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
        let child = Command::new(env!("CARGO_BIN_EXE_quorate"))
            .args(["operator", "--image", "quorate:test", "--namespace", namespace])
            .args(["--lease-namespace", namespace, "--identity", identity, "--http", &address])
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        Self { child, address }
    }

    fn get(&self, path: &str) -> String {
        let Ok(mut stream) = TcpStream::connect(&self.address) else {
            return String::new();
        };
        let host = &self.address;
        write!(stream, "GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n").unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        text
    }

    async fn until(&self, path: &str, expected: &str) {
        let start = Instant::now();
        loop {
            let error = self.get(path);
            if error.contains(expected) {
                return;
            }
            assert!(
                start.elapsed() < HANG_TIMEOUT,
                "{path} has no {expected:?} after {HANG_TIMEOUT:?}:\n{error}"
            );
            sleep(Duration::from_millis(20)).await;
        }
    }

    async fn wait_for_exit(&mut self) -> (ExitStatus, String) {
        let start = Instant::now();
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                let mut error = String::new();
                self.child.stderr.take().unwrap().read_to_string(&mut error).unwrap();
                return (status, error);
            }
            assert!(start.elapsed() < HANG_TIMEOUT, "the operator did not exit within {HANG_TIMEOUT:?}");
            sleep(Duration::from_millis(20)).await;
        }
    }
}

#[test]
fn of_two_operators_one_leads_and_the_other_takes_over() {
    let namespace = TestNamespace::new("quorate-e2e-operator");
    namespace.wait_for(take_over(namespace.kubectl.name()));
}

async fn take_over(namespace: &str) {
    let mut first = Operator::start(namespace, "first");
    first.until("/metrics", "\nquorate_leader 1\n").await;
    let mut second = Operator::start(namespace, "second");
    // A standby replica must be ready, or a rollout of the Deployment would never finish.
    second.until("/readyz", "200 OK").await;
    second.until("/healthz", "200 OK").await;
    sleep(Duration::from_secs(3)).await;
    second.until("/metrics", "\nquorate_leader 0\n").await;

    let leases: Api<Lease> = Api::namespaced(connected().await.0, namespace);
    let lease = leases.get("quorate").await.unwrap();
    let pid = rustix::process::Pid::from_child(&first.child);
    rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
    let (status, error) = first.wait_for_exit().await;
    assert_eq!(status.code(), Some(0), "{error}");
    second.until("/metrics", "\nquorate_leader 1\n").await;
    assert_released(&leases, &lease).await;

    let patch = json!({ "spec": { "holderIdentity": "somebody" } });
    leases
        .patch("quorate", &PatchParams::default(), &Patch::Merge(patch))
        .await
        .unwrap();
    let (status, error) = second.wait_for_exit().await;
    assert_eq!(status.code(), Some(1), "{error}");
    assert!(error.contains("is no longer held by this replica (current holder: \"somebody\")"), "{error}");
}

#[test]
fn events_are_published_and_repetitions_become_a_series() {
    let namespace = TestNamespace::new("quorate-e2e-events");
    namespace.wait_for(events_of_an_object(namespace.kubectl.name()));
}

async fn events_of_an_object(namespace: &str) {
    let (client, metrics) = connected().await;
    let objects: Api<ConfigMap> = Api::namespaced(client.clone(), namespace);
    let object = serde_json::from_value(json!({ "metadata": { "name": "demo" } })).unwrap();
    let object = objects.create(&PostParams::default(), &object).await.unwrap();
    let (queue, sender) = events::channel(client.clone(), "pod-1", Arc::clone(&metrics));
    let sending = tokio::spawn(sender.run());
    let draft = |note: &str| EventDraft {
        kind: Kind::Warning,
        reason: "MembersUnhealthy".into(),
        note: note.into(),
        action: "Degraded".into(),
    };
    for note in ["one is down", "another is down", "one is down", "one is down"] {
        queue.send(&object.object_ref(&()), None, draft(note));
    }
    drop(queue);
    sending.await.unwrap();
    let events: Api<Event> = Api::namespaced(client, namespace);
    let mut events: Vec<_> = events.list(&Default::default()).await.unwrap().items;
    events.retain(|event| event.regarding.as_ref().unwrap().uid == object.metadata.uid);
    events.sort_by(|a, b| b.note.cmp(&a.note));
    let reported: Vec<_> = events
        .iter()
        .map(|event| (event.note.as_deref().unwrap(), event.series.as_ref().map_or(1, |series| series.count)))
        .collect();
    assert_eq!(reported, [("one is down", 2), ("another is down", 1)]);
    assert_eq!(events[0].reporting_controller.as_deref(), Some("quorate"));
    assert_eq!(events[0].reporting_instance.as_deref(), Some("pod-1"));
    assert!(metrics.render().unwrap().contains("quorate_events_total{result=\"sent\"} 4"));
}
