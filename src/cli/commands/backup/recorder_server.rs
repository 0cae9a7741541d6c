//! Serves the requests of the operator to the recorder's Pod: for its report, from which the operator derives the
//! condition `Recording`, and for a check of the store.

use std::{convert::Infallible, io, sync::Arc, time::Duration};

use axum::{
    Router,
    body::Bytes,
    http::{StatusCode, Uri},
};
use quorate_backup::{
    Checked,
    pod::work::PodWork,
    recorder::state::{PORT, RecorderCheck, RecorderState, check_path, path},
};
use quorate_telemetry::http::wildcard_addresses;
use serde_json::json;
use tokio::{
    net::TcpListener,
    sync::{mpsc, oneshot},
    time::sleep,
};
use tracing::warn;

const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// The requests for a check, each with the channel for its result.
type Checks = mpsc::Sender<(RecorderCheck, oneshot::Sender<Checked>)>;

/// Serves the requests for the cluster of `work`. A port that is in use does not stop the recording.
pub(super) async fn serve(work: &PodWork, state: &Arc<RecorderState>) -> Infallible {
    let (checks, mut requests): (Checks, _) = mpsc::channel(1);

    // One check runs at a time, and only while its client waits.
    let checking = async {
        while let Some((request, mut reply)) = requests.recv().await {
            tokio::select! {
                checked = work.check(request) => {
                    if let Some(checked) = checked {
                        let _ = reply.send(checked);
                    }
                }
                () = reply.closed() => {}
            }
        }
    };

    let listening = async {
        loop {
            if let Err(error) = listen(&work.cluster, Arc::clone(state), checks.clone()).await {
                warn!(%error, port = PORT, "failed to serve the recorder's state, retrying");
            }
            sleep(RETRY_INTERVAL).await;
        }
    };

    tokio::join!(listening, checking).0
}

async fn listen(cluster: &str, state: Arc<RecorderState>, checks: Checks) -> io::Result<()> {
    let report_path = path(cluster);
    let check_path = check_path(cluster);
    let respond = move |uri: Uri, body: Bytes| async move {
        if uri.path() == report_path {
            return report_response(&state);
        }
        if uri.path() == check_path
            && let Some(checked) = request_check(&checks, &body).await
        {
            return (StatusCode::OK, json!(checked).to_string());
        }
        (StatusCode::NOT_FOUND, String::new())
    };

    let listener = TcpListener::bind(wildcard_addresses(PORT).as_slice()).await?;
    axum::serve(listener, Router::new().fallback(respond)).await
}

fn report_response(state: &RecorderState) -> (StatusCode, String) {
    let report = state.report();
    let status = if report.records {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (status, json!(report).to_string())
}

/// Queues a check and waits for its result. Returns `None` if the request is invalid or the check cannot run.
async fn request_check(checks: &Checks, body: &[u8]) -> Option<Checked> {
    let request = serde_json::from_slice(body).ok()?;
    let (reply, result) = oneshot::channel();
    checks.try_send((request, reply)).ok()?;
    result.await.ok()
}
