//! The interface between the commands and a cluster, with one implementation for each platform.
//!
//! A client only stores a request and reports on it. The reconciler carries the request out, and
//! [`outcome::Goal::outcome`] defines when a wait for it ends.

pub(crate) mod direct;
pub(crate) mod hosts;
pub(crate) mod local;
pub(crate) mod outcome;
pub(crate) mod restorer;
pub(crate) mod situation;
pub(crate) mod status_file;
pub(crate) mod wait;

use std::time::Duration;

use async_trait::async_trait;
use jiff::Timestamp;
use quorate_api::{EtcdClusterSpec, Tls};
use quorate_plan::{
    ClusterSize, MemberName, Policy, Side,
    certificates::Source,
    join::JoinRequest,
    status::{ClusterStatus, SideStatus, rejections::Rejection},
};

use self::{outcome::Baseline, situation::Situation};
use super::{WaitArgs, ui::exit::CommandError};

/// A client for one cluster.
#[async_trait(?Send)]
pub(crate) trait Client {
    /// Returns the component that carries out requests.
    fn actor(&self) -> Actor;

    /// Warns if nothing would carry out a request now. Fails instead if the command `waits`, and that is pointless.
    async fn check_actor(&mut self, waits: bool) -> Result<(), CommandError>;

    /// Fails if the actor has stopped during a wait. `status` is from the last [`Self::poll`].
    async fn watch_actor(&mut self, _status: &ClusterStatus) -> Result<(), CommandError> {
        Ok(())
    }

    /// Returns the status for display, and warns on standard error if it may be out of date.
    async fn status(&mut self) -> Result<ClusterStatus, CommandError>;

    /// Replaces another name for a member, such as the name of its host, with the member's name.
    async fn resolve(&mut self, request: Request) -> Result<Request, CommandError> {
        Ok(request)
    }

    /// Returns the state that decides whether the reconciler acts on `request`.
    async fn situation(&mut self, request: &Request) -> Result<Situation, CommandError>;

    /// Stores a request where the reconciler finds it. `wait` tells whether [`Self::poll`] follows.
    async fn submit(&mut self, request: &Request, wait: &WaitArgs) -> Result<Receipt, CommandError>;

    /// Returns the progress of a request.
    async fn poll(&mut self, request: &Request, receipt: &Receipt) -> Result<Poll, CommandError>;
}

/// A request to change a cluster.
#[derive(Debug, Clone)]
pub(crate) enum Request {
    Scale(ClusterSize),
    Replace(MemberName),
    /// Restarts one member, or else all members.
    Restart(Option<MemberName>),
    RotateCertificates,
    Join(JoinRequest),
}

impl Request {
    /// Returns how a spec that was read after the request, and has this size, takes the request back.
    pub(crate) fn reversal_by_size(&self, size: i64) -> Option<Reversal> {
        match self {
            Self::Scale(requested) if spec_size(*requested) != size => Some(Reversal::Size(size)),
            _ => None,
        }
    }
}

/// How someone else, such as a GitOps tool, has taken a request back.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Reversal {
    /// `spec.size` has this other value.
    Size(i64),
    /// The annotation with this key, which held the request, is gone.
    Annotation(&'static str),
}

/// What a client found when it submitted a request.
#[derive(Debug, Default)]
pub(crate) struct Receipt {
    /// The name of the cluster and its previous size, for a change of size.
    pub resized: (String, i64),
    /// The generation of the spec before the request, if the platform reads copies that may be older.
    pub generation: i64,
    /// The members to restart.
    pub members: Vec<MemberName>,
    /// The time in the request, if the platform compares it with later events.
    pub requested_at: Timestamp,
    /// The sides whose CA is to be replaced, each with the fingerprint of its CA before the request.
    pub rotated: Vec<(Side, Option<String>)>,
    pub baseline: Baseline,
    /// Text to print after the confirmation.
    pub note: Option<String>,
}

/// The progress of a request.
#[derive(Debug)]
pub(crate) struct Poll {
    pub status: ClusterStatus,
    /// Whether the status reflects the latest spec.
    pub current: bool,
    /// Whether the platform has work left that the status does not show, such as a restart.
    pub pending: bool,
    pub rejections: Vec<Rejection>,
    pub reversal: Option<Reversal>,
}

/// The component that carries out a request, and how often to poll it.
pub(crate) struct Actor {
    /// The name to use in messages.
    pub name: &'static str,
    pub poll_interval: Duration,
}

/// Returns the state of the peer or client certificates, unless that side does not use TLS.
fn certificates(status: &ClusterStatus, side: Side) -> Option<&SideStatus> {
    let all = status.certificates.as_ref()?;
    match side {
        Side::Peer => all.peer.as_ref(),
        Side::Client => all.client.as_ref(),
    }
}

/// Says how long clients have to load their new `files` during a CA rotation, unless they use no certificates.
fn rotation_note(spec: &EtcdClusterSpec, policy: Policy, files: &str) -> Option<String> {
    if Tls::requested_source(spec.tls.as_ref(), Side::Client) == Some(Source::None) {
        return None;
    }

    let window = Tls::rotation_window(spec.tls.as_ref())
        .unwrap_or(policy.propagation_delay)
        .as_secs();
    Some(format!(
        "clients have {window} s (spec.tls.rotationWindow) to load the new CA, and then {window} s to load \
         their new certificates\nthe new files appear in {files}"
    ))
}

/// Returns the value of `spec.size` for a size.
pub(crate) fn spec_size(size: ClusterSize) -> i64 {
    i64::try_from(size.get()).unwrap_or_default()
}
