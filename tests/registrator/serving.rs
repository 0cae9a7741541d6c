//! The table that decides whether a container has keys, and which containers are reported for having none.

use quorate_registrator::{
    container::{Container, Health, State},
    rules::Host,
    serving::{Reason, decide},
    tracked_containers::{KeyMapping, TrackedContainers},
};

use crate::{address::container, cases::settings};

const WEB: &[(&str, &str)] = &[("0.0.0.0", "8080")];
const ON_LOOPBACK: &[(&str, &str)] = &[("127.0.0.1", "8080")];

/// Returns the empty set of containers of a registrator with these flags.
pub fn tracked(flags: &str) -> TrackedContainers {
    let settings = settings(&Vec::from_iter(flags.split_whitespace().chain(["etcd://h/registrator"])));
    TrackedContainers::new(KeyMapping {
        outputs: settings.outputs_of("host1"),
        rules: settings.rules,
        policy: settings.policy,
        host: Host { name: "host1".into(), ip4: Some("10.9.17.201".into()), ip6: None },
    })
}

pub fn key_count(known: &TrackedContainers) -> usize {
    known.desired_keys().entries.len()
}

fn reason(known: &TrackedContainers) -> Option<Reason> {
    known.unregistered().next().map(|(_, reason)| reason)
}

fn warnings(known: &mut TrackedContainers) -> Vec<String> {
    let ignored = known.take_notices().into_iter().flat_map(|notice| notice.ignored);
    ignored.filter(|reason| reason.warn).map(|reason| reason.what).collect()
}

/// Returns a running container with labels of the form `NAME=VALUE`.
fn labelled(bindings: &[(&str, &str)], labels: &str) -> Container {
    let labels = labels.split_whitespace().map(|label| label.split_once('=').unwrap());
    let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    Container { labels, ..container(bindings) }
}

/// Returns the state that words such as `paused unhealthy` describe, and whether it had its stop signal.
fn state(facts: &str) -> (State, bool) {
    let mut state = State { running: true, ..State::default() };
    let mut has_stop_signal = false;
    for fact in facts.split_whitespace() {
        match fact {
            "signaled" => has_stop_signal = true,
            "paused" => state.paused = true,
            "starting" => state.health = Some(Health::Starting),
            "healthy" => state.health = Some(Health::Healthy),
            "unhealthy" => state.health = Some(Health::Unhealthy),
            exit => {
                state.running = false;
                state.exit_code = exit.strip_prefix("exit=").unwrap().parse().unwrap();
            }
        }
    }
    (state, has_stop_signal)
}

#[test]
fn every_row_of_the_table_decides_as_documented() {
    use Reason::*;
    for (facts, flags, expected) in [
        ("", "", Ok(())),
        ("healthy", "", Ok(())),
        ("exit=0", "", Err(Exited)),
        ("exit=1", "", Err(Exited)),
        ("exit=1", "-deregister=on-success", Ok(())),
        ("exit=0", "-deregister=on-success", Err(Exited)),
        ("exit=137", "-deregister=on-success", Err(Exited)),
        ("exit=-1", "-deregister=on-success", Err(Exited)),
        ("signaled healthy", "", Err(Stopping)),
        ("signaled healthy", "-deregister-on-stop=false", Ok(())),
        ("paused healthy", "", Ok(())),
        ("paused healthy", "-pause=remove", Err(Paused)),
        ("healthy", "-pause=remove", Ok(())),
        ("starting", "", Err(Starting)),
        ("starting", "-health=false", Ok(())),
        ("unhealthy", "", Err(Unhealthy)),
        ("unhealthy", "-health=false", Ok(())),
        // The first row that applies gives the reason.
        ("exit=0 signaled paused unhealthy", "-pause=remove", Err(Exited)),
        ("signaled paused unhealthy", "-pause=remove", Err(Stopping)),
        ("paused unhealthy", "-pause=remove", Err(Paused)),
        ("paused unhealthy", "", Err(Unhealthy)),
        ("signaled starting", "-deregister-on-stop=false", Err(Starting)),
        // A failure keeps only the keys that the container still had.
        ("exit=1 signaled", "-deregister=on-success", Err(Stopping)),
        ("exit=1 signaled", "-deregister=on-success -deregister-on-stop=false", Ok(())),
        ("exit=1 paused", "-deregister=on-success -pause=remove", Err(Paused)),
        ("exit=1 starting", "-deregister=on-success", Err(Starting)),
        ("exit=1 unhealthy", "-deregister=on-success", Err(Unhealthy)),
    ] {
        let (state, has_stop_signal) = state(facts);
        let policy = settings(&Vec::from_iter(flags.split_whitespace().chain(["etcd://h/p"]))).policy;
        assert_eq!(decide(&state, has_stop_signal, policy), expected, "{facts:?} with {flags:?}");
    }
}

