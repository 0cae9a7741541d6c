//! The value of a marker key, which identifies a registrator and its container engine. Does no I/O.
//!
//! Two registrators use the same engine if they see the same *run*: a running container with the same ID and
//! start time. The engine's own ID is no evidence, because Podman invents one for each call, cloned machines
//! share one, and socket proxies hide it. Cloned machines share container IDs too, but not start times.
//! For a registrator in a container, the engine's directory during one boot counts as a run too.
//!
//! The value is `NAME ADDRESS ENGINE DETAILS`, where `DETAILS` is JSON without spaces. Earlier releases write
//! a random ID as the last word, and ignore that word when they read a marker.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The maximum number of runs in a marker.
const SAMPLE_SIZE: usize = 16;

/// The address of a host that has none, which `-internal` allows.
pub(super) const NO_ADDRESS: &str = "-";

/// The identity of one registrator process.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Identity {
    /// The host's name and address, and the kind of container engine.
    #[serde(skip)]
    #[serde(rename = "place")]
    pub(super) location: String,
    /// Whether this process is starting on the machine to which the address of its place is assigned.
    #[serde(skip)]
    pub(super) starts_at_address: bool,
    /// A random ID of the process.
    pub(super) instance: String,
    /// The container that the process runs in, if that container is on the engine that it watches.
    pub(super) container: Option<String>,
    /// The digests of some runs on the engine.
    pub(super) runs: Vec<u64>,
    /// Whether the process is still waiting to see if the host name is free, and has written no service key.
    pub(super) is_waiting: bool,
    /// Whether the process has shut down and left its keys to a successor.
    pub(super) has_exited: bool,
    /// The time within which the holder of the host name restores its marker after another process wrote it.
    pub(super) response_time: Option<Duration>,
}

impl Identity {
    pub(super) fn parse(marker: &str) -> Self {
        let (place, details) = marker.rsplit_once(' ').unwrap_or((marker, ""));
        Self { location: place.to_owned(), ..serde_json::from_str(details).unwrap_or_default() }
    }

    pub(super) fn encode(&self) -> String {
        format!("{} {}", self.location, serde_json::to_string(self).unwrap_or_default())
    }

    pub(super) fn name(&self) -> &str {
        self.location.split(' ').next().unwrap_or_default()
    }

    pub(super) fn address(&self) -> Option<&str> {
        self.location.split(' ').nth(1).filter(|address| *address != NO_ADDRESS)
    }

    pub(super) fn shares_run(&self, runs: &[u64]) -> bool {
        self.runs.iter().any(|run| runs.contains(run))
    }

    /// Returns whether this marker's writer used the engine of `own`, which sees `runs`. That is the case if they
    /// share a run, or if the writer has vacated the place that `own` now has: it has shut down, saw no containers,
    /// or ran in the container that is now starting on the machine to which the address is assigned.
    pub(super) fn is_on_engine_of(&self, own: &Self, runs: &[u64]) -> bool {
        if self.shares_run(runs) {
            return true;
        }

        // The oldest markers hold only the name.
        let is_same_place = self.name() == own.name()
            && own.location.starts_with(&self.location)
            && (own.address().is_some() || runs.is_empty());

        // A clone has the same container and may have the same -ip, but that address is not assigned to it.
        let is_rebooted = own.starts_at_address && own.container.is_some() && self.container == own.container;
        let has_vacated = self.runs.is_empty() || self.has_exited || is_rebooted;

        is_same_place && has_vacated
    }

    /// Returns whether the marker is from a release that kept no ledger.
    pub(super) fn predates_ledger(&self) -> bool {
        self.instance.is_empty()
    }

    /// Replaces the runs that have ended, so that the sample settles on long-running containers. Returns
    /// whether the sample changed.
    pub(super) fn sample(&mut self, runs: &[u64]) -> bool {
        let before = std::mem::take(&mut self.runs);
        let kept = before.iter().filter(|run| runs.contains(run));
        let new = runs.iter().filter(|run| !before.contains(run));
        self.runs = kept.chain(new).take(SAMPLE_SIZE).copied().collect();

        self.runs != before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_identify_the_engine_and_the_place_is_the_fallback() {
        for (marker, place, is_same) in [
            (r#"h 10.0.0.1 Docker Engine {"runs":[2,9]}"#, "h 10.0.0.2 Docker Engine", true),
            (r#"h 10.0.0.1 Docker Engine {"runs":[9]}"#, "h 10.0.0.1 Docker Engine", false),
            ("h 10.0.0.1 Docker Engine 5e1f", "h 10.0.0.1 Docker Engine", true),
            ("h 10.0.0.1 Docker Engine 5e1f", "h 10.0.0.1 Podman Engine", false),
            ("h - Docker Engine 5e1f", "h - Docker Engine", false),
            (r#"h 10.0.0.1 Docker Engine {"runs":[9],"has_exited":true}"#, "h 10.0.0.1 Docker Engine", true),
            (r#"h 10.0.0.1 Docker Engine {"runs":[9],"has_exited":true}"#, "h 10.0.0.2 Docker Engine", false),
            ("h 5e1f", "h 10.0.0.1 Docker Engine", true),
        ] {
            let own = Identity { location: place.into(), ..Identity::default() };
            assert_eq!(Identity::parse(marker).is_on_engine_of(&own, &[1, 2]), is_same, "{marker}, {place}");
            assert_eq!(Identity::parse(&own.encode()), own);
        }
    }

    #[test]
    fn a_predecessor_is_told_from_other_machines() {
        // Run 1 is the engine's, 2 the registrator's and 3 an application's.
        let marker = Identity::parse(r#"h 10.0.0.1 Docker {"container":"a","runs":[1,2,3]}"#);
        for (case, place, starts_at_address, container, runs, is_same) in [
            ("the same container", "h 10.0.0.1 Docker", false, Some("a"), [1, 9], true),
            ("a recreated container", "h 10.0.0.1 Docker", false, Some("b"), [1, 9], true),
            ("a sidecar's recreated project", "h 10.0.0.1 Docker", true, Some("b"), [1, 9], true),
            ("a service instead of a container", "h 10.0.0.1 Docker", true, None, [3, 9], true),
            ("a rebooted host", "h 10.0.0.1 Docker", true, Some("a"), [8, 9], true),
            ("a renamed host", "g 10.0.0.2 Docker", true, Some("b"), [1, 9], true),
            ("a clone", "h 10.0.0.2 Docker", true, Some("a"), [8, 9], false),
            ("a clone with a copied -ip", "h 10.0.0.1 Docker", false, Some("a"), [8, 9], false),
            ("another host with the name", "h 10.0.0.2 Docker", true, Some("b"), [8, 9], false),
            ("another engine on the host", "h 10.0.0.1 Docker", true, Some("b"), [8, 9], false),
        ] {
            let container = container.map(str::to_owned);
            let own =
                Identity { location: place.into(), starts_at_address, container, ..Identity::default() };
            assert_eq!(marker.is_on_engine_of(&own, &runs), is_same, "{case}");
        }
    }

    #[test]
    fn a_full_sample_changes_only_when_one_of_its_runs_ends() {
        let (mut own, runs) = (Identity::default(), Vec::from_iter(0..40));
        assert_eq!([10, 0, 11].map(|first| own.sample(&runs[first..])), [true, false, true]);
        assert_eq!(own.runs, runs[11..27]);
    }
}
