//! Shorter waits for clients, which `make test` requests with `QUORATE_TEST_TIMERS=short`.
//!
//! The clients of a test follow the status within a fraction of a second. Real clients do not, so optimized builds
//! ignore the variable. No timeout and no quorum check changes.

use std::time::Duration;

use quorate_plan::Policy;
use tracing::warn;

const VARIABLE: &str = "QUORATE_TEST_TIMERS";

/// Returns `policy`, with shorter waits if this is a debug build and the environment requests them.
pub(crate) fn apply(policy: Policy) -> Policy {
    if !cfg!(debug_assertions) || std::env::var_os(VARIABLE).is_none_or(|value| value != "short") {
        return policy;
    }

    warn!("{VARIABLE} is set, so real clients may get errors during a rolling update; use it only in tests");
    Policy {
        drain_period: Duration::from_millis(500),
        settle_delay: Duration::from_millis(500),
        propagation_delay: Duration::from_secs(2),
        ..policy
    }
}
