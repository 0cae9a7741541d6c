//! The keys of containers that have failed or are being stopped.

use quorate_registrator::{
    container::Container,
    tracked_containers::{KeyMapping, TrackedContainers},
};

use crate::{address::container, cases::settings};

fn tracked() -> TrackedContainers {
    let outputs = settings(&["etcd://h/registrator"]).outputs_of("host1");
    TrackedContainers::new(KeyMapping { outputs, failed_retention: Some(30_000), ..KeyMapping::default() })
}

/// Returns a container with the same key as all others. A higher port means a later start.
fn web(port: &str) -> Container {
    let mut web = container(&[("10.9.17.201", port)]);
    (web.id, web.state.started_at) = (port.into(), port.into());
    web
}

#[test]
fn a_running_container_wins_the_key_of_a_failed_one() {
    let mut failed = web("8080");
    (failed.state.running, failed.state.exit_code) = (false, 1);
    for [second, third] in [[failed.clone(), web("8081")], [web("8081"), failed]] {
        let mut known = tracked();
        known.put(web("8080"), 0);
        known.put(second, 1);
        assert!(known.put(third, 2).changed);
        let values: Vec<_> = known.desired_keys().entries.into_values().map(|key| key.value).collect();
        assert_eq!(values, ["10.9.17.201:8081".into()]);
    }
}

#[test]
fn a_draining_container_stays_deregistered_for_its_stop_timeout() {
    for (stop_timeout, now, keys) in
        [(30, 30_999, 0), (30, 31_000, 1), (-1, 1 << 40, 0), (i64::MAX, 1 << 40, 0)]
    {
        let (mut known, mut web) = (tracked(), web("8080"));
        (web.state.stop_signal, web.state.stop_timeout) = (15, stop_timeout);
        known.put(web, 0);
        known.asked_to_stop("8080", 15, 0);
        known.expire(now);
        assert_eq!(known.desired_keys().entries.len(), keys, "--stop-timeout={stop_timeout} at {now} ms");
    }
}
