//! Leader election with a coordination.k8s.io/v1 Lease, using the timings of client-go.
//!
//! The leader renews the Lease, and steps down if it has not succeeded for [`DEADLINE`], measured from before
//! the last successful write was sent. Another replica takes over once it has seen no change for [`TERM`] on
//! its own clock. Every update is conditional on the resourceVersion that was read, so no replica can take a
//! Lease that was renewed in the meantime. Only the verbs `get`, `create` and `patch` are used.

mod error;
mod verdict;
mod write;

use std::{
    future::Future,
    hash::{DefaultHasher, Hash, Hasher},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt, stream::FuturesUnordered};
use jiff::Timestamp;
use k8s_openapi::{
    api::coordination::v1::{Lease, LeaseSpec},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{
    Api, Client,
    api::{Patch, PatchParams, PostParams},
};
use serde_json::{Map, json};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tracing::{debug, info, warn};

use self::error::{CallError, call_error};
pub(crate) use self::verdict::evaluate;
pub use self::{
    error::LeadershipLost,
    verdict::{Record, Verdict},
};
use crate::labels;
use quorate_api::CommonMetadata;
use quorate_telemetry::{
    health::{Health, Unpublished},
    last_error::LastError,
    metrics::Metrics,
};

/// How long a Lease is valid after its last renewal.
pub const TERM: Duration = Duration::from_secs(15);
/// How long the leader continues without a renewal. The rest of the term is reserved for stopping.
pub const DEADLINE: Duration = Duration::from_secs(10);
/// How often the leader renews the Lease.
const RENEW_INTERVAL: Duration = Duration::from_secs(2);
/// The delay after a failed renewal, and the minimum delay between attempts to acquire the Lease. Including
/// the jitter of [`Elector::next_retry_delay`] and two requests, a released Lease is acquired within 2 s.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The delay before an unanswered request is sent again. Three requests fit within [`DEADLINE`].
const RESEND_AFTER: Duration = Duration::from_secs(3);
/// The delay before reading the Lease again after a conflict or a failed release.
const REREAD_DELAY: Duration = Duration::from_millis(100);
/// The timeout for releasing the Lease. The whole shutdown must finish within 2 s.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(1500);

/// A candidate in the leader election.
pub struct Elector {
    api: Api<Lease>,
    namespace: String,
    name: String,
    identity: String,
    /// The labels and annotations of the Lease.
    metadata: CommonMetadata,
    metrics: Arc<Metrics>,
    health: Arc<Health>,
    observed: Option<ObservedLease>,
    /// Whether `observed` may be outdated, so that the Lease must be read before the next write.
    is_stale: bool,
    /// When the last successful write that acquired or renewed the Lease was sent.
    renewed_at: Option<Instant>,
    /// Whether any write by this replica may have acquired the Lease.
    may_hold: bool,
    last_error: LastError,
    retries: u64,
}

/// The last observed state of the Lease.
struct ObservedLease {
    record: Record,
    /// When this state was first observed.
    at: Instant,
    /// The resourceVersion for the next write, or `None` if the Lease was deleted.
    version: Option<String>,
}

impl Elector {
    /// Creates a candidate for the Lease with this name. `identity` must be unique among the candidates.
    pub fn new(client: Client, namespace: &str, name: &str, identity: &str, metrics: Arc<Metrics>) -> Self {
        Self {
            api: Api::namespaced(client, namespace),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            identity: identity.to_owned(),
            metadata: CommonMetadata::default(),
            metrics,
            health: Arc::default(),
            observed: None,
            is_stale: true,
            renewed_at: None,
            may_hold: false,
            last_error: LastError::default(),
            retries: 0,
        }
    }

    /// Waits until this replica is the leader. Call [`Elector::hold`] or [`Elector::lead`] immediately
    /// afterwards, because nothing renews the Lease in between.
    pub async fn acquire(&mut self) {
        loop {
            match self.try_acquire().await {
                Ok(true) => {
                    info!(lease = self.label(), identity = self.identity, "acquired the leader lease");
                    self.last_error.settle();
                    self.metrics.operator().leader(true);
                    return;
                }
                Ok(false) => {
                    self.last_error.settle();
                }
                Err(error) => self.log_failure(&error),
            }

            sleep(self.next_retry_delay()).await;
        }
    }

    /// Renews the Lease until leadership is lost. The caller must then stop all leader work immediately.
    pub async fn hold(&mut self) -> LeadershipLost {
        let loss = self.renew_until_lost().await;

        self.renewed_at = None;
        self.is_stale = true;
        self.metrics.operator().leader(false);
        loss
    }

    async fn renew_until_lost(&mut self) -> LeadershipLost {
        loop {
            let Some(deadline) = self.renewed_at.map(|at| at + DEADLINE) else {
                return LeadershipLost::NotHeld(self.label());
            };

            // A suspended process resumes here after the deadline, with or without a response.
            let is_late = Instant::now() >= deadline;
            match timeout_at(deadline, self.renew_when_due()).await {
                Ok(Err(loss)) => return loss,
                Ok(Ok(())) if !is_late => {}
                Ok(Ok(())) | Err(_) => {
                    let reason = self
                        .last_error
                        .settle()
                        .unwrap_or_else(|| "the API server did not respond".to_owned());
                    return LeadershipLost::NotRenewed { lease: self.label(), reason };
                }
            }
        }
    }

    /// Runs `work` while renewing the Lease. The future is dropped if leadership is lost.
    ///
    /// # Errors
    /// Returns the reason that leadership was lost.
    pub async fn lead<F: Future>(&mut self, work: F) -> Result<F::Output, LeadershipLost> {
        let mut work = pin!(work);
        tokio::select! {
            biased;
            lost = self.hold() => Err(lost),
            output = &mut work => Ok(output),
        }
    }

    /// Releases the Lease so that another replica can acquire it immediately. Call this only after all leader
    /// work has stopped.
    pub async fn release(&mut self) {
        self.metrics.operator().leader(false);
        self.renewed_at = None;
        self.is_stale = true;
        if !self.may_hold {
            return;
        }

        match timeout(RELEASE_TIMEOUT, self.release_with_retries()).await {
            Ok(()) => info!(lease = self.label(), "released the leader lease"),
            Err(_) => warn!(
                lease = self.label(),
                "timed out releasing the leader lease; another replica can acquire it when it expires"
            ),
        }
    }

    async fn release_with_retries(&mut self) {
        while let Err(error) = self.try_release().await {
            debug!(
                lease = self.label(),
                error = error.to_string(),
                "failed to release the leader lease; retrying"
            );
            sleep(REREAD_DELAY).await;
        }

        self.may_hold = false;
    }

    async fn try_release(&mut self) -> Result<(), CallError> {
        self.read().await?;

        let Some(ObservedLease { record, version: Some(version), .. }) = &self.observed else {
            return Ok(());
        };
        if record.holder() != self.identity {
            return Ok(());
        }

        let spec = write::release(record, Timestamp::now());
        self.patch(&spec, version).await?;
        Ok(())
    }

    /// Makes one attempt to acquire the Lease, and returns whether it succeeded.
    async fn try_acquire(&mut self) -> Result<bool, CallError> {
        self.read().await?;

        let now = Instant::now();
        let record = self.observed.as_ref().map(|observed| &observed.record);
        let observed_at = self.observed.as_ref().map_or(now, |observed| observed.at);

        match evaluate(record, &self.identity, observed_at, now) {
            Verdict::Theirs { .. } => Ok(false),
            Verdict::Mine | Verdict::Free => match self.claim().await {
                Ok(()) => Ok(true),
                // Another replica was faster.
                Err(CallError::Conflict) => Ok(false),
                Err(error) => Err(error),
            },
        }
    }

    async fn renew_when_due(&mut self) -> Result<(), LeadershipLost> {
        if let Some(at) = self.renewed_at {
            sleep_until(at + RENEW_INTERVAL).await;
        }

        loop {
            match self.renew().await? {
                Ok(()) => {
                    self.last_error.settle();
                    return Ok(());
                }
                // The Lease was modified. The next read shows who holds it.
                Err(CallError::Conflict) => sleep(REREAD_DELAY).await,
                Err(error) => {
                    self.log_failure(&error);
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Renews the Lease once. After a failure, reads the Lease first, because the failed write or another
    /// replica's write may have been applied.
    async fn renew(&mut self) -> Result<Result<(), CallError>, LeadershipLost> {
        if self.is_stale
            && let Err(error) = self.read().await
        {
            return Ok(Err(error));
        }

        // Leadership is lost even if the holder is empty: another replica may have led in between.
        if let Some(ObservedLease { record, version: Some(_), .. }) = &self.observed
            && record.holder() != self.identity
        {
            return Err(LeadershipLost::Taken { lease: self.label(), by: record.holder().to_owned() });
        }

        Ok(self.claim().await)
    }

    /// Writes this replica as the holder, provided that the Lease is unchanged since it was read.
    async fn claim(&mut self) -> Result<(), CallError> {
        // Measure from before the write. The server may apply it at any later time, and other replicas
        // measure from then.
        let sent_at = Instant::now();

        let record = self.observed.as_ref().map(|observed| &observed.record);
        let spec = write::claim(record, &self.identity, Timestamp::now());
        let version = self.observed.as_ref().and_then(|observed| observed.version.clone());

        self.may_hold = true;
        self.is_stale = true;
        let lease = match version {
            Some(version) => self.patch(&spec, &version).await?,
            None => self.create(spec).await?,
        };

        self.observe(Some(lease));
        self.renewed_at = Some(sent_at);
        Ok(())
    }

    async fn create(&self, spec: LeaseSpec) -> Result<Lease, CallError> {
        let CommonMetadata { labels, annotations } = self.metadata.clone();
        let metadata = ObjectMeta {
            name: Some(self.name.clone()),
            labels: Some(labels),
            annotations: Some(annotations),
            ..ObjectMeta::default()
        };
        let lease = Lease { metadata, spec: Some(spec) };

        let params = PostParams::default();
        call(|| self.api.create(&params, &lease)).await
    }

    /// Patches the Lease, provided that it still has this resourceVersion.
    async fn patch(&self, spec: &LeaseSpec, version: &str) -> Result<Lease, CallError> {
        let outdated = write::outdated(Unpublished::all(&self.health));
        let mut annotations: Map<_, _> = self
            .metadata
            .annotations
            .iter()
            .map(|(key, value)| (key.clone(), json!(value)))
            .collect();
        annotations.insert(labels::OUTDATED.to_owned(), json!(outdated));

        let metadata =
            json!({ "resourceVersion": version, "labels": self.metadata.labels, "annotations": annotations });
        let patch = Patch::Merge(json!({ "metadata": metadata, "spec": spec }));

        let params = PatchParams::default();
        match call(|| self.api.patch(&self.name, &params, &patch)).await {
            // The Lease was deleted after it was read. The next read detects that.
            Err(CallError::NotFound(_)) => Err(CallError::Conflict),
            other => other,
        }
    }

    async fn read(&mut self) -> Result<(), CallError> {
        let lease = call(|| self.api.get_opt(&self.name)).await?;
        self.observe(lease);
        Ok(())
    }

    fn observe(&mut self, lease: Option<Lease>) {
        self.is_stale = false;
        let Some(lease) = lease else {
            // Deleting the Lease does not end the term of its holder, which may not have noticed yet.
            if let Some(observed) = &mut self.observed {
                observed.version = None;
            }
            return;
        };

        let spec = lease.spec.unwrap_or_default();
        let record = Record { uid: lease.metadata.uid.unwrap_or_default(), spec };
        let version = lease.metadata.resource_version;
        match &mut self.observed {
            Some(observed) if observed.record == record => observed.version = version,
            observed => *observed = Some(ObservedLease { record, at: Instant::now(), version }),
        }
    }

    /// Returns a delay of 1 to 1.5 times [`RETRY_DELAY`], so that waiting candidates do not stay synchronized.
    fn next_retry_delay(&mut self) -> Duration {
        self.retries += 1;

        let mut hasher = DefaultHasher::new();
        (&self.identity, self.retries).hash(&mut hasher);
        let jitter = f64::from((hasher.finish() % 1000) as u32) / 1000.0;

        RETRY_DELAY.mul_f64(1.0 + 0.5 * jitter)
    }

    /// Logs a failure unless it repeats the previous failure.
    fn log_failure(&mut self, error: &CallError) {
        let message = error.to_string();
        if self.last_error.is_new(&message) {
            warn!(
                lease = self.label(),
                error = message,
                "failed to read or update the leader lease; retrying"
            );
        }
    }

    fn label(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    /// Makes each renewal list the clusters whose status cannot be written, so that the commands do not show it as current.
    pub fn reporting(self, health: Arc<Health>) -> Self {
        Self { health, ..self }
    }

    /// Adds labels and annotations to the Lease.
    pub fn with_metadata(self, metadata: CommonMetadata) -> Self {
        Self { metadata, ..self }
    }
}

/// Sends a request, and sends it again while there is no response. The earlier requests continue, because a slow API server
/// cannot be told from a lost connection. At most one copy of a write is applied, because each is conditional.
async fn call<T, F: Future<Output = kube::Result<T>>>(send: impl Fn() -> F) -> Result<T, CallError> {
    let mut pending = FuturesUnordered::new();
    let deadline = Instant::now() + DEADLINE;

    while Instant::now() < deadline {
        pending.push(send());

        let resend_at = deadline.min(Instant::now() + RESEND_AFTER);
        if let Ok(Some(result)) = timeout_at(resend_at, pending.next()).await {
            return result.map_err(call_error);
        }
    }

    Err(CallError::Timeout)
}
