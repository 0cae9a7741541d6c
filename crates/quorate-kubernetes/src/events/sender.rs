//! Sends Events to the API server from a queue that never blocks a reconcile pass.
//!
//! kube's recorder is not used because it treats Events with the same reason as duplicates and repeats the
//! first message.

use std::{collections::HashMap, sync::Arc, time::Duration};

use jiff::Timestamp;
use k8s_openapi::{
    api::{
        core::v1::ObjectReference,
        events::v1::{Event, EventSeries},
    },
    apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta},
};
use kube::{
    Api, Client,
    api::{Patch, PatchParams, PostParams},
};
use quorate_api::{CommonMetadata, EtcdCluster};
use quorate_telemetry::metrics::Metrics;
use serde_json::json;
use tokio::{
    sync::mpsc,
    time::{Instant, timeout},
};
use tracing::debug;

use super::draft::EventDraft;
use crate::render::common_metadata;

/// The queue capacity. The queue fills only during a serious failure, and then the first Events are enough.
const QUEUE_CAPACITY: usize = 256;
/// The timeout for sending one Event.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an identical Event counts as part of the same series, as in client-go.
const SERIES_WINDOW: Duration = Duration::from_secs(6 * 60);
/// The API server's size limit for a note, in bytes.
const MAX_NOTE_BYTES: usize = 1024;

/// A handle for queuing Events. Clones share the same queue.
#[derive(Debug, Clone)]
pub struct EventSender {
    queue: mpsc::Sender<QueuedEvent>,
    metrics: Arc<Metrics>,
}

#[derive(Debug)]
struct QueuedEvent {
    regarding: ObjectReference,
    metadata: CommonMetadata,
    draft: EventDraft,
    at: Timestamp,
}

impl EventSender {
    /// Queues an Event with the common metadata of `cluster`. If the queue is full, the Event is dropped and counted as dropped.
    pub fn send(&self, regarding: &ObjectReference, cluster: Option<&EtcdCluster>, draft: EventDraft) {
        let metadata = cluster.map(common_metadata::desired).unwrap_or_default();
        let event = QueuedEvent { regarding: regarding.clone(), metadata, draft, at: Timestamp::now() };
        if self.queue.try_send(event).is_err() {
            self.metrics.operator().event("dropped");
        }
    }
}

/// The task that sends queued Events.
pub struct Sender {
    client: Client,
    instance: String,
    metrics: Arc<Metrics>,
    queued: mpsc::Receiver<QueuedEvent>,
    recent: HashMap<(Option<String>, EventDraft), SentEvent>,
}

/// A recently sent Event.
struct SentEvent {
    name: String,
    count: i32,
    last: Instant,
}

/// Creates both ends of the Event queue. `instance` is the name of the operator's Pod.
pub fn channel(client: Client, instance: &str, metrics: Arc<Metrics>) -> (EventSender, Sender) {
    let (queue, queued) = mpsc::channel(QUEUE_CAPACITY);
    let handle = EventSender { queue, metrics: Arc::clone(&metrics) };
    let sender = Sender { client, instance: instance.to_owned(), metrics, queued, recent: HashMap::new() };
    (handle, sender)
}

impl Sender {
    /// Sends Events until the last [`EventSender`] is dropped. A failed Event is counted and not retried.
    pub async fn run(mut self) {
        while let Some(event) = self.queued.recv().await {
            let result = match timeout(SEND_TIMEOUT, self.send(&event)).await {
                Ok(Ok(())) => "sent",
                Ok(Err(error)) => {
                    debug!(error = error.to_string(), reason = event.draft.reason, "failed to send Event");
                    "failed"
                }
                Err(_) => "failed",
            };
            self.metrics.operator().event(result);
        }
    }

    async fn send(&mut self, event: &QueuedEvent) -> kube::Result<()> {
        let now = Instant::now();
        self.recent
            .retain(|_, original| now.duration_since(original.last) < SERIES_WINDOW);

        let namespace = event.regarding.namespace.as_deref().unwrap_or("default");
        let api: Api<Event> = Api::namespaced(self.client.clone(), namespace);

        let key = (event.regarding.uid.clone(), event.draft.clone());
        if let Some(original) = self.recent.get_mut(&key) {
            original.count = original.count.saturating_add(1);
            original.last = now;

            // Update the series only when the count doubles, so that flapping is visible but causes little
            // load.
            if !original.count.cast_unsigned().is_power_of_two() {
                return Ok(());
            }

            let series = EventSeries { count: original.count, last_observed_time: MicroTime(event.at) };
            let patch = Patch::Merge(json!({ "series": series }));
            match api.patch(&original.name, &PatchParams::default(), &patch).await {
                // The Event expired or was deleted, so start a new series.
                Err(kube::Error::Api(status)) if status.code == 404 => {}
                other => return other.map(|_| ()),
            }
        }

        let object = render(event, &self.instance);
        let name = object.metadata.name.clone().unwrap_or_default();
        api.create(&PostParams::default(), &object).await?;
        self.recent.insert(key, SentEvent { name, count: 1, last: now });
        Ok(())
    }
}

fn render(queued: &QueuedEvent, instance: &str) -> Event {
    let QueuedEvent { regarding, metadata, draft, at } = queued;
    let subject = regarding.name.as_deref().unwrap_or("quorate");
    let note_length = draft.note.floor_char_boundary(MAX_NOTE_BYTES);

    Event {
        action: Some(draft.action.clone()),
        event_time: Some(MicroTime(*at)),
        metadata: ObjectMeta {
            name: Some(format!("{subject}.{:x}", at.as_nanosecond())),
            namespace: regarding.namespace.clone(),
            labels: Some(metadata.labels.clone()),
            annotations: Some(metadata.annotations.clone()),
            ..ObjectMeta::default()
        },
        note: draft.note.get(..note_length).map(str::to_owned),
        reason: Some(draft.reason.clone()),
        regarding: Some(regarding.clone()),
        reporting_controller: Some("quorate".to_owned()),
        reporting_instance: Some(instance.to_owned()),
        type_: Some(draft.kind.name().to_owned()),
        ..Event::default()
    }
}
