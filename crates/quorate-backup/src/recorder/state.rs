//! What a recorder's Pod reports over HTTP, to the operator and to the kubelet's readiness probe. The operator may be
//! of another release, so fields can be added but never renamed.

use parking_lot::Mutex;
use quorate_plan::{backlog::Backlog, backups::Recording};
use serde::{Deserialize, Serialize};

use crate::{CheckRequest, backlog::BacklogMeter};

/// The recorder's HTTP port.
pub const PORT: u16 = 9182;

/// Returns the path of the report for the cluster `NAMESPACE/NAME`. With the cluster in the path, another recorder that
/// has taken over the address confirms nothing.
pub fn path(cluster: &str) -> String {
    format!("/recorder/{cluster}")
}

/// Returns the path to which the operator posts a [`RecorderCheck`].
pub fn check_path(cluster: &str) -> String {
    format!("{}/check", path(cluster))
}

/// Asks a recorder to check its store, which saves a Pod. The response is a [`Checked`](crate::Checked).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecorderCheck {
    /// The URL of the store, as the recorder must have it.
    pub store: String,
    /// What to check.
    pub request: CheckRequest,
}

/// The state that a running recorder keeps up to date.
#[derive(Debug, Default)]
pub struct RecorderState {
    pub(crate) recording: Mutex<Option<Recording>>,
    pub(crate) meter: BacklogMeter,
}

/// The response of a recorder. The HTTP status is 200 while it records, and 503 otherwise.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RecorderReport {
    /// Whether changes are being written to the store.
    pub records: bool,
    /// The reason why they are not, unless the recorder is starting.
    pub error: Option<String>,
    /// The backlog of the change log.
    pub backlog: Option<Backlog>,
}

impl RecorderState {
    /// Returns the current report.
    pub fn report(&self) -> RecorderReport {
        match self.recording.lock().clone() {
            Some(Recording::Works) => {
                RecorderReport { records: true, error: None, backlog: self.meter.backlog() }
            }
            Some(Recording::Fails(error)) => {
                RecorderReport { error: Some(error), ..RecorderReport::default() }
            }
            Some(Recording::Starts) | None => RecorderReport::default(),
        }
    }
}
