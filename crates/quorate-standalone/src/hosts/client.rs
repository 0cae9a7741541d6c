//! The client for the agent protocol. Requests have a deadline, are not retried, and reuse connections.
//!
//! A host that has timed out delays a [broadcast](Request::is_broadcast) only briefly. Its request continues in the background,
//! so that a host behind a slow link can still complete the handshakes and count as responsive again.

use std::{collections::BTreeMap, error::Error, io, sync::Arc, time::Duration};

use futures::future::join_all;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper_rustls::HttpsConnector;
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::{TokioExecutor, TokioTimer},
};
use jiff::{SignedDuration, Timestamp};
use parking_lot::Mutex;
use quorate_api::manifest::hosts::HostSpec;
use quorate_etcd::{chain, secured};
use quorate_pki::SecretKey;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::{Instant, timeout};

use super::{
    authority::{AgentCa, NAME},
    protocol::{AgentView, BODY_LIMIT, Order, PARTS, REQUESTS, Report, Request},
    stored_state::{HostEntry, Replica, StoredState, agent_port},
};
use crate::error::{HostsError, Result};

/// How long an idle connection is kept. Shorter than the agent's own idle timeout.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// The deadline for up to [`BODY_LIMIT`] bytes of a snapshot, which needs a link of 300 kbit/s.
const PART_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a broadcast waits for a host that has timed out before: one round trip on an open connection, with a margin.
const BRIEF_WAIT: Duration = Duration::from_millis(800);

/// A host's report and how far its clock is ahead of the local clock, or the reason why the request failed.
pub(super) type ReportResult = std::result::Result<(Report, SignedDuration), CallError>;

/// The reason why a request to an agent failed.
#[derive(Debug, Clone, thiserror::Error)]
pub(super) enum CallError {
    /// The agent did not respond.
    #[error("cannot reach the agent on {host} at {socket}: {reason}")]
    Unreachable { host: String, socket: String, reason: String },
    /// The agent responded with a report that cannot be used, so nothing is known about its host.
    #[error(
        "the agent on {host} is too old for this version of Quorate: upgrade it with `quorate up`, or upgrade its \
         container"
    )]
    TooOld { host: String },
    /// The agent responded with an error, or is not the expected agent.
    #[error(transparent)]
    Failed(#[from] HostsError),
}

impl From<CallError> for HostsError {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Unreachable { .. } | CallError::TooOld { .. } => Self::Failed(error.to_string()),
            CallError::Failed(error) => error,
        }
    }
}

/// A client for the agents of one cluster.
#[derive(Debug)]
pub(super) struct Agents {
    pub authority: AgentCa,
    http: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    /// The error of each socket whose last request timed out.
    unresponsive: Arc<Mutex<BTreeMap<String, String>>>,
}

impl Agents {
    pub(crate) fn new(pem: &SecretKey) -> Result<Self> {
        let authority = AgentCa::load(pem)?;
        let connector = secured(Arc::new(authority.client()?), NAME.try_into().ok().as_ref());

        let mut http = Client::builder(TokioExecutor::new());
        http.pool_max_idle_per_host(1)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_timer(TokioTimer::new());

        Ok(Self { authority, http: http.build(connector), unresponsive: Arc::default() })
    }

    pub(crate) async fn request<T: DeserializeOwned>(&self, host: &HostSpec, request: &Request) -> Result<T> {
        Ok(self.call(host, request).await?)
    }

    async fn call<T: DeserializeOwned>(
        &self,
        host: &HostSpec,
        request: &Request,
    ) -> std::result::Result<T, CallError> {
        let body = serde_json::to_vec(request).map_err(HostsError::from)?;
        let post = self.post(host, REQUESTS, body, request.deadline());
        let response = if request.is_broadcast() {
            self.broadcast(host, post).await
        } else {
            post.await
        };

        let response = response.map_err(|reason| unreachable(host, reason))?;
        let result: Result<T> = serde_json::from_slice(&response).map_err(HostsError::from)?;
        Ok(result?)
    }

    /// Sends a broadcast in the background. Waits only briefly for the response if the host is unreachable.
    async fn broadcast(
        &self,
        host: &HostSpec,
        post: impl Future<Output = std::result::Result<Bytes, String>> + Send + 'static,
    ) -> std::result::Result<Bytes, String> {
        let wait = if self.is_unresponsive(host) {
            BRIEF_WAIT
        } else {
            Duration::MAX
        };
        if let Ok(Ok(response)) = timeout(wait, tokio::spawn(post)).await {
            return response;
        }

        let last_error = self.unresponsive.lock().get(&socket(host)).cloned();
        Err(last_error.unwrap_or_else(|| no_response(BRIEF_WAIT)))
    }

    /// Uploads the part of a snapshot that starts at `offset`.
    pub(crate) async fn send(&self, host: &HostSpec, offset: u64, part: Vec<u8>) -> Result<()> {
        let response = self.post(host, &format!("{PARTS}{offset}"), part, PART_TIMEOUT).await;
        serde_json::from_slice(&response.map_err(|reason| unreachable(host, reason))?)?
    }

    /// Returns whether the last request to a host timed out.
    pub(crate) fn is_unresponsive(&self, host: &HostSpec) -> bool {
        self.unresponsive.lock().contains_key(&socket(host))
    }

