//! The facts behind the messages that a platform reports. Rules match on these types, and only display the messages.

use std::collections::BTreeSet;

use jiff::Timestamp;

use crate::name::{MemberId, MemberName};

/// Where the members run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlatformKind {
    /// As processes on one machine.
    Local,
    /// On several hosts, each with an agent. The planner chooses the host of a new member.
    Hosts,
    /// In Pods. The scheduler chooses the node of a new member.
    Kubernetes,
}

/// A platform-specific difference between a member and the spec, which recreating the member removes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Drift {
    /// What differs. Two members with the same cause have the same outdated settings.
    pub cause: DriftCause,
    /// Describes the difference.
    pub message: String,
}

/// What differs between a member and the spec.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DriftCause {
    /// The member advertises this previous address of its host.
    Address(String),
    /// The member listens on other addresses.
    Listeners,
    /// The member has another setting for requiring client certificates.
    ClientCertificates,
    /// The Pod was created from the outdated template with this fingerprint.
    Pod(String),
    /// The Pod has this fingerprint, and is older than its EtcdMember.
    StalePod(String),
    /// A change that normally needs no restart could not be applied to the running Pod.
    InPlaceUpdate,
    /// The Pod was restored without its owner.
    Orphaned,
    /// The Pod still mounts the PVC that its data was restored from, which is being deleted or is needed on another node.
    RestoreSource,
}

impl Drift {
    /// Creates a difference.
    pub fn new(cause: DriftCause, message: impl Into<String>) -> Self {
        Self { cause, message: message.into() }
    }

    /// Returns whether this is a difference from the spec's configuration, which may be rejected.
    pub fn is_from_spec(&self) -> bool {
        matches!(self.cause, DriftCause::Pod(_) | DriftCause::InPlaceUpdate)
    }
}

/// Why a member is [blocked](super::Process::Blocked), for the causes that Quorate treats specially.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Blocker {
    /// The member's volume is missing or unusable.
    Volume,
    /// The member is in a stage that every start goes through.
    Starting,
    /// The member's Pod is terminating, and a new Pod follows.
    Stopping,
    /// `quorate down` or `quorate host drain` keeps the member stopped. Its process may still be exiting.
    Stopped,
    /// A backup is being loaded, and the message shows the progress.
    Restoring,
    /// The restore cannot succeed until the request or the backup store is changed, for this reason.
    RestoreRefused(String),
    /// The member's Pod waits for Kubernetes, for example to attach its volume. Neither its data nor the spec is at fault.
    Infrastructure,
    /// The scheduler finds no node for the member's Pod.
    Unschedulable,
    /// The member waits for the Pods of its peers to get addresses, or for their DNS names.
    Peers,
    /// An administrator has to act, and the message names the commands.
    Manual,
    /// The member is the successor of this member, whose removal would free the node or quota that it lacks.
    RoomTakenBy(MemberName),
}

/// The state of a member's settings that change without a restart.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct InPlace {
    /// The change that the member has yet to receive.
    pub due: Option<InPlaceChange>,
    /// When the last such change took effect. While the platform is still applying it, this is the present.
    pub changed: Option<Timestamp>,
}

/// What a change without a restart does, in order of rising risk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum InPlaceChange {
    /// It only adds CPU or memory.
    MoreResources,
    /// It changes labels or annotations, on which the member's network may depend.
    Metadata,
    /// It takes CPU or memory away.
    FewerResources,
}

/// A member that rejected a membership change for the time being.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deferral {
    /// The member that received the request.
    pub by: MemberId,
    /// The peers to which that member reports a connection.
    pub active_peers: BTreeSet<MemberId>,
}
