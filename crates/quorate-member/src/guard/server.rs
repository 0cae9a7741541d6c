//! The guard's HTTP server: `GET /state`, `GET /lineage`, `GET /ready`, `POST /start`, `POST /snapshot`,
//! `POST /sealed-snapshot`, `POST /trial` and `POST /reconnect`.

use std::sync::Arc;

use axum::{
    Router,
    body::Bytes,
    extract::{DefaultBodyLimit, State},
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
    routing::{get, post},
};
use quorate_etcd::{Credentials, Endpoint, IdleStream, MemberClient, http::Http};
use quorate_plan::{TrialError, version::Minor};
use quorate_util::files;
use serde::de::DeserializeOwned;
use tokio::net::TcpListener;

use super::{
    leadership,
    protocol::{Start, TakeSealedSnapshot, TakeSnapshot},
    readiness::Readiness,
    state::{SharedState, StartError},
    trial,
};
use crate::v2::Precheck;

/// The maximum size of a request body in bytes. A start request for nine members takes 2 kB.
const BODY_LIMIT: usize = 64 * 1024;

/// Serves until the future is dropped.
///
/// # Errors
/// Fails if the listener fails.
pub(super) async fn serve(
    listener: TcpListener,
    shared: Arc<SharedState>,
    readiness: Arc<Readiness>,
) -> std::io::Result<()> {
    let app = Router::new()
        .route("/state", get(state))
        .route("/lineage", get(lineage))
        .route("/start", post(start))
        .route("/snapshot", post(snapshot))
        .route("/sealed-snapshot", post(sealed_snapshot))
        .route("/trial", post(try_options))
        .route("/reconnect", post(reconnect))
        .layer(DefaultBodyLimit::max(BODY_LIMIT))
        .with_state(shared)
        .route("/ready", get(async move || status_code(readiness.probe().await)));
    axum::serve(listener, app).await
}

fn status_code(ready: bool) -> StatusCode {
    if ready {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    }
}

async fn state(State(shared): State<Arc<SharedState>>) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], shared.report().to_json().to_string()).into_response()
}

/// Responds with 404 if the volume has no record of a restore.
async fn lineage(State(shared): State<Arc<SharedState>>) -> Response {
    match files::read(&shared.markers.lineage()) {
        Ok(Some(text)) => ([(header::CONTENT_TYPE, "application/json")], text).into_response(),
        Ok(None) => StatusCode::NOT_FOUND.into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

type Refusal = (StatusCode, String);

async fn start(
    State(shared): State<Arc<SharedState>>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<(), Refusal> {
    let start: Start = authorize_and_parse(&shared, &headers, &body, "start")?;
    shared.accept_start(start).map_err(|error| {
        let code = match &error {
            StartError::Invalid(_) => StatusCode::BAD_REQUEST,
            StartError::TooLate(_) => StatusCode::CONFLICT,
            StartError::NotSaved(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        (code, format!("{error}\n"))
    })
}

async fn snapshot(
    State(shared): State<Arc<SharedState>>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<StatusCode, Refusal> {
    let request: TakeSnapshot = authorize_and_parse(&shared, &headers, &body, "snapshot")?;
    let credentials = shared.credentials().with_password(request.password);
    Ok(begin_snapshot(&shared, credentials, request.to))
}

async fn sealed_snapshot(
    State(shared): State<Arc<SharedState>>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<StatusCode, Refusal> {
    let request: TakeSealedSnapshot = authorize_and_parse(&shared, &headers, &body, "snapshot")?;
    let credentials = shared
        .unseal_credentials(&request.credentials)
        .map_err(|error| (StatusCode::CONFLICT, error))?;
    Ok(begin_snapshot(&shared, credentials, request.to))
}

fn begin_snapshot(shared: &SharedState, credentials: Credentials, to: Minor) -> StatusCode {
    let assignment = &shared.assignment;
    let urls = assignment.client_url.split(',');
    let url = leadership::first_usable_url(urls, &credentials).unwrap_or(&assignment.client_url);
    let precheck = shared
        .etcd
        .get()
        .and_then(|etcd| Precheck::new(assignment.version, &assignment.options, etcd, shared.markers.data()));

    shared.snapshots.begin_after(precheck, url.to_owned(), credentials, to);
    StatusCode::ACCEPTED
}

async fn try_options(
    State(shared): State<Arc<SharedState>>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<StatusCode, Refusal> {
    let request = authorize_and_parse(&shared, &headers, &body, "trial")?;
    let etcd = shared
        .etcd
        .get()
        .ok_or((StatusCode::CONFLICT, "the guard is still starting".to_owned()))?;

    match trial::run(&shared, etcd, request).await {
        Ok(()) => Ok(StatusCode::OK),
        Err(TrialError::Skipped) => Ok(StatusCode::NO_CONTENT),
        Err(TrialError::Rejected(cause)) => Err((StatusCode::UNPROCESSABLE_ENTITY, cause)),
        Err(TrialError::Unknown(cause) | TrialError::NoRoom(cause)) => {
            Err((StatusCode::SERVICE_UNAVAILABLE, cause))
        }
    }
}

async fn reconnect(
    State(shared): State<Arc<SharedState>>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<(), Refusal> {
    let stream: IdleStream = authorize_and_parse(&shared, &headers, &body, "reconnect")?;

    // etcd accepts the member's certificate from the Pod's address, but not necessarily from loopback.
    let endpoint = Endpoint::at(&shared.assignment.peer_url);
    let client = MemberClient::new(endpoint, Http::with(shared.credentials()), None);
    stream
        .reopen(&client)
        .await
        .map_err(|error| (StatusCode::BAD_GATEWAY, format!("{error}\n")))
}

/// Checks that the bearer token is the member's UID, and parses the body. `kind` names the request in errors.
fn authorize_and_parse<T: DeserializeOwned>(
    shared: &SharedState,
    headers: &HeaderMap,
    body: &[u8],
    kind: &str,
) -> Result<T, Refusal> {
    let authorization = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let token = authorization.and_then(|value| value.strip_prefix("Bearer "));
    if token != Some(&shared.assignment.uid) {
        return Err((StatusCode::UNAUTHORIZED, "the bearer token is not the UID of this member\n".into()));
    }

    serde_json::from_slice(body)
        .map_err(|error| (StatusCode::BAD_REQUEST, format!("invalid {kind} request: {error}\n")))
}
