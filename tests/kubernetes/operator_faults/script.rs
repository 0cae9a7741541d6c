//! The faults that the proxy injects into the calls of one operator process.

use std::{collections::BTreeMap, time::Duration};

use fastrand::Rng;
use hyper::http::Method;

/// When the operator is killed.
#[derive(Debug, Clone, Copy)]
pub struct Kill {
    /// The number of the write, counted from 1.
    pub at: usize,
    /// Whether that write is forwarded before the kill.
    pub forwarded: bool,
}

/// The faults injected into watches.
#[derive(Debug, Clone, Copy, Default)]
pub struct Watches {
    /// Whether watches end after 2 to 5 s. They may deliver nothing during the last second.
    pub cut: bool,
    /// How long a new watch delivers nothing.
    pub initial_delay: Duration,
    /// The percentage of events that are delayed.
    pub late: u64,
    /// The percentage of events that are dropped.
    pub dropped: u64,
}

/// List responses by request path.
pub type Lists = BTreeMap<String, Vec<u8>>;

/// All faults for one process. The default injects none.
#[derive(Debug, Clone, Default)]
pub struct Script {
    pub kill: Option<Kill>,
    /// The write, counted from 1, that is forwarded but whose response is lost.
    pub lost: Option<usize>,
    /// The percentage of calls that get a random fault.
    pub faults: u64,
    pub watches: Watches,
    /// The stale response to the first list of each kind.
    pub stale: Lists,
}

impl Script {
    /// Returns a script that kills the operator at write number `index`.
    pub fn kill_at(index: usize, forwarded: bool) -> Self {
        Self { kill: Some(Kill { at: index, forwarded }), ..Self::default() }
    }
}

/// A fault for one call. The flag says whether the call is forwarded to the server first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The proxy responds with this status code.
    Respond(u16, bool),
    /// The proxy closes the connection.
    Cut(bool),
    /// The proxy never responds.
    Silence(bool),
}

impl Fault {
    /// Picks a random server or network fault.
    pub fn any(rng: &mut Rng, writes: bool) -> Self {
        match rng.u64(..40) {
            0..8 if writes => Self::Respond(409, false),
            0..12 => Self::Respond(429, false),
            12..17 => Self::Respond(500, false),
            17..21 => Self::Respond(500, true),
            21..27 => Self::Respond(503, false),
            27..33 => Self::Cut(false),
            33..39 => Self::Cut(true),
            _ => Self::Silence(rng.bool()),
        }
    }
}

/// The parts of a request that a script depends on.
#[derive(Debug, Clone)]
pub struct Call {
    pub method: Method,
    pub path: String,
}

impl Call {
    /// Returns whether the call is a write. Leases, Events and dry runs do not count, because they do not affect
    /// clusters.
    pub fn writes(&self) -> bool {
        let is_exempt = ["/leases", "/events", "dryRun="].iter().any(|kind| self.path.contains(kind));
        self.method != Method::GET && !is_exempt
    }

    pub fn watches(&self) -> bool {
        self.path.contains("watch=true") || self.path.contains("watch=1")
    }

    /// Returns whether the call is a list. Only lists have a `limit` parameter.
    pub fn lists(&self) -> bool {
        self.method == Method::GET && !self.watches() && self.path.contains("limit=")
    }
}