    pub(crate) async fn order(&self, host: &HostEntry, replica: &Replica, order: Order) -> ReportResult {
        let request = Request::Order(host.agent.clone(), Box::new(replica.clone()), order);
        self.request_report(host, &request).await
    }

    /// Sends the same order to all hosts concurrently.
    pub(crate) async fn order_all(&self, replica: &Replica, order: Order) -> Vec<ReportResult> {
        let hosts = &replica.state.hosts;
        join_all(hosts.iter().map(|host| self.order(host, replica, order.clone()))).await
    }

    /// Requests a report from all hosts without sending them the cluster state.
    pub(crate) async fn reports(&self, state: &StoredState) -> Vec<ReportResult> {
        join_all(state.hosts.iter().map(|host| self.request_report(host, &Request::Report))).await
    }

    /// Returns the newest cluster state among `replica` and the copies on its hosts.
    /// A takeover and the start of a member wait for this, so no host gets more than [`BRIEF_WAIT`].
    pub(crate) async fn newest(&self, replica: Replica) -> Replica {
        let requests = replica.state.hosts.iter().map(|host| self.fetch_replica(&host.spec));
        join_all(requests).await.into_iter().flatten().fold(replica, Replica::merged)
    }

    async fn fetch_replica(&self, host: &HostSpec) -> Option<Replica> {
        let Ok(response) = timeout(BRIEF_WAIT, self.request::<AgentView>(host, &Request::View)).await else {
            self.unresponsive
                .lock()
                .entry(socket(host))
                .or_insert_with(|| no_response(BRIEF_WAIT));
            return None;
        };

        response.ok()?.replica
    }

    /// Sends a request whose response is a [`Report`].
    pub(crate) async fn call_for_report(
        &self,
        host: &HostSpec,
        request: &Request,
    ) -> std::result::Result<Report, CallError> {
        parse_report(host, self.call(host, request).await?)
    }

    /// Sends a request whose response is a [`Report`], and checks the agent ID in the report.
    pub(crate) async fn request_report(&self, host: &HostEntry, request: &Request) -> ReportResult {
        let sent = Timestamp::now();
        let report = self.call_for_report(&host.spec, request).await?;
        if report.agent != host.agent {
            let name = &host.spec.name;
            let address = host.spec.host();
            return Err(CallError::Failed(HostsError::Failed(format!(
                "the agent on {name} has an unexpected ID: if the host was wiped, run \
                 `quorate host add {name}={address}`"
            ))));
        }

        // The report was made at some time during the request, and a difference of less than a second does not matter.
        let nearest_local_time = report.now.max(sent).min(Timestamp::now());
        let ahead = report.now.duration_since(nearest_local_time);
        let ahead = if ahead.as_secs() == 0 {
            SignedDuration::ZERO
        } else {
            ahead
        };
        Ok((report, ahead))
    }

    /// Returns a request that does not borrow the client, and that records whether the host is unreachable.
    fn post(
        &self,
        host: &HostSpec,
        path: &str,
        body: Vec<u8>,
        deadline: Duration,
    ) -> impl Future<Output = std::result::Result<Bytes, String>> + use<> {
        let socket = socket(host);
        let http = self.http.clone();
        let unresponsive = Arc::clone(&self.unresponsive);

        let request = hyper::Request::post(format!("https://{socket}{path}")).body(Full::from(body));
        let exchange = Box::pin(async move {
            let response = http.request(request?).await?.into_body();
            let bytes = Limited::new(response, BODY_LIMIT).collect().await?.to_bytes();
            Ok::<_, Box<dyn Error + Send + Sync>>(bytes)
        });

        async move {
            let start = Instant::now();
            let result = timeout(deadline, exchange).await;

            // All connections to a host that is off fail when its ARP request does, however late they began.
            let is_off =
                matches!(&result, Ok(Err(error)) if has_kind(&**error, io::ErrorKind::HostUnreachable));
            let response = match result {
                Ok(response) => response.map_err(|error| explain(&*error)),
                Err(_) => Err(no_response(deadline)),
            };

            match &response {
                Err(reason) if is_off || start.elapsed() >= BRIEF_WAIT => {
                    unresponsive.lock().insert(socket, reason.clone())
                }
                _ => unresponsive.lock().remove(&socket),
            };
            response
        }
    }
}

/// Parses a report, unless its agent is too old.
pub(super) fn parse_report(host: &HostSpec, json: Value) -> std::result::Result<Report, CallError> {
    let report = Report::from_json(json).map_err(HostsError::from)?;
    report.ok_or_else(|| CallError::TooOld { host: host.name.clone() })
}

/// Returns the `HOST:PORT` of a host's agent.
pub(super) fn socket(host: &HostSpec) -> String {
    host.socket(agent_port(host.port))
}

fn unreachable(host: &HostSpec, reason: String) -> CallError {
    CallError::Unreachable { host: host.name.clone(), socket: socket(host), reason }
}

fn no_response(deadline: Duration) -> String {
    format!("timed out after {deadline:?}, as with a hung disk or a network that drops packets")
}

fn has_kind(error: &(dyn Error + 'static), kind: io::ErrorKind) -> bool {
    std::iter::successors(Some(error), |error| (*error).source())
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .any(|cause| cause.kind() == kind)
}

fn explain(error: &(dyn Error + 'static)) -> String {
    if has_kind(error, io::ErrorKind::TimedOut) {
        "the connection timed out, so the host is down or a firewall blocks the port".into()
    } else {
        chain(error)
    }
}
