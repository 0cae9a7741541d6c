//! A pure function that decides who holds a Lease, from its content, the time it last changed, and the
//! current time.

use std::time::Duration;

use k8s_openapi::api::coordination::v1::LeaseSpec;
use tokio::time::Instant;

use super::TERM;

/// A Lease as it was read.
#[derive(Debug, Clone, PartialEq)]
pub struct Record {
    /// The UID, which distinguishes a recreated Lease from its predecessor.
    pub uid: String,
    /// The Lease's spec.
    pub spec: LeaseSpec,
}

impl Record {
    /// Returns the holder's identity, or an empty string if there is no holder.
    pub fn holder(&self) -> &str {
        self.spec.holder_identity.as_deref().unwrap_or_default()
    }

    /// Returns how long the Lease is valid after a renewal. This is at least [`TERM`], because a manual edit
    /// must not shorten the term that the holder relies on.
    pub fn term(&self) -> Duration {
        let seconds = self.spec.lease_duration_seconds.and_then(|seconds| u64::try_from(seconds).ok());
        Duration::from_secs(seconds.unwrap_or_default()).max(TERM)
    }
}

/// The ownership of a Lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// This replica is the holder.
    Mine,
    /// The Lease can be acquired: it does not exist, was released, or was not renewed for a whole term.
    Free,
    /// Another replica is the holder.
    Theirs {
        /// When the Lease expires unless it is renewed.
        until: Instant,
    },
}

/// Determines who holds a Lease. `observed_at` is the local time at which the record was first seen in its
/// current state. The timestamps in the Lease are ignored because they come from another machine's clock.
pub(crate) fn evaluate(
    record: Option<&Record>,
    identity: &str,
    observed_at: Instant,
    now: Instant,
) -> Verdict {
    let Some(record) = record else {
        return Verdict::Free;
    };
    if record.holder().is_empty() {
        return Verdict::Free;
    }
    if record.holder() == identity {
        return Verdict::Mine;
    }

    match observed_at.checked_add(record.term()) {
        Some(until) if until <= now => Verdict::Free,
        Some(until) => Verdict::Theirs { until },
        None => Verdict::Theirs { until: now + TERM },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_verdict_follows_the_holder_and_expiry_of_the_lease() {
        let start = Instant::now();
        let after = |seconds: u64| start + Duration::from_secs(seconds);
        let held_by = |holder: &str, seconds: Option<i32>| {
            let holder_identity = Some(holder.to_owned());
            let spec = LeaseSpec { holder_identity, lease_duration_seconds: seconds, ..LeaseSpec::default() };
            Some(Record { uid: "1".into(), spec })
        };
        let nobody = Some(Record { uid: "1".into(), spec: LeaseSpec::default() });
        let theirs = |seconds| Verdict::Theirs { until: after(seconds) };
        for (record, now, verdict) in [
            (None, 0, Verdict::Free),
            (nobody, 0, Verdict::Free),
            (held_by("", Some(1)), 0, Verdict::Free),
            (held_by("a", Some(15)), 0, Verdict::Mine),
            // Another replica cannot acquire the Lease without changing the holder.
            (held_by("a", Some(15)), 99, Verdict::Mine),
            (held_by("b", Some(15)), 0, theirs(15)),
            (held_by("b", Some(15)), 14, theirs(15)),
            (held_by("b", Some(15)), 15, Verdict::Free),
            (held_by("b", Some(60)), 59, theirs(60)),
            (held_by("b", Some(60)), 60, Verdict::Free),
            (held_by("b", Some(1)), 14, theirs(15)),
            (held_by("b", Some(-7)), 14, theirs(15)),
            (held_by("b", None), 14, theirs(15)),
            (held_by("b", None), 15, Verdict::Free),
            (held_by("b", Some(i32::MAX)), 99, theirs(i32::MAX as u64)),
        ] {
            let output = evaluate(record.as_ref(), "a", start, after(now));
            assert_eq!(output, verdict, "{record:?} after {now} s");
        }
    }
}
