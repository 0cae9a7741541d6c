//! Calls etcd with a deadline, and fails over between endpoints.

use std::time::Duration;

use etcd_client::{Client, Error};

use super::{
    connect::{ConnectError, connect},
    error::{CallError, Kind},
};
use crate::{cli::Access, metrics::Metrics};

/// The timeout of a call. etcd elects a new leader within two seconds, and a lease renewal must not wait
/// longer.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// An etcd client that uses one endpoint until it fails.
pub(super) struct Store {
    access: Access,
    endpoint_index: usize,
    client: Option<Client>,
    pub(super) metrics: Metrics,
}

impl Store {
    pub(super) fn new(access: Access, metrics: Metrics) -> Self {
        Self { access, endpoint_index: 0, client: None, metrics }
    }

    /// Returns the current endpoint.
    pub(super) fn endpoint(&self) -> &str {
        self.access.endpoints.get(self.endpoint_index).map(String::as_str).unwrap_or_default()
    }

    /// Makes one call. After a connection or authentication failure, the next call uses the next endpoint.
    ///
    /// The call is not retried, because the caller must first check whether it took effect.
    pub(super) async fn call<T, F>(
        &mut self,
        description: &'static str,
        work: impl FnOnce(Client) -> F,
    ) -> Result<T, CallError>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let endpoint = self.endpoint().to_owned();
        let result = match self.client().await {
            Err(error) => Err(error),
            Ok(client) => match tokio::time::timeout(CALL_TIMEOUT, work(client)).await {
                Ok(Ok(value)) => Ok(value),
                Ok(Err(error)) => Err(CallError::of(description, &endpoint, &error)),
                Err(_) => Err(CallError::timed_out(description, &endpoint, CALL_TIMEOUT)),
            },
        };
        if let Err(error) = &result {
            self.metrics.etcd_error(error.kind.name());
            if error.kind.needs_connection() {
                self.client = None;
                if !self.access.endpoints.is_empty() {
                    self.endpoint_index = (self.endpoint_index + 1) % self.access.endpoints.len();
                }
            }
        }
        result
    }

    async fn client(&mut self) -> Result<Client, CallError> {
        if let Some(client) = &self.client {
            return Ok(client.clone());
        }
        const OPERATION: &str = "connect to etcd";
        let endpoint = self.endpoint().to_owned();
        let client = match tokio::time::timeout(CALL_TIMEOUT, connect(&self.access, &endpoint)).await {
            Ok(Ok(client)) => client,
            Ok(Err(ConnectError::Client(error))) => return Err(CallError::of(OPERATION, &endpoint, &error)),
            Ok(Err(error)) => {
                let message = error.to_string();
                return Err(CallError { what: OPERATION, endpoint, message, kind: Kind::Away });
            }
            Err(_) => return Err(CallError::timed_out(OPERATION, &endpoint, CALL_TIMEOUT)),
        };
        self.client = Some(client.clone());
        Ok(client)
    }
}