#[test]
fn a_label_overrides_the_health_flag_and_nothing_else() {
    for (value, facts, flags, expected, warning_count) in [
        ("false", "starting", "", None, 0),
        ("False", "unhealthy", "", None, 0),
        ("0", "unhealthy", "", None, 0),
        ("false", "paused", "-pause=remove", Some(Reason::Paused), 0),
        ("true", "unhealthy", "", Some(Reason::Unhealthy), 0),
        ("true", "unhealthy", "-health=false", Some(Reason::Unhealthy), 0),
        ("true", "", "-health=false", None, 0),
        ("", "unhealthy", "", Some(Reason::Unhealthy), 0),
        // A typo leaves the flag in force.
        ("flase", "unhealthy", "", Some(Reason::Unhealthy), 1),
        ("flase", "healthy", "", None, 1),
    ] {
        let web = labelled(WEB, &format!("registrator.health={value}"));
        let mut known = tracked(flags);
        known.put(Container { state: state(facts).0, ..web }, 0);

        let case = format!("{value:?} for {facts:?} with {flags:?}");
        assert_eq!(reason(&known), expected, "{case}");
        assert_eq!(key_count(&known), usize::from(expected.is_none()), "{case}");
        assert_eq!(warnings(&mut known).len(), warning_count, "{case}");
    }
}

#[test]
fn a_container_that_would_have_no_key_anyway_is_not_reported() {
    for (bindings, labels, flags) in [
        ([].as_slice(), "", ""),
        (WEB, "SERVICE_IGNORE=1", ""),
        (WEB, "", "-explicit"),
        (WEB, "", "-compose-project=shop"),
        (WEB, "SERVICE_IGNORE=1 registrator.health=maybe", ""),
        (WEB, "SERVICE_IGNORE=1 registrator.network=missing", ""),
        (ON_LOOPBACK, "SERVICE_80_IGNORE=1", ""),
        (ON_LOOPBACK, "SERVICE_80_IGNORE=1", "-ip=10.9.17.201"),
        (ON_LOOPBACK, "", "-explicit -ip=10.9.17.201"),
    ] {
        for facts in ["", "starting", "unhealthy", "paused"] {
            let mut known = tracked(&format!("-pause=remove {flags}"));
            known.put(Container { state: state(facts).0, ..labelled(bindings, labels) }, 0);

            let case = format!("{facts:?} {bindings:?} {labels:?} with {flags:?}");
            assert_eq!((key_count(&known), reason(&known)), (0, None), "{case}");
            assert_eq!(warnings(&mut known), Vec::<String>::new(), "{case}");
        }
    }
}

#[test]
fn a_misconfiguration_is_reported_once_and_before_the_first_health_check() {
    for (bindings, labels) in [(ON_LOOPBACK, ""), (WEB, "registrator.network=missing")] {
        let mut known = tracked("-ip=10.9.17.201");
        for (facts, warning_count) in [("starting", 1), ("healthy", 0), ("unhealthy", 0)] {
            known.put(Container { state: state(facts).0, ..labelled(bindings, labels) }, 0);

            assert_eq!(reason(&known), Some(Reason::Misconfigured), "{facts} {labels:?}");
            assert_eq!(warnings(&mut known).len(), warning_count, "{facts} {labels:?}");
        }
    }
}

#[test]
fn a_lost_network_is_reported_unless_the_container_is_skipped() {
    for (labels, expected) in [("", Some(Reason::Misconfigured)), ("SERVICE_IGNORE=1", None)] {
        let mut owner = container(WEB);
        owner.state.started_at = "2026-11-22T00:00:01Z".into();
        let mut guest = Container { id: "guest".into(), name: "guest".into(), ..labelled(&[], labels) };
        guest.network_mode = format!("container:{}", owner.id);
        guest.state.started_at = "2026-11-22T00:00:02Z".into();

        let mut known = tracked("");
        known.put(owner.clone(), 0);
        known.put(guest, 0);
        assert_eq!(reason(&known), None);

        owner.state.started_at = "2026-11-22T00:00:03Z".into();
        known.put(owner.clone(), 0);
        assert_eq!(reason(&known), expected, "{labels:?} after a restart");
        assert_eq!(warnings(&mut known).len(), usize::from(expected.is_some()), "{labels:?}");

        known.remove(&owner.id);
        assert_eq!(reason(&known), expected, "{labels:?} after an exit");
    }
}

#[test]
fn a_container_is_polled_only_while_its_health_can_fail_without_an_event() {
    for (hides_failures, facts, flags, is_polled) in [
        (true, "healthy", "", true),
        (false, "healthy", "", false),
        (true, "healthy paused", "", false),
        (true, "healthy", "-health=false", false),
    ] {
        let mut known = tracked(flags);
        known.put(Container { state: State { hides_failures, ..state(facts).0 }, ..container(WEB) }, 0);

        assert!(known.take_rechecks(4_999).is_empty());
        assert_eq!(known.take_rechecks(5_000).len(), usize::from(is_polled), "{facts:?} with {flags:?}");
        assert!(known.take_rechecks(1 << 40).is_empty(), "only an inspection schedules the next one");
    }
}
