//! The client for the agent protocol. Requests have a deadline, are not retried, and reuse connections.

use std::{error::Error, sync::Arc, time::Duration};

use futures::future::join_all;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper_rustls::HttpsConnector;
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::{TokioExecutor, TokioTimer},
};
use jiff::{SignedDuration, Timestamp};
use quorate_api::manifest::hosts::HostSpec;
use quorate_etcd::{chain, secured};
use quorate_pki::SecretKey;
use serde::de::DeserializeOwned;

use super::{
    authority::{AgentAuthority, NAME},
    error::{HostsError, Result},
    protocol::{AgentView, BODY_LIMIT, Order, PARTS, REQUESTS, Report, Request},
    stored_state::{HostEntry, Replica, StoredState, agent_port},
};

/// How long an idle connection is kept. Shorter than the agent's own idle timeout.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
const PART_TIMEOUT: Duration = Duration::from_secs(60);

/// A host's report and how far its clock is ahead of the local clock, or the reason why the request failed.
pub(super) type ReportResult = std::result::Result<(Report, SignedDuration), CallError>;

/// The reason why a request to an agent failed.
#[derive(Debug, Clone, thiserror::Error)]
pub(super) enum CallError {
    /// The agent did not respond.
    #[error("cannot reach the agent on {host} at {socket}: {why}")]
    Unreachable { host: String, socket: String, why: String },
    /// The agent responded with an error, or is not the expected agent.
    #[error(transparent)]
    Failed(#[from] HostsError),
}

impl From<CallError> for HostsError {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Unreachable { .. } => Self::Failed(error.to_string()),
            CallError::Failed(error) => error,
        }
    }
}

/// A client for the agents of one cluster.
#[derive(Debug)]
pub(super) struct Agents {
    pub authority: AgentAuthority,
    http: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
}

impl Agents {
    pub fn new(pem: &SecretKey) -> Result<Self> {
        let authority = AgentAuthority::load(pem)?;
        let connector = secured(Arc::new(authority.client()?), NAME.try_into().ok().as_ref());
        let mut http = Client::builder(TokioExecutor::new());
        http.pool_max_idle_per_host(1).pool_idle_timeout(IDLE_TIMEOUT).pool_timer(TokioTimer::new());
        Ok(Self { authority, http: http.build(connector) })
    }

    pub async fn request<T: DeserializeOwned>(&self, host: &HostSpec, request: &Request) -> Result<T> {
        Ok(self.call(host, request).await?)
    }

    async fn call<T: DeserializeOwned>(
        &self,
        host: &HostSpec,
        request: &Request,
    ) -> std::result::Result<T, CallError> {
        let body = serde_json::to_vec(request).map_err(HostsError::from)?;
        let response = self.post(host, REQUESTS, body, request.deadline()).await?;
        Ok(serde_json::from_slice::<Result<T>>(&response).map_err(HostsError::from)??)
    }

    /// Uploads the part of a snapshot that starts at `offset`.
    pub async fn send(&self, host: &HostSpec, offset: u64, part: Vec<u8>) -> Result<()> {
        serde_json::from_slice(&self.post(host, &format!("{PARTS}{offset}"), part, PART_TIMEOUT).await?)?
    }

    pub async fn order(&self, host: &HostEntry, replica: &Replica, order: Order) -> ReportResult {
        self.request_report(host, &Request::Order(host.agent.clone(), Box::new(replica.clone()), order)).await
    }

    /// Sends the same order to all hosts concurrently.
    pub async fn order_all(&self, replica: &Replica, order: Order) -> Vec<ReportResult> {
        join_all(replica.register.hosts.iter().map(|host| self.order(host, replica, order.clone()))).await
    }

    /// Requests a report from all hosts without sending them the cluster state.
    pub async fn reports(&self, state: &StoredState) -> Vec<ReportResult> {
        join_all(state.hosts.iter().map(|host| self.request_report(host, &Request::Report))).await
    }

    /// Returns the newest cluster state among `replica` and the copies on its hosts.
    pub async fn newest(&self, replica: Replica) -> Replica {
        let requests =
            replica.register.hosts.iter().map(|host| self.request::<AgentView>(&host.spec, &Request::Known));
        let responses = join_all(requests).await;
        responses.into_iter().filter_map(|known| known.ok()?.replica).fold(replica, Replica::merged)
    }

    /// Sends a request whose response is a [`Report`], and checks the agent ID in the report.
    pub async fn request_report(&self, host: &HostEntry, request: &Request) -> ReportResult {
        let report: Report = self.call(&host.spec, request).await?;
        if report.agent != host.agent {
            let (name, address) = (&host.spec.name, host.spec.host());
            return Err(CallError::Failed(HostsError::Failed(format!(
                "the agent on {name} has an unexpected ID: if the host was wiped, run \
                 `quorate host add {name}={address}`"
            ))));
        }
        // A difference of less than a second may be response latency.
        let ahead = report.now.duration_since(Timestamp::now());
        let ahead = if ahead.as_secs() == 0 { SignedDuration::ZERO } else { ahead };
        Ok((report, ahead))
    }

    async fn post(
        &self,
        host: &HostSpec,
        path: &str,
        body: Vec<u8>,
        deadline: Duration,
    ) -> std::result::Result<Bytes, CallError> {
        let socket = host.socket(agent_port(host.port));
        let requested = async {
            let request = hyper::Request::post(format!("https://{socket}{path}")).body(Full::from(body))?;
            let response = self.http.request(request).await?.into_body();
            Ok::<_, Box<dyn Error + Send + Sync>>(
                Limited::new(response, BODY_LIMIT).collect().await?.to_bytes(),
            )
        };
        let reason = match tokio::time::timeout(deadline, Box::pin(requested)).await {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(error)) => chain(&*error),
            Err(_) => format!("timed out after {deadline:?}"),
        };
        Err(CallError::Unreachable { host: host.name.clone(), socket, why: reason })
    }
}
