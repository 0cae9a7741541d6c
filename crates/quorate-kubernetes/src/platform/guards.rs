//! The HTTP client for guards, the supervisor processes in member Pods.

use std::{
    net::IpAddr,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use jiff::Timestamp;
use quorate_backup::timeline::Lineage;
use quorate_etcd::{
    IdleStream, SLOW_PEER_TIMEOUT,
    http::{Http, Reply},
};
use quorate_member::guard::protocol::{
    GUARD_PORT, GuardReport, METRICS_PORT, Start, TakeSealedSnapshot, TakeSnapshot, TryOptions,
};
use quorate_plan::{Admission, Scheme};

use crate::{cache::cached::PodView, error::GuardError};

/// The timeout of a query, for which every pass waits while a Pod is unreachable. It allows for two round trips between
/// continents, and a guard that misses it is only unknown.
const DEADLINE: Duration = Duration::from_millis(800);

/// Formats `scheme://address:port`, with brackets around an IPv6 address.
pub(crate) fn url(scheme: Scheme, address: &str, port: u16) -> String {
    let scheme = scheme.name();
    match address.parse() {
        Ok(IpAddr::V6(_)) => format!("{scheme}://[{address}]:{port}"),
        _ => format!("{scheme}://{address}:{port}"),
    }
}

/// Returns the address of a Pod whose etcd container is running.
fn running_address(pod: &PodView) -> Option<&str> {
    if pod.container.running.is_some() {
        pod.address.as_deref()
    } else {
        None
    }
}

/// An HTTP client for guards.
#[derive(Debug)]
pub(crate) struct Guards {
    one_shot: Http,
    keep_alive: Http,
    keep: AtomicBool,
}

/// The result of a query. Without a report, nothing is known about the guard's member.
pub(crate) enum Query {
    /// The guard's report, and the time on the guard's clock.
    Reported(Box<GuardReport>, Option<Timestamp>),
    /// The guard is too old for its report to be used.
    TooOld,
    /// The guard does not respond, or its response cannot be parsed.
    NoResponse,
}

impl Query {
    pub(crate) fn report(self) -> Option<GuardReport> {
        match self {
            Self::Reported(report, _) => Some(*report),
            Self::TooOld | Self::NoResponse => None,
        }
    }
}

/// What a guard has done with a request.
pub(crate) enum Response {
    Done,
    /// The guard has left out a trial, to protect its etcd.
    Skipped,
    /// The guard rejects the contents of the request, for this reason.
    Rejected(String),
}

impl Default for Guards {
    fn default() -> Self {
        Self { one_shot: Http::new(), keep_alive: Http::keeping(), keep: AtomicBool::new(false) }
    }
}

impl Guards {
    /// Sets whether [`Self::query`] keeps its connections open for reuse.
    pub(crate) fn keep(&self, keep: bool) {
        self.keep.store(keep, Ordering::Relaxed);
    }

    /// Returns the report of the guard in a Pod.
    pub(crate) async fn query(&self, pod: &PodView) -> Query {
        let Some(reply) = self.get_state(pod).await else {
            return Query::NoResponse;
        };

        match GuardReport::from_json(&reply.body) {
            Ok(Some(report)) => Query::Reported(Box::new(report), reply.date),
            Ok(None) => Query::TooOld,
            Err(_) => Query::NoResponse,
        }
    }

    async fn get_state(&self, pod: &PodView) -> Option<Reply> {
        let address = running_address(pod)?;
        let http = if self.keep.load(Ordering::Relaxed) {
            &self.keep_alive
        } else {
            &self.one_shot
        };

        let reply = http
            .get(&format!("{}/state", url(Scheme::Http, address, GUARD_PORT)), DEADLINE)
            .await
            .ok()?;
        (reply.status == 200).then_some(reply)
    }

    /// Returns the lineage that the guard in a Pod stored when it restored the member's data, if it did. The outer
    /// `None` means that the guard gave no usable response.
    pub(crate) async fn lineage(&self, pod: &PodView) -> Option<Option<Lineage>> {
        let url = format!("{}/lineage", url(Scheme::Http, pod.address.as_ref()?, GUARD_PORT));
        let reply = self.one_shot.get(&url, DEADLINE).await.ok()?;
        match reply.status {
            200 => serde_json::from_slice(&reply.body).ok().map(Some),
            404 => Some(None),
            _ => None,
        }
    }

    /// Returns the revision of the etcd in a Pod from its metrics, which need no credentials and no quorum.
    pub(crate) async fn revision(&self, pod: &PodView) -> Option<i64> {
        let address = running_address(pod)?;
        let metrics = format!("{}/metrics", url(Scheme::Http, address, METRICS_PORT));
        let reply = self.one_shot.get(&metrics, DEADLINE).await.ok()?;

        let text = String::from_utf8_lossy(&reply.body);
        let value = text
            .lines()
            .find_map(|line| line.strip_prefix("etcd_debugging_mvcc_current_revision "))?;
        value.parse::<f64>().ok().map(|revision| revision as i64)
    }

    /// Tells the guard to start etcd for the first time.
    ///
    /// # Errors
    /// Fails if the guard is unreachable or refuses the request.
    pub(crate) async fn start(
        &self,
        pod: Option<&PodView>,
        name: &str,
        uid: &str,
        admission: &Admission,
    ) -> Result<(), GuardError> {
        let body = serde_json::to_vec(&Start { admission: admission.clone() }).unwrap_or_default();
        self.post(pod, name, uid, "start", body).await
    }

    /// Tells the guard to save a snapshot on the member's volume.
    ///
    /// # Errors
    /// See [`Self::start`].
    pub(crate) async fn snapshot(
        &self,
        pod: Option<&PodView>,
        name: &str,
        uid: &str,
        request: &TakeSnapshot,
    ) -> Result<(), GuardError> {
        let body = serde_json::to_vec(request).unwrap_or_default();
        self.post(pod, name, uid, "snapshot", body).await
    }

    /// Like [`Self::snapshot`], with credentials that only this member can read.
    pub(crate) async fn sealed_snapshot(
        &self,
        pod: Option<&PodView>,
        name: &str,
        uid: &str,
        request: &TakeSealedSnapshot,
    ) -> Result<(), GuardError> {
        let body = serde_json::to_vec(request).unwrap_or_default();
        self.post(pod, name, uid, "sealed-snapshot", body).await
    }

    /// Tells the guard to reopen a stream of its member.
    pub(crate) async fn reconnect(
        &self,
        pod: Option<&PodView>,
        name: &str,
        uid: &str,
        stream: IdleStream,
    ) -> Result<(), GuardError> {
        let body = serde_json::to_vec(&stream).unwrap_or_default();
        self.post(pod, name, uid, "reconnect", body).await
    }

    /// Has the guard start a scratch etcd with other options.
    ///
    /// After an error, the result is unknown. A slow trial continues in the guard, and a later call gets its result.
    pub(crate) async fn try_options(
        &self,
        pod: &PodView,
        name: &str,
        uid: &str,
        request: &TryOptions,
    ) -> Result<Response, GuardError> {
        let body = serde_json::to_vec(request).unwrap_or_default();
        self.send(Some(pod), name, uid, "trial", body).await
    }

    async fn post(
        &self,
        pod: Option<&PodView>,
        name: &str,
        uid: &str,
        path: &'static str,
        body: Vec<u8>,
    ) -> Result<(), GuardError> {
        match self.send(pod, name, uid, path, body).await? {
            Response::Rejected(reason) => {
                Err(GuardError::Refused { member: name.to_owned(), what: path, reason })
            }
            Response::Done | Response::Skipped => Ok(()),
        }
    }

    async fn send(
        &self,
        pod: Option<&PodView>,
        name: &str,
        uid: &str,
        path: &'static str,
        body: Vec<u8>,
    ) -> Result<Response, GuardError> {
        let address = pod
            .and_then(|pod| pod.address.as_ref())
            .ok_or_else(|| GuardError::NoAddress(name.to_owned()))?;
        let reply = self
            .one_shot
            .post(&format!("{}/{path}", url(Scheme::Http, address, GUARD_PORT)), uid, body, SLOW_PEER_TIMEOUT)
            .await
            .map_err(|source| GuardError::NoResponse { member: name.to_owned(), source })?;

        match reply.status {
            204 => Ok(Response::Skipped),
            200..=299 => Ok(Response::Done),
            422 => Ok(Response::Rejected(String::from_utf8_lossy(&reply.body).into_owned())),
            404 => Err(GuardError::TooOld(name.to_owned())),
            _ => Err(GuardError::Refused {
                member: name.to_owned(),
                what: path,
                reason: String::from_utf8_lossy(&reply.body).into_owned(),
            }),
        }
    }
}
