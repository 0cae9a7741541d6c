//! `GET /state`, `GET /ready`, `POST /start` and `POST /snapshot` at the guard's port.

use std::sync::Arc;

use axum::{
    Router,
    body::Bytes,
    extract::{DefaultBodyLimit, State},
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
    routing::{get, post},
};
use serde::de::DeserializeOwned;
use tokio::net::TcpListener;

use super::{
    hand_over,
    protocol::{Start, TakeSnapshot},
    readiness::Readiness,
    state::{Objection, SharedState},
};

/// The largest word that is read, in bytes. An admission of nine members is two kilobytes.
const LIMIT: usize = 64 * 1024;

/// Serves until the future is dropped.
///
/// # Errors
/// When the listener breaks.
pub(super) async fn serve(
    listener: TcpListener,
    shared: Arc<SharedState>,
    readiness: Arc<Readiness>,
) -> std::io::Result<()> {
    let app = Router::new()
        .route("/state", get(state))
        .route("/start", post(start))
        .route("/snapshot", post(snapshot))
        .layer(DefaultBodyLimit::max(LIMIT))
        .with_state(shared)
        .route("/ready", get(async move || told(readiness.told().await)));
    axum::serve(listener, app).await
}

fn told(ready: bool) -> StatusCode {
    if ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
}

async fn state(State(shared): State<Arc<SharedState>>) -> Response {
    match serde_json::to_string(&shared.state()) {
        Ok(text) => ([(header::CONTENT_TYPE, "application/json")], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

type Refusal = (StatusCode, String);

async fn start(
    State(shared): State<Arc<SharedState>>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<(), Refusal> {
    let start: Start = read(&shared, &headers, &body, "is no admission")?;
    shared.take(start).map_err(|objection| {
        let code = match &objection {
            Objection::Nonsense(_) => StatusCode::BAD_REQUEST,
            Objection::TooLate(_) => StatusCode::CONFLICT,
            Objection::NotKept(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        (code, format!("{objection}\n"))
    })
}

async fn snapshot(
    State(shared): State<Arc<SharedState>>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<StatusCode, Refusal> {
    let wanted: TakeSnapshot = read(&shared, &headers, &body, "names no minor version")?;
    let credentials = shared.credentials().with_password(wanted.password);
    let urls = shared.assignment.client_url.split(',');
    let url = hand_over::usable(urls, &credentials).unwrap_or(&shared.assignment.client_url);
    shared.snapshots.begin(url.to_owned(), credentials, wanted.to);
    Ok(StatusCode::ACCEPTED)
}

/// Reads what the guard is told. Only who knows the UID of the member may tell it anything.
fn read<T: DeserializeOwned>(
    shared: &SharedState,
    headers: &HeaderMap,
    body: &[u8],
    otherwise: &str,
) -> Result<T, Refusal> {
    let bearer = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    if bearer.and_then(|value| value.strip_prefix("Bearer ")) != Some(&shared.assignment.uid) {
        return Err((StatusCode::UNAUTHORIZED, "the bearer token is not the UID of this member\n".into()));
    }
    serde_json::from_slice(body)
        .map_err(|error| (StatusCode::BAD_REQUEST, format!("the body {otherwise}: {error}\n")))
}
