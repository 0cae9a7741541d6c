//! The causes of a wait that a member's Pod does not report in its status.

/// What a Pod is waiting for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PodWait {
    /// A disk or the Pod's network, with Kubernetes' Event. Kubernetes retries on its own.
    Infrastructure(String),
    /// The member's volume on the node's own disk, which may have been wiped, with the Event.
    LocalVolume(String),
    /// Another volume of the Pod, with the Event.
    OtherVolume(String),
    /// A node in this zone, where the member's disk is.
    Zone(String),
    /// The disk of the backup store, with a message that names its holder.
    Store(String),
}
