//! Serves the report of the recorder's Pod, from which the operator derives the condition `Recording`.

use std::{convert::Infallible, io, sync::Arc, time::Duration};

use axum::{
    Router,
    http::{StatusCode, Uri},
};
use quorate_backup::recorder_state::{PORT, RecorderState, path};
use quorate_telemetry::http::wildcard_addresses;
use tokio::{net::TcpListener, time::sleep};
use tracing::warn;

const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Serves the report for the cluster `NAMESPACE/NAME`. A port that is in use does not stop the recording.
pub(super) async fn serve(cluster: &str, state: &Arc<RecorderState>) -> Infallible {
    loop {
        if let Err(error) = listen(path(cluster), Arc::clone(state)).await {
            warn!(%error, port = PORT, "failed to serve the recorder's state, retrying");
        }
        sleep(RETRY_INTERVAL).await;
    }
}

async fn listen(path: String, state: Arc<RecorderState>) -> io::Result<()> {
    let respond = move |uri: Uri| async move {
        if uri.path() != path {
            return (StatusCode::NOT_FOUND, String::new());
        }
        let report = state.report();
        let status = if report.records { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
        (status, serde_json::json!(report).to_string())
    };
    let listener = TcpListener::bind(wildcard_addresses(PORT).as_slice()).await?;
    axum::serve(listener, Router::new().fallback(respond)).await
}
