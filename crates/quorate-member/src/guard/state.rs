//! The state that the guard's HTTP server shares with its main loop.

#![deny(clippy::disallowed_methods)]

use std::{
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use jiff::Timestamp;
use parking_lot::Mutex;
use quorate_etcd::Credentials;
use quorate_plan::Admission;
use quorate_util::files::{self, FileError};
use tokio::sync::Notify;

use super::{
    certificates, etcd,
    markers::Markers,
    protocol::{Assignment, DataReport, GuardReport, Phase, ReasonCode, ResourceReport, Start},
    start_check::{Facts, Owner, Peers, Verdict, VolumeMark, check_start},
};
use crate::{Snapshots, trial::TrialRunner};

/// How long a member with bootstrap settings waits for a start request, in case the operator is down.
const OPERATOR_TIMEOUT: Duration = Duration::from_secs(15);

/// The guard's configuration and mutable state.
#[derive(Debug)]
pub(super) struct SharedState {
    pub(super) assignment: Assignment,
    pub(super) markers: Markers,
    /// The directory of the member's certificates.
    certificates: PathBuf,
    pub(super) snapshots: Arc<Snapshots>,
    pub(super) trials: TrialRunner,
    /// The path of the etcd binary, once the guard has found it.
    pub(super) etcd: OnceLock<PathBuf>,
    /// The result of the last sample of etcd's CPU and memory.
    pub(super) resources: Mutex<ResourceReport>,
    started_at: Instant,
    current: Mutex<Current>,
    /// Notified when a new start request is accepted.
    changed: Notify,
}

#[derive(Debug)]
struct Current {
    phase: Phase,
    reason: Option<String>,
    code: ReasonCode,
    since: Option<Timestamp>,
    admission: Option<Admission>,
    may_start: bool,
    /// Whether a peer has reported that the member started before.
    peers_saw_start: bool,
}

/// The reason why a start request was rejected.
#[derive(Debug, thiserror::Error)]
pub(super) enum StartError {
    /// The request does not list this member.
    #[error("{0}")]
    Invalid(String),
    /// The guard's phase does not allow the request.
    #[error("{0}")]
    TooLate(String),
    /// The request could not be saved.
    #[error(transparent)]
    NotSaved(#[from] FileError),
}

impl SharedState {
    pub(super) fn new(assignment: Assignment, markers: Markers, certificates: PathBuf) -> Self {
        // A saved admission came from a start request, so it is newer than the Pod's assignment.
        let saved = markers.saved_admission();
        let current = Current {
            phase: Phase::Waiting,
            reason: None,
            code: ReasonCode::Other,
            since: None,
            may_start: saved.is_some(),
            admission: saved.or_else(|| assignment.admission.clone()),
            peers_saw_start: false,
        };
        let snapshots = Arc::new(Snapshots::new(markers.snapshots()));

        Self {
            assignment,
            markers,
            certificates,
            trials: TrialRunner::default(),
            etcd: OnceLock::new(),
            snapshots,
            resources: Mutex::default(),
            started_at: Instant::now(),
            current: Mutex::new(current),
            changed: Notify::new(),
        }
    }

    /// Decides whether etcd may start, given the peers' responses.
    pub(super) fn check_start(&self, peers: Peers) -> Verdict {
        let present = match self.markers.inspect() {
            DataReport::Unreadable(error) => return Verdict::Refuse(error),
            data => data != DataReport::Absent,
        };
        let pod_mark = match self.markers.started_in_pod() {
            Ok(pod_mark) => pod_mark,
            Err(error) => return Verdict::Refuse(error.to_string()),
        };

        let mut current = self.current.lock();
        current.peers_saw_start |= peers == Peers::Started;

        let awaits_start_request = !current.may_start && current.admission.is_some();
        if awaits_start_request && self.started_at.elapsed() >= OPERATOR_TIMEOUT {
            current.may_start = true;
            tracing::info!(
                timeout = ?OPERATOR_TIMEOUT,
                "received no start request from the operator; proceeding without one"
            );
        }

        check_start(&Facts {
            name: &self.assignment.name,
            uid: &self.assignment.uid,
            admission: current.admission.as_ref().map(|admission| admission.state),
            told_started: self.assignment.started,
            pod_mark,
            owner: self.markers.owner(),
            present,
            peers,
            may_start: current.may_start,
        })
    }

    /// Checks that etcd can start with the member's current certificates.
    pub(super) fn check_certificates(&self) -> Result<(), String> {
        certificates::check(&self.assignment, &self.certificates, Timestamp::now())
    }

    /// Returns the guard's current credentials for connecting to members.
    pub(super) fn credentials(&self) -> Credentials {
        if self.assignment.transport.is_default() {
            return Credentials::default();
        }
        certificates::credentials(&self.assignment, &self.certificates)
    }

    /// Opens the credentials that the operator has sealed for this member.
    pub(super) fn unseal_credentials(&self, sealed: &str) -> Result<Credentials, String> {
        certificates::unseal_credentials(&self.assignment, &self.certificates, sealed)
    }

    /// Returns the directory of the member's certificates.
    pub(super) fn certificates(&self) -> &Path {
        &self.certificates
    }

    /// Returns the member's bootstrap settings, if known.
    pub(super) fn admission(&self) -> Option<Admission> {
        self.current.lock().admission.clone()
    }

    /// Returns the marker for this member's volume.
    pub(super) fn mark(&self) -> VolumeMark {
        let Assignment { name, uid, .. } = &self.assignment;
        VolumeMark { name: name.clone(), uid: uid.clone(), started: true }
    }

    /// Sets the phase and its reason, and logs a change.
    pub(super) fn set_phase(&self, phase: Phase, reason: Option<String>) {
        self.set_phase_with_code(phase, reason, ReasonCode::Other);
    }

    /// Like [`Self::set_phase`], for a reason that the operator acts on.
    pub(super) fn set_phase_with_code(&self, phase: Phase, reason: Option<String>, code: ReasonCode) {
        let mut current = self.current.lock();
        if current.phase != phase || current.reason != reason {
            self.log_phase(phase, reason.as_deref());
        }

        if phase == Phase::Running {
            current.since = Some(Timestamp::now());
        }
        current.phase = phase;
        current.reason = reason;
        current.code = code;
    }

    fn log_phase(&self, phase: Phase, reason: Option<&str>) {
        let name = &self.assignment.name;
        match reason {
            Some(reason) if phase == Phase::Refused => {
                tracing::error!(member = %name, reason, "refusing to start etcd");
            }
            Some(reason) => tracing::info!(member = %name, ?phase, reason, "etcd is not started yet"),
            None => tracing::info!(member = %name, ?phase, "guard changed phase"),
        }
    }

    /// Returns the response to `GET /state`.
    pub(super) fn report(&self) -> GuardReport {
        // etcd's image has no `rm`, so nobody else can free the space. A member that is down may need the snapshot.
        if self.current.lock().phase == Phase::Running {
            self.snapshots.expire();
        }

        let is_marked = matches!(self.markers.owner(), Owner::Marked(mark) if mark == self.mark());
        let data = self.markers.inspect();
        #[expect(clippy::disallowed_methods, reason = "the description is only displayed")]
        let restored = files::read(&self.markers.restored()).ok().flatten();
        let space = crate::space(&self.markers.data());

        let mut resources = self.resources.lock().clone();
        if self.current.lock().phase == Phase::Refused {
            resources.database_revision = crate::data::database_revision(&self.markers.data());
        }

        let current = self.current.lock();
        let certificate_error = if current.phase == Phase::Waiting {
            self.check_certificates().err()
        } else {
            None
        };
        let has_started = self.assignment.started
            || current.peers_saw_start
            || is_marked
            || matches!(self.markers.started_in_pod(), Ok(true));
        let accepted_admission = if current.may_start {
            current.admission.clone()
        } else {
            None
        };

        GuardReport {
            phase: current.phase,
            reason: current.reason.clone(),
            code: current.code,
            start_error: certificate_error,
            started: has_started,
            data,
            space,
            since: current.since,
            admission: accepted_admission,
            snapshots: self.snapshots.seen(),
            restored,
            resources,
            ignored_variables: etcd::ignored_variables(),
        }
    }

    /// Accepts a request for the first start. Repeating the same request succeeds.
    pub(super) fn accept_start(&self, start: Start) -> Result<(), StartError> {
        let Assignment { name, peer_url, .. } = &self.assignment;
        let admission = start.admission;
        let is_listed = admission
            .initial_cluster
            .iter()
            .any(|peer| peer.name == name.0 && self.assignment.is_at(&peer.url));
        if !is_listed {
            return Err(StartError::Invalid(format!(
                "the initial cluster does not list member {name} with its peer URL {peer_url}"
            )));
        }

        let mut current = self.current.lock();
        let is_same = current.admission.as_ref() == Some(&admission);
        let too_late = |reason: &str| Err(StartError::TooLate(format!("member {name} {reason}")));
        match current.phase {
            Phase::Waiting | Phase::Resolving if is_same && current.may_start => return Ok(()),
            Phase::Waiting | Phase::Resolving => {}
            Phase::Running if is_same => return Ok(()),
            Phase::Running => {
                return too_late("is already running with a different initial cluster configuration");
            }
            Phase::Stopping => return too_late("is stopping"),
            Phase::Refused => {
                return too_late(&format!("cannot start: {}", current.reason.as_deref().unwrap_or_default()));
            }
        }

        self.markers.save_admission(&admission)?;
        current.admission = Some(admission);
        current.may_start = true;
        self.changed.notify_one();
        Ok(())
    }

    /// Resolves when a new start request is accepted.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use quorate_plan::{ClusterState, Peer};

    use super::*;
    use crate::guard::protocol::MINIMAL;

    fn state(dir: &std::path::Path, admission: Option<Admission>) -> SharedState {
        let assignment = Assignment { admission, ..serde_json::from_str(MINIMAL).unwrap() };
        SharedState::new(assignment, Markers::new(dir, dir), dir.to_owned())
    }

    fn admission(token: &str) -> Admission {
        let peer = Peer { name: "demo-a".into(), url: "http://a.demo:2380".into() };
        Admission { state: ClusterState::New, initial_cluster: vec![peer], token: token.into(), id: None }
    }

    #[test]
    fn the_guard_proceeds_without_a_start_request_after_the_timeout() {
        let dir = tempfile::tempdir().unwrap();
        for (admission, waited, expected) in [
            (Some(admission("t")), Duration::ZERO, false),
            (Some(admission("t")), OPERATOR_TIMEOUT, true),
            (None, OPERATOR_TIMEOUT, false),
        ] {
            let mut state = state(dir.path(), admission);
            state.started_at = Instant::now().checked_sub(waited).unwrap();
            assert_eq!(state.check_start(Peers::NotAsked) == Verdict::Ask, expected, "{waited:?}");
        }
    }

    #[test]
    fn the_last_start_request_survives_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let first = state(dir.path(), Some(admission("made")));
        assert_eq!(first.admission(), Some(admission("made")));
        assert!(matches!(first.check_start(Peers::NotAsked), Verdict::Wait(_)));
        for token in ["told", "told again", "told again"] {
            first.accept_start(Start { admission: admission(token) }).unwrap();
        }
        let second = state(dir.path(), Some(admission("made")));
        assert_eq!(second.admission(), Some(admission("told again")));
        assert_eq!(second.check_start(Peers::NotAsked), Verdict::Ask);
    }

    #[test]
    fn a_new_start_request_is_accepted_only_before_the_start() {
        for (phase, same, other) in [
            (Phase::Waiting, true, true),
            (Phase::Resolving, true, true),
            (Phase::Running, true, false),
            (Phase::Refused, false, false),
            (Phase::Stopping, false, false),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let state = state(dir.path(), Some(admission("t")));
            state.set_phase(phase, None);
            let take = |token| state.accept_start(Start { admission: admission(token) });
            assert_eq!(take("t").is_ok(), same, "{phase:?}");
            assert_eq!(take("u").is_ok(), other, "{phase:?}");
        }
    }

    #[test]
    fn a_start_request_that_cannot_be_saved_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let state = state(&dir.path().join("missing"), None);
        let taken = state.accept_start(Start { admission: admission("t") });
        assert!(matches!(taken, Err(StartError::NotSaved(_))), "{taken:?}");
        assert_eq!(state.admission(), None);
    }

    #[test]
    fn nothing_starts_on_unreadable_data_or_markers() {
        for (broken, is_absent) in [("data", false), ("quorate.json", true), ("started", true)] {
            let dir = tempfile::tempdir().unwrap();
            let state = state(dir.path(), None);
            state.accept_start(Start { admission: admission("t") }).unwrap();
            // Unlike a permission, a link to itself stops root too.
            std::os::unix::fs::symlink(broken, dir.path().join(broken)).unwrap();
            let Verdict::Refuse(error) = state.check_start(Peers::NoResponse) else {
                panic!("{broken}")
            };
            assert!(error.contains(broken) && error.contains("symbolic links"), "{error}");
            let report = state.report();
            let expected = if is_absent {
                DataReport::Absent
            } else {
                DataReport::Unreadable(error)
            };
            assert_eq!(report.data, expected);
            assert!(!report.started);
            std::fs::remove_file(dir.path().join(broken)).unwrap();
            assert_eq!(state.check_start(Peers::NoResponse), Verdict::Start { first: true });
        }
    }

    #[test]
    fn a_start_reported_by_peers_is_shown_in_the_state() {
        let dir = tempfile::tempdir().unwrap();
        let state = state(dir.path(), None);
        assert!(!state.report().started);
        assert!(matches!(state.check_start(Peers::Started), Verdict::Refuse(_)));
        assert!(state.report().started);
    }
}
