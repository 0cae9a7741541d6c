//! The keys of containers that have failed or are being stopped.

use quorate_registrator::container::Container;

use crate::{
    address::container,
    serving::{key_count, tracked},
};

const SIGHUP: i64 = 1;
const SIGTERM: i64 = 15;

/// Returns a container with the same key as all others. A higher port means a later start.
fn web(port: &str) -> Container {
    let mut web = container(&[("10.9.17.201", port)]);
    web.id = port.into();
    web.state.started_at = port.into();
    web.state.stop_signal = SIGTERM;
    web
}

fn failed(mut container: Container) -> Container {
    container.state.running = false;
    container.state.exit_code = 1;
    container
}

fn restarted(mut container: Container) -> Container {
    container.state.started_at.push('0');
    container
}

#[test]
fn a_running_container_wins_the_key_of_a_failed_one() {
    for [second, third] in [[failed(web("8080")), web("8081")], [web("8081"), failed(web("8080"))]] {
        let mut known = tracked("-deregister=on-success");
        known.put(web("8080"), 0);
        known.put(second, 1);
        known.put(third, 2);

        let values: Vec<_> = known.desired_keys().entries.into_values().map(|key| key.value).collect();
        assert_eq!(values, ["10.9.17.201:8081".into()]);
    }
}

#[test]
fn a_draining_container_returns_ten_minutes_after_its_stop_timeout() {
    for (stop_timeout, now, keys) in [
        (10, 300_000, 0),
        (10, 609_999, 0),
        (10, 610_000, 1),
        (3600, 4_199_999, 0),
        (3600, 4_200_000, 1),
        (-1, 1 << 40, 0),
        (i64::MAX, 1 << 40, 0),
    ] {
        let mut web = web("8080");
        web.state.stop_timeout = stop_timeout;
        let mut known = tracked("");
        known.put(web.clone(), 0);
        known.signaled("8080", SIGTERM, 0);
        known.put(web.clone(), 0);

        let case = format!("--stop-timeout={stop_timeout} at {now} ms");
        known.expire(now);
        assert_eq!(known.take_rechecks(now).len(), keys, "{case}");
        assert_eq!(key_count(&known), 0, "{case}: only an inspection shows that the container still runs");

        known.put(web, now);
        assert_eq!(key_count(&known), keys, "{case}");
    }
}

#[test]
fn a_container_that_fails_after_its_stop_signal_never_returns() {
    let mut known = tracked("-deregister=on-success -ttl=0");
    known.put(web("8080"), 0);
    known.signaled("8080", SIGTERM, 0);
    known.put(failed(web("8080")), 1_000);

    for now in [1_000, 1 << 40] {
        known.expire(now);
        assert_eq!(key_count(&known), 0, "at {now} ms");
    }
}

#[test]
fn a_signal_counts_even_if_it_precedes_the_first_inspection() {
    for (signal, keys) in [(SIGTERM, 0), (SIGHUP, 1)] {
        let mut known = tracked("");
        known.began("8080");
        known.signaled("8080", signal, 0);
        known.put(web("8080"), 0);
        assert_eq!(key_count(&known), keys, "signal {signal}");
    }
}

#[test]
fn a_stop_signal_applies_only_to_the_run_that_received_it() {
    for (events, keys) in [
        ("signal start", 1),
        // The start event was lost.
        ("signal", 1),
        // An inspection was ahead of the events.
        ("inspection signal start", 1),
        ("signal start signal", 0),
    ] {
        let mut known = tracked("");
        known.put(web("8080"), 0);
        for event in events.split(' ') {
            match event {
                "signal" => assert!(known.signaled("8080", SIGTERM, 0)),
                "start" => known.began("8080"),
                _ => known.put(restarted(web("8080")), 0),
            }
        }

        known.put(restarted(web("8080")), 0);
        assert_eq!(key_count(&known), keys, "{events}");
    }
}
