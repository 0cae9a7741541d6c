//! Runs a reconcile function on kube's [`applier`], which merges repeated requests for a key, never reconciles
//! a key twice at once, limits concurrency and schedules retries.
//!
//! `Controller` is a wrapper around `applier` that passes objects from a reflector. A reflector does not see
//! the operator's own writes, so the reconcile functions get a key and read the [caches](crate::cache) instead.

use std::{collections::HashMap, convert::Infallible, sync::Arc, time::Duration};

use futures::{
    FutureExt, StreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use kube::{
    Resource,
    core::{ObjectMeta, PartialObjectMeta, PartialObjectMetaExt},
    runtime::{
        controller::{Action, Config, applier},
        reflector::{self, ObjectRef},
        watcher::Event,
    },
};
use parking_lot::Mutex;
use quorate_api::EtcdCluster;
use quorate_telemetry::{last_error::LastError, metrics::Metrics};
use tokio::sync::mpsc;
use tracing::{Instrument, info_span, warn};

use super::{
    backoff::BackOff,
    slots::{Slots, max_in_progress},
};
use crate::{
    api_server::terminating_namespaces::SKIP_DURATION,
    cache::store::{Identity, Key},
    error::KubernetesError,
};

/// The retry delays after failed reconciliations.
const BACKOFF: BackOff = BackOff { first: Duration::from_millis(400), longest: Duration::from_secs(15) };

/// The result of a reconciliation: the delay after which to repeat it, or `None` to wait for a change.
pub(super) type Requeue = Result<Option<Duration>, KubernetesError>;

/// A key in the form of an object, which `applier` requires. The kind is arbitrary.
type Request = PartialObjectMeta<EtcdCluster>;

/// The settings of a controller.
pub(super) struct Controller<'c> {
    /// The controller's name in logs and metrics.
    name: &'static str,
    /// The number of [`Slots`].
    workers: usize,
    metrics: Option<&'c Metrics>,
}

impl<'c> Controller<'c> {
    /// Creates a controller that exports no metrics.
    pub(super) fn new(name: &'static str) -> Self {
        Self { name, workers: 8, metrics: None }
    }

    /// Sets the number of [`Slots`].
    pub(super) fn workers(self, workers: usize) -> Self {
        Self { workers, ..self }
    }

    /// Exports the controller's queue length, wait times and results.
    pub(super) fn metrics(self, metrics: &'c Metrics) -> Self {
        Self { metrics: Some(metrics), ..self }
    }

    /// Reconciles each key that `due` yields, until `due` ends.
    pub(super) async fn run(
        self,
        due: BoxStream<'c, Key>,
        reconcile: &'c (dyn Fn(Key) -> BoxFuture<'c, Requeue> + Sync),
    ) {
        let name = self.name;
        let metrics = self.metrics.map(Metrics::operator);

        // `applier` skips a request that is not in this store, so it holds each key until its turn comes.
        let (scheduled, mut writer) = reflector::store::<Request>();
        writer.apply_watcher_event(&Event::InitDone);
        let writer = &Mutex::new(writer);

        let waiting = &Mutex::new(HashMap::new());
        let failures = &Failures::default();
        let slots = &Slots::new(self.workers);
        let requeue = move |key: &Key, delay: Duration| {
            writer.lock().apply_watcher_event(&Event::Apply(request(key)));
            Action::requeue(delay)
        };

        let requests = due.map(move |key| {
            writer.lock().apply_watcher_event(&Event::Apply(request(&key)));
            let reference = ObjectRef::<Request>::new(&key.name).within(&key.namespace);
            if let Some(metrics) = metrics {
                waiting.lock().entry(key).or_insert_with(|| metrics.waiting(name));
            }
            Ok::<_, Infallible>(reference)
        });

        let start = move |object: Arc<Request>, _: Arc<()>| {
            let key = Identity::from_metadata(object.meta()).key();
            writer.lock().apply_watcher_event(&Event::Delete(request(&key)));

            // Without a parent, because the span of `applier` names the arbitrary kind.
            let span = info_span!(parent: None, "reconcile", controller = name);
            let work = async move {
                let _slot = slots.acquire().await;
                waiting.lock().remove(&key);

                let result = match reconcile(key.clone()).await {
                    Err(error) if error.is_caused_by_deletion() => Ok(Some(SKIP_DURATION)),
                    result => result,
                };
                if let Some(metrics) = metrics {
                    metrics.reconciled(name, if result.is_ok() { "done" } else { "failed" });
                }

                let delay = failures.record(&key, result);
                Ok::<_, Infallible>(delay.map_or_else(Action::await_change, |delay| requeue(&key, delay)))
            };
            work.instrument(span).boxed()
        };

        let concurrency = max_in_progress(self.workers);
        let config = Config::default().concurrency(u16::try_from(concurrency).unwrap_or(u16::MAX));
        let mut results =
            applier(start, |_, never, _| match *never {}, Arc::new(()), scheduled, requests.boxed(), config)
                .boxed();
        while results.next().await.is_some() {
            // A reconciliation that finds nothing to do never awaits, and a resync runs thousands of them.
            tokio::task::yield_now().await;
        }
    }
}

