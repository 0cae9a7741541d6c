//! Durations between timestamps that may come from different clocks.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

/// The maximum clock skew between machines. Beyond this, a clock is considered wrong.
pub const CLOCKS_DIFFER: SignedDuration = SignedDuration::from_mins(5);

/// Returns the time from `since` to `now`, or zero if `since` is later. Use this for timeouts, so that clock
/// skew never makes a member time out.
pub fn elapsed(since: Timestamp, now: Timestamp) -> Duration {
    Duration::try_from(now.duration_since(since)).unwrap_or_default()
}

/// Returns how long a wait that began at `since` has lasted. If `since` is far in the future, the clock has
/// been set back, and the wait counts as over instead of blocking until that time.
pub(crate) fn waited(since: Timestamp, now: Timestamp) -> Duration {
    if now.duration_since(since) < -CLOCKS_DIFFER {
        Duration::MAX
    } else {
        elapsed(since, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_far_in_the_future_does_not_block() {
        let now = Timestamp::from_second(10_000).unwrap();
        let at = |second| Timestamp::from_second(second).unwrap();
        let since = |second| waited(at(second), now);
        assert_eq!(elapsed(at(13_600), now), Duration::ZERO, "no timeout expires");
        assert_eq!(since(9_990), Duration::from_secs(10));
        assert_eq!(since(10_030), Duration::ZERO, "a small skew is normal");
        assert_eq!(since(13_600), Duration::MAX, "the clock was set back by an hour");
    }
}
