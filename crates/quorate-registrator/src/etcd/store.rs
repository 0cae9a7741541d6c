//! Calls etcd with a deadline, and fails over between endpoints.
//!
//! A slow member cannot be told from one that hangs. Calls are therefore hedged: a request without a response
//! is also sent to the next endpoint, and the first response counts.

use std::{sync::Arc, time::Duration};

use etcd_client::{Client, Error, MemberListResponse, ResponseHeader};
use futures::{StreamExt, stream::FuturesUnordered};
use parking_lot::Mutex;
use tokio::{
    task::JoinSet,
    time::{Instant, timeout},
};

use super::{
    connect::{Connection, connect},
    diagnosis::{Diagnosis, expects_tls},
    endpoints::{self, Endpoint},
    error::{CallError, Kind},
};
use crate::{cli::Access, metrics::Metrics};

const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The wait before the next endpoint is tried. etcd elects a new leader in this time.
const HEDGE_DELAY: Duration = Duration::from_secs(2);

/// The wait before a silent endpoint is tried again, on a new connection. etcd reports its own timeout after
/// 7 s, and earlier duplicates would only add to its load.
const REPEAT_DELAY: Duration = Duration::from_secs(8);

/// An etcd client that uses one endpoint until it fails.
pub(super) struct Store {
    access: Access,
    route: Arc<Mutex<Route>>,
    /// The search for a configured endpoint while a discovered one is in use. It runs in the background, so
    /// that an endpoint that hangs delays no write.
    search: JoinSet<Option<(Endpoint, Connection)>>,
    repeat_delay: Duration,
    /// Increases whenever a response is late or lost. etcd may apply such a request after its call returned.
    pub(super) disruptions: u64,
    pub(super) metrics: Metrics,
}

/// What the clients of one process know about the endpoints.
#[derive(Default)]
struct Route {
    discovered: Vec<Endpoint>,
    /// The endpoint that responded last.
    current: Endpoint,
    connection: Option<Connection>,
}

impl Store {
    pub(super) fn new(access: Access, metrics: Metrics) -> Self {
        Self {
            access,
            route: Arc::default(),
            search: JoinSet::new(),
            repeat_delay: REPEAT_DELAY,
            disruptions: 0,
            metrics,
        }
    }

    /// Returns a second client, which repeats a request often enough to save a lease with this TTL.
    pub(super) fn for_renewals(&self, ttl: Duration) -> Self {
        Self {
            route: Arc::clone(&self.route),
            repeat_delay: HEDGE_DELAY.min(ttl / 6),
            ..Self::new(self.access.clone(), self.metrics.clone())
        }
    }

    /// Returns the current endpoint.
    pub(super) fn endpoint(&self) -> String {
        self.route.lock().current.url.clone()
    }

    /// Makes a call, which must be safe to repeat. Fails once every endpoint has failed, or at the deadline.
    pub(super) async fn call<T, F>(
        &mut self,
        description: &'static str,
        work: impl FnOnce(Client) -> F + Clone,
    ) -> Result<T, CallError>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let start = Instant::now();
        let mut round_start = Instant::now();
        let mut untried = self.candidates();
        let mut silent = Vec::new();
        let mut errors = Vec::new();
        let mut established = self.established();
        let mut attempts = FuturesUnordered::new();

        while start.elapsed() < CALL_TIMEOUT {
            let mut next = established.take();
            if next.is_none()
                && let Some(index) = untried.iter().position(|endpoint| !silent.contains(endpoint))
            {
                next = Some((untried.remove(index), None));
            }
            if let Some((endpoint, connection)) = next {
                silent.push(endpoint.clone());
                attempts.push(attempt(&self.access, endpoint, connection, description, work.clone()));
            }

            match timeout(HEDGE_DELAY.min(self.repeat_delay), attempts.next()).await {
                Ok(None) => break,
                Ok(Some((endpoint, Ok(Response { result, new_connection })))) => {
                    if let Some(connection) = new_connection {
                        self.switch_to(endpoint, connection);
                    }
                    if let Err(error) = &result {
                        self.metrics.etcd_error(error.kind.name());
                    }
                    return result;
                }
                Ok(Some((endpoint, Err(error)))) => {
                    self.metrics.etcd_error(error.kind.name());
                    silent.retain(|other| *other != endpoint);
                    if error.is_server_timeout() && !untried.contains(&endpoint) {
                        untried.push(endpoint);
                    }
                    errors.push(error);
                }
                Err(_) => {
                    let has_tried_all = untried.iter().all(|endpoint| silent.contains(endpoint));
                    if round_start.elapsed() >= self.repeat_delay && has_tried_all {
                        untried = self.candidates();
                        silent.clear();
                        round_start = Instant::now();
                    }
                }
            }

            self.disruptions += 1;
        }

