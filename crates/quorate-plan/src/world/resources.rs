//! What a platform observes about a member's CPU, memory and disk space.

use std::collections::BTreeSet;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// The state of a member's CPU, memory and disk space.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Resources {
    /// The lasting shortages that the member's guard measures.
    pub shortages: BTreeSet<Shortage>,
    /// When etcd last exited, if the kernel killed it for lack of memory.
    pub oom_killed: Option<Timestamp>,
    /// The last time that the kubelet evicted the member's Pod.
    pub eviction: Option<Eviction>,
    /// Why the running containers do not have the CPU and memory of the spec yet.
    pub pending_resize: Option<String>,
    /// Whether the spec has a lower CPU limit than the running member.
    pub awaits_lower_cpu_limit: bool,
    /// Whether the spec has a lower memory limit than the running member.
    pub awaits_lower_memory_limit: bool,
    /// When Quorate last requested a resize of the member's current Pod.
    pub resized: Option<Timestamp>,
    /// Whether that resize raised a limit.
    pub has_raised_limit: bool,
    /// The file system that holds the member's data, if it was measured.
    pub space: Option<Space>,
    /// What the running process was last found waiting for. It only explains why a member is not serving.
    pub stall: Option<Stall>,
    /// The revision in the database file of a member that is not running, if that is readable. The write-ahead log may
    /// have later revisions.
    pub database_revision: Option<i64>,
    /// The size that etcd would report for the database of a member that is not running. Only local mode reads it.
    pub database_size: Option<i64>,
}

/// Something outside etcd that keeps a running member from serving. Guards and agents send it, and an older reconciler
/// would reject a new variant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stall {
    /// A thread is blocked in a disk operation.
    Disk,
    /// The DNS name of the peers does not resolve.
    Dns,
}

/// The capacity of a file system, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Space {
    /// The size.
    pub total: u64,
    /// What etcd can still use.
    pub available: u64,
}

/// A resource of which a running member has too little.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Shortage {
    /// etcd uses almost all of its memory limit.
    NearMemoryLimit,
    /// etcd waits for a CPU that other processes use.
    Starved,
    /// etcd keeps reaching its CPU limit.
    Throttled,
    /// The memory limit leaves too little page cache for the database.
    DatabaseExceedsMemory,
    /// A shortage that only a later release knows.
    #[serde(other)]
    Unknown,
}

/// An eviction for lack of memory or disk space.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Eviction {
    /// When the eviction was observed.
    pub at: Timestamp,
    /// The kubelet's message, which names the resource.
    pub message: String,
}
