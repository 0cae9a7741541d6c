//! Finds the registrators that served the same container engine and prefix under another host name, and have
//! exited.
//!
//! A registrator has exited if its container no longer runs, or if it does not react when its marker is
//! rewritten. A registrator that reacts shares the engine on purpose, and keeps its keys.

use quorate_util::text::printable;
use tokio::time::Instant;

use super::{
    error::CallError,
    identity::Identity,
    lease::Scope,
    marker::{MAX_RESPONSE_TIME, Marker, marker_key, scan_markers},
    store::Store,
};
use crate::{container::is_short_id, docker::Engine};

/// A registrator that has exited.
pub(super) struct Predecessor {
    /// The ID of its lease, marker and ledger.
    pub(super) id: i64,
    pub(super) name: String,
    /// The revision of its marker.
    pub(super) revision: i64,
}

/// The other registrators of this engine and prefix that may turn out to be predecessors.
pub(super) struct Predecessors {
    engine: Engine,
    scope: Scope,
    /// Whether the markers have been read to find the candidates.
    pub(super) is_searched: bool,
    candidates: Vec<(i64, Probe)>,
}

/// The state of the test of whether a registrator is running.
#[derive(Clone, Copy)]
enum Probe {
    Unsent,
    Sent {
        revision: i64,
        deadline: Instant,
        /// The number of disruptions so far. After another one, a missing answer proves nothing.
        disruptions: u64,
    },
    /// The registrator is running, but is probably being replaced, so its container is still watched.
    Answered,
    Closed,
}

impl Probe {
    /// Returns whether etcd was disrupted while the probe awaited its answer.
    fn is_inconclusive(self, marker_revision: i64, disruptions_now: u64) -> bool {
        match self {
            Self::Sent { revision, disruptions, .. } => {
                revision == marker_revision && disruptions != disruptions_now
            }
            _ => false,
        }
    }

    fn has_timed_out(self, marker_revision: i64, now: Instant) -> bool {
        match self {
            Self::Sent { revision, deadline, .. } => revision == marker_revision && now >= deadline,
            _ => false,
        }
    }
}

impl Predecessors {
    pub(super) fn new(engine: Engine, scope: Scope) -> Self {
        Self { engine, scope, is_searched: false, candidates: Vec::new() }
    }

    /// Reads all markers to find the candidates.
    async fn search(&mut self, store: &mut Store, marker: &Marker) -> Result<(), CallError> {
        self.candidates.clear();

        let scan = scan_markers(store, |key, state| {
            let other = Identity::parse(&state.value);
            let id = self.scope.lease_id(other.name());
            // The ID is derived from the scope, so the key differs if the other registrator's scope does.
            if key != marker_key(id) || key == marker.key {
                return;
            }

            if other.is_on_engine_of(&marker.identity, &marker.runs) {
                self.candidates.push((id, Probe::Unsent));
            } else if other.address().is_some() && other.address() == marker.identity.address() {
                log_unproven(&other, state.lease);
            }
        });
        scan.await?;

        self.is_searched = true;
        Ok(())
    }

    pub(super) fn is_probing(&self) -> bool {
        self.candidates.iter().any(|(_, probe)| matches!(probe, Probe::Sent { .. }))
    }

    /// Advances the probes. Returns each predecessor until its marker is deleted.
    pub(super) async fn exited(
        &mut self,
        store: &mut Store,
        marker: &Marker,
    ) -> Result<Vec<Predecessor>, CallError> {
        if !self.is_searched {
            self.search(store, marker).await?;
        }

        let mut exited = Vec::new();
        for (id, probe) in &mut self.candidates {
            let key = marker_key(*id);
            let now = Instant::now();
            let Some(state) = store.get_one(&key).await? else {
                *probe = Probe::Closed;
                continue;
            };

            // The keys under the name of a waiting registrator may belong to another engine.
            let other = Identity::parse(&state.value);
            if !other.is_on_engine_of(&marker.identity, &marker.runs) || other.is_waiting {
                *probe = Probe::Closed;
                continue;
            }

            if probe.is_inconclusive(state.revision, store.disruptions) {
                *probe = Probe::Unsent;
            }
            if probe.has_timed_out(state.revision, now) || has_container_stopped(&self.engine, &other).await {
                exited.push(Predecessor { id: *id, name: other.name().into(), revision: state.revision });
                continue;
            }

            match *probe {
                Probe::Unsent => {
                    let result = store.swap(&key, state.revision, Some(&state.value), state.lease).await;
                    let time = other.response_time.unwrap_or(MAX_RESPONSE_TIME).min(MAX_RESPONSE_TIME);

                    // After a failure, such as the expiry of the other lease, the next check tries again.
                    if let Ok(Some(revision)) = result {
                        *probe = Probe::Sent {
                            revision,
                            deadline: Instant::now() + time,
                            disruptions: store.disruptions,
                        };
                    }
                }
                Probe::Sent { revision, .. } if revision != state.revision => {
                    tracing::info!(
                        other = other.location,
                        "another registrator shares this container engine"
                    );
                    let is_replaced =
                        is_short_id(other.name()) && other.address() == marker.identity.address();
                    *probe = if is_replaced { Probe::Answered } else { Probe::Closed };
                }
                Probe::Sent { .. } | Probe::Answered | Probe::Closed => {}
            }
        }

        self.candidates.retain(|(_, probe)| !matches!(probe, Probe::Closed));
        Ok(exited)
    }
}

/// Returns whether the engine confirms that a registrator's container no longer runs.
async fn has_container_stopped(engine: &Engine, registrator: &Identity) -> bool {
    match &registrator.container {
        Some(container) => engine.is_running(container).await == Ok(false),
        None => false,
    }
}

/// Reports a registrator that has this host's address but cannot be shown to be a predecessor.
fn log_unproven(other: &Identity, lease: i64) {
    let message = "leaving the keys of another registrator with this address in place, because \
                   nothing shows that it used this container engine";
    if lease == 0 {
        tracing::warn!(
            other = other.location,
            "{message}; they never expire, so if they are this host's, set -host-name={} to take \
             them over",
            printable(other.name())
        );
    } else {
        tracing::info!(other = other.location, "{message}");
    }
}