        self.route.lock().connection = None;
        if let Some(endpoint) = silent.first().or(untried.first()) {
            self.metrics.etcd_error(Kind::Away.name());
            errors.push(CallError::timed_out(description, &endpoint.url, CALL_TIMEOUT));
        }
        Err(explain(description, errors).await)
    }

    fn established(&self) -> Option<(Endpoint, Option<Connection>)> {
        let route = self.route.lock();
        let connection = route.connection.clone()?;
        Some((route.current.clone(), Some(connection)))
    }

    /// Returns all endpoints, the configured ones first.
    fn candidates(&self) -> Vec<Endpoint> {
        let route = self.route.lock();
        let mut candidates = endpoints::configured(&self.access.endpoints, &route.current.url);
        candidates.extend(route.discovered.iter().cloned());
        candidates
    }

    fn switch_to(&self, endpoint: Endpoint, connection: Connection) {
        let mut route = self.route.lock();
        if endpoint != route.current {
            log_switch(&endpoint);
        }

        route.current = endpoint;
        route.connection = Some(connection);
    }

    /// Returns to a configured endpoint if one responds again.
    pub(super) fn prefer_configured(&mut self) {
        let search_result = self.search.try_join_next();
        let uses_discovered = self.route.lock().current.discovered_in.is_some();
        if uses_discovered {
            if let Some(Ok(Some((endpoint, connection)))) = search_result {
                self.switch_to(endpoint, connection);
            } else if self.search.is_empty() {
                self.search.spawn(find_configured(self.access.clone()));
            }
        }
    }

    pub(super) async fn members(&mut self) -> Result<MemberListResponse, CallError> {
        let list = |client: Client| async move { client.cluster_client().member_list().await };
        self.call("list the members", list).await
    }

    /// Keeps the members' client URLs for the time when no configured endpoint responds.
    pub(super) fn discover(&self, list: &MemberListResponse) {
        let cluster_id = list.header().map_or(0, ResponseHeader::cluster_id);
        let urls = list.members().iter().flat_map(|member| member.client_urls());
        self.route.lock().discovered = endpoints::discovered(&self.access.endpoints, cluster_id, urls);
    }
}

fn log_switch(endpoint: &Endpoint) {
    match endpoint.discovered_in {
        None => tracing::info!(endpoint = endpoint.url, "connected to etcd"),
        Some(_) => tracing::warn!(
            endpoint = endpoint.url,
            "no configured etcd endpoint responds, so another member is used; if members were replaced, \
             update the endpoints before the registrator restarts"
        ),
    }
}

/// A response that another connection would not improve.
struct Response<T> {
    result: Result<T, CallError>,
    new_connection: Option<Connection>,
}

/// Sends a request to one endpoint, on a new connection unless one is `established`.
async fn attempt<T, F: Future<Output = Result<T, Error>>>(
    access: &Access,
    endpoint: Endpoint,
    established: Option<Connection>,
    description: &'static str,
    work: impl FnOnce(Client) -> F,
) -> (Endpoint, Result<Response<T>, CallError>) {
    let is_new = established.is_none();
    let connection = match established {
        Some(connection) => connection,
        None => match connect(access, &endpoint).await {
            Ok(connection) => connection,
            Err(error) => return (endpoint, Err(error)),
        },
    };

    let result = Box::pin(work(connection.client.clone())).await;
    let response =
        match result.map_err(|error| CallError::from_client_error(description, &endpoint.url, &error)) {
            // Once authentication is enabled, etcd takes the user from the client certificate instead.
            Err(error) if error.kind == Kind::Denied && connection.skipped_login && !is_new => Err(error),
            Err(error) if error.kind.needs_connection() => Err(error),
            result => Ok(Response { result, new_connection: is_new.then_some(connection) }),
        };

    (endpoint, response)
}

/// Returns the most useful of the errors of a call's attempts.
async fn explain(description: &'static str, errors: Vec<CallError>) -> CallError {
    // A rejected password explains more than a member that is down.
    let Some(mut error) = errors.into_iter().min_by_key(|error| error.kind == Kind::Away) else {
        return CallError::other(description, "ETCD_ENDPOINTS", "the list is empty");
    };

    if error.kind == Kind::Away && expects_tls(&error.endpoint).await {
        error.message = Diagnosis::ExpectsTls.to_string();
    }
    error
}

/// Connects to the first configured endpoint that responds promptly and has a leader.
async fn find_configured(access: Access) -> Option<(Endpoint, Connection)> {
    for endpoint in endpoints::configured(&access.endpoints, "") {
        if let Ok(Ok(connection)) = timeout(HEDGE_DELAY, connect(&access, &endpoint)).await
            && let Ok(Ok(_)) = timeout(HEDGE_DELAY, connection.client.cluster_client().member_list()).await
        {
            return Some((endpoint, connection));
        }
    }
    None
}
