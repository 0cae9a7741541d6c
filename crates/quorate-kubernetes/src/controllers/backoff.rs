//! Exponential backoff with jitter.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    time::Duration,
};

use crate::cache::store::Key;

/// The retry delays of a controller. The delay doubles after every failure.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BackOff {
    /// The delay after the first failure.
    pub(crate) first: Duration,
    /// The maximum delay.
    pub(crate) longest: Duration,
}

impl BackOff {
    /// Returns the delay after this many consecutive failures. Jitter shortens it by up to a quarter, even at
    /// the maximum, so that objects that failed together in an API server outage do not retry together.
    pub(crate) fn after(self, failures: u32, key: &Key) -> Duration {
        let doublings = failures.saturating_sub(1).min(16);
        let delay = self.first.saturating_mul(1 << doublings).min(self.longest);

        let mut hasher = DefaultHasher::new();
        (failures, key).hash(&mut hasher);
        let [share, ..] = hasher.finish().to_le_bytes();
        delay - delay / 4 * u32::from(share) / 255
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const BACKOFF: BackOff = BackOff { first: Duration::from_millis(400), longest: Duration::from_secs(30) };

    fn key(name: &str) -> Key {
        Key::new("ns", name)
    }

    #[test]
    fn delays_grow_up_to_a_limit() {
        for (failures, delay) in
            [(0, 400), (1, 400), (2, 800), (4, 3200), (7, 25_600), (8, 30_000), (u32::MAX, 30_000)]
        {
            let pause = BACKOFF.after(failures, &key("demo"));
            let delay = Duration::from_millis(delay);
            assert!(pause <= delay && pause >= delay * 3 / 4, "{failures}: {pause:?}");
        }
    }

    #[test]
    fn jitter_spreads_out_retries() {
        for failures in [1, 9] {
            let pauses: BTreeSet<_> =
                (0..40).map(|n| BACKOFF.after(failures, &key(&format!("demo-{n}")))).collect();
            assert!(pauses.len() > 30, "{failures}: {pauses:?}");
        }
        assert_ne!(BACKOFF.after(3, &key("demo-12")), BACKOFF.after(3, &key("demo-21")));
    }
}