/// The number of consecutive failures of each key, and its last error.
#[derive(Default)]
struct Failures(Mutex<HashMap<Key, (u32, LastError)>>);

impl Failures {
    /// Records the result of a reconciliation, and returns the delay until the next one.
    fn record(&self, key: &Key, result: Requeue) -> Option<Duration> {
        let mut failures = self.0.lock();
        match result {
            Ok(delay) => {
                failures.remove(key);
                delay
            }
            Err(error) => {
                let (count, last_error) = failures.entry(key.clone()).or_default();
                *count += 1;
                if last_error.is_new(&error.to_string()) {
                    warn!(object = %key, %error, "failed to reconcile; retrying");
                }
                Some(BACKOFF.after(*count, key))
            }
        }
    }
}

fn request(Key { namespace, name }: &Key) -> Request {
    let metadata =
        ObjectMeta { namespace: Some(namespace.clone()), name: Some(name.clone()), ..ObjectMeta::default() };
    metadata.into_response_partial()
}

/// Returns the keys that arrive on `changed`, merged with the keys that `resync` returns each time it is
/// called. It is called again as soon as it has returned, so it must wait.
pub(super) fn triggers<'t, F>(
    mut changed: mpsc::UnboundedReceiver<Key>,
    resync: impl FnMut() -> F + Send + 't,
) -> BoxStream<'t, Key>
where
    F: Future<Output = Vec<Key>> + Send + 't,
{
    let resync = stream::repeat_with(resync).then(std::convert::identity).flat_map(stream::iter);
    stream::select(stream::poll_fn(move |context| changed.poll_recv(context)), resync).boxed()
}

#[cfg(test)]
mod tests {
    use tokio::time::{sleep, timeout};

    use super::*;

    /// Runs a controller for an hour on the paused clock, and returns the names in the order in which their
    /// reconciliations started. `outcome` gets the name and how often it has started.
    async fn started(
        controller: Controller<'_>,
        requests: &[(u64, &'static str)],
        outcome: fn(&str, usize) -> Requeue,
    ) -> Vec<String> {
        let (log, running) = (&Mutex::new(Vec::new()), &Mutex::new(Vec::new()));
        let due = stream::iter(requests.to_vec()).then(|(delay, name)| async move {
            sleep(Duration::from_millis(100 * delay)).await;
            Key::new("ns", name)
        });
        let reconcile = |Key { name, .. }| {
            async move {
                assert!(!running.lock().contains(&name), "{name}");
                log.lock().push(name.clone());
                if name == "hangs" {
                    return std::future::pending().await;
                }
                running.lock().push(name.clone());
                sleep(Duration::from_secs(1)).await;
                running.lock().retain(|other| *other != name);
                outcome(&name, log.lock().iter().filter(|other| **other == name).count())
            }
            .boxed()
        };
        let run = controller.run(due.chain(stream::pending()).boxed(), &reconcile);
        assert!(timeout(Duration::from_secs(3600), run).await.is_err(), "the controller must keep running");
        log.lock().clone()
    }

    #[tokio::test(start_paused = true)]
    async fn changes_during_a_reconciliation_cause_exactly_one_more() {
        let requests = [(0, "a"), (1, "a"), (1, "a"), (1, "b")];
        assert_eq!(started(Controller::new("test"), &requests, |_, _| Ok(None)).await, ["a", "b", "a"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_hung_reconciliation_gives_up_its_worker() {
        let (controller, requests) = (Controller::new("test").workers(1), [(0, "hangs"), (1, "a")]);
        assert_eq!(started(controller, &requests, |_, _| Ok(None)).await, ["hangs", "a"]);
    }

    #[tokio::test(start_paused = true)]
    async fn failures_and_requeues_are_repeated_and_counted() {
        let metrics = Metrics::for_operator();
        let controller = Controller::new("test").workers(1).metrics(&metrics);
        let mut names = started(controller, &[(0, "fails"), (0, "waits")], |name, count| match name {
            _ if count == 3 => Ok(None),
            "fails" => Err(KubernetesError::Foreign { kind: "Pod", name: name.into() }),
            _ => Ok(Some(Duration::from_secs(60))),
        })
        .await;
        names.sort();
        assert_eq!(names, ["fails", "fails", "fails", "waits", "waits", "waits"]);
        let text = metrics.render().unwrap();
        for line in [
            r#"quorate_reconciles_total{controller="test",result="failed"} 2"#,
            r#"quorate_reconciles_total{controller="test",result="done"} 4"#,
            r#"quorate_queued{controller="test"} 0"#,
            r#"quorate_queue_wait_seconds_count{controller="test"} 2"#,
        ] {
            assert!(text.contains(line), "{line} is not in\n{text}");
        }
    }
}
