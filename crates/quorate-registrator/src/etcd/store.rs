//! Calls etcd with a deadline, and fails over between endpoints.

use etcd_client::{Client, Error, ResponseHeader};
use tokio::{task::JoinSet, time::timeout};

use super::{
    connect::{CALL_TIMEOUT, Connection, connect},
    endpoints::{self, Endpoint},
    error::{CallError, Kind},
};
use crate::{cli::Access, metrics::Metrics};

/// An etcd client that uses one endpoint until it fails.
pub(super) struct Store {
    access: Access,
    /// Whether to use other members when no configured endpoint responds.
    pub(super) discovers: bool,
    discovered: Vec<Endpoint>,
    /// The endpoint that responded last.
    current: Endpoint,
    connection: Option<Connection>,
    /// The search for a configured endpoint while a discovered one is in use. It runs in the background, so
    /// that an endpoint that hangs delays no write.
    search: JoinSet<Option<(Endpoint, Connection)>>,
    pub(super) metrics: Metrics,
}

impl Store {
    pub(super) fn new(access: Access, metrics: Metrics) -> Self {
        Self {
            access,
            discovers: false,
            discovered: Vec::new(),
            current: Endpoint::default(),
            connection: None,
            search: JoinSet::new(),
            metrics,
        }
    }

    /// Returns the current endpoint.
    pub(super) fn endpoint(&self) -> &str {
        &self.current.url
    }

    /// Makes a call. After a connection or authentication failure, tries every endpoint once, the configured
    /// ones first. The call must therefore be safe to repeat.
    pub(super) async fn call<T, F>(
        &mut self,
        description: &'static str,
        work: impl FnOnce(Client) -> F + Clone,
    ) -> Result<T, CallError>
    where
        F: Future<Output = Result<T, Error>>,
    {
        if let Some(Connection { client, skipped_login }) = self.connection.clone() {
            let result = with_deadline(description, self.endpoint(), Box::pin(work.clone()(client))).await;
            match self.counted(result) {
                // Once authentication is enabled, etcd takes the user from the client certificate instead.
                Err(error) if error.kind == Kind::Denied && skipped_login => {}
                Err(error) if error.kind.needs_connection() => {}
                result => return result,
            }
            self.connection = None;
        }
        let mut candidates = endpoints::configured(&self.access.endpoints, self.endpoint());
        candidates.extend(self.discovered.iter().cloned());
        let mut errors = Vec::new();
        for endpoint in candidates {
            let connection = match self.counted(connect(&self.access, &endpoint).await) {
                Ok(connection) => connection,
                Err(error) => {
                    errors.push(error);
                    continue;
                }
            };
            let call = Box::pin(work.clone()(connection.client.clone()));
            match self.counted(with_deadline(description, &endpoint.url, call).await) {
                Err(error) if error.kind.needs_connection() => errors.push(error),
                result => {
                    self.switch_to(endpoint, connection);
                    return result;
                }
            }
        }
        // A rejected password explains more than a member that is down.
        let error = errors.into_iter().min_by_key(|error| error.kind == Kind::Away);
        Err(error.unwrap_or_else(|| CallError::other(description, "ETCD_ENDPOINTS", "the list is empty")))
    }

    fn counted<T>(&self, result: Result<T, CallError>) -> Result<T, CallError> {
        result.inspect_err(|error| self.metrics.etcd_error(error.kind.name()))
    }

    fn switch_to(&mut self, endpoint: Endpoint, connection: Connection) {
        match endpoint.discovered_in {
            _ if endpoint == self.current => {}
            None => tracing::info!(endpoint = endpoint.url, "connected to etcd"),
            Some(_) => tracing::warn!(
                endpoint = endpoint.url,
                "no configured etcd endpoint responds, so another member is used; if members were replaced, \
                 update the endpoints before the registrator restarts"
            ),
        }
        (self.current, self.connection) = (endpoint, Some(connection));
    }

    /// Reads the members' client URLs, and returns to a configured endpoint if one responds again.
    pub(super) async fn refresh_endpoints(&mut self) {
        let found = self.search.try_join_next();
        if self.current.discovered_in.is_some() {
            if let Some(Ok(Some((endpoint, connection)))) = found {
                self.switch_to(endpoint, connection);
            } else if self.search.is_empty() {
                self.search.spawn(find_configured(self.access.clone()));
            }
        }
        if !self.discovers {
            return;
        }
        let list = |client: Client| async move { client.cluster_client().member_list().await };
        match self.call("list the members", list).await {
            Ok(list) => {
                let cluster_id = list.header().map_or(0, ResponseHeader::cluster_id);
                let urls = list.members().iter().flat_map(|member| member.client_urls());
                self.discovered = endpoints::discovered(&self.access.endpoints, cluster_id, urls);
            }
            // The last list still applies, and the next call reports an outage.
            Err(error) if error.kind.needs_connection() => {}
            Err(error) => {
                tracing::warn!(error = error.message, "cannot list etcd's members to discover endpoints");
                self.discovers = false;
            }
        }
    }
}

async fn with_deadline<T>(
    description: &'static str,
    url: &str,
    call: impl Future<Output = Result<T, Error>>,
) -> Result<T, CallError> {
    match timeout(CALL_TIMEOUT, call).await {
        Ok(result) => result.map_err(|error| CallError::of(description, url, &error)),
        Err(_) => Err(CallError::timed_out(description, url, CALL_TIMEOUT)),
    }
}

/// Connects to the first configured endpoint that responds and has a leader.
async fn find_configured(access: Access) -> Option<(Endpoint, Connection)> {
    for endpoint in endpoints::configured(&access.endpoints, "") {
        if let Ok(connection) = connect(&access, &endpoint).await
            && let Ok(Ok(_)) = timeout(CALL_TIMEOUT, connection.client.cluster_client().member_list()).await
        {
            return Some((endpoint, connection));
        }
    }
    None
}
