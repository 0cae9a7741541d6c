//! Time between moments of clocks that may differ.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

/// By how much clocks of several machines may differ before that counts as a clock that is wrong.
pub const CLOCKS_DIFFER: SignedDuration = SignedDuration::from_mins(5);

/// The time between two moments; zero when they are in the wrong order, as those of two clocks may be: nobody is given up
/// for a clock that is wrong.
pub fn elapsed(since: Timestamp, now: Timestamp) -> Duration {
    Duration::try_from(now.duration_since(since)).unwrap_or_default()
}

/// How long something was waited for. A moment that lies far in the future is one of a clock that was set back since, and
/// nothing is held up until that moment comes.
pub(crate) fn waited(since: Timestamp, now: Timestamp) -> Duration {
    match now.duration_since(since) < -CLOCKS_DIFFER {
        true => Duration::MAX,
        false => elapsed(since, now),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_of_a_clock_that_was_ahead_is_not_waited_for() {
        let now = Timestamp::from_second(10_000).unwrap();
        let at = |second| Timestamp::from_second(second).unwrap();
        let since = |second| waited(at(second), now);
        assert_eq!(elapsed(at(13_600), now), Duration::ZERO, "nobody is given up for it");
        assert_eq!(since(9_990), Duration::from_secs(10));
        assert_eq!(since(10_030), Duration::ZERO, "clocks of several machines differ a little");
        assert_eq!(since(13_600), Duration::MAX, "an hour, which was mended");
    }
}
