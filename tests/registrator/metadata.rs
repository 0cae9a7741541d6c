//! `SERVICE_*` variables and labels, for cases that `cases.json` does not cover.

use quorate_registrator::{
    container::{Binding, Owner, Port},
    rules::{Host, Rules},
    service::services,
};

use crate::{address::container, cases::settings};

/// Returns the service names for 53/tcp and 53/udp, or `None` for a port that is not registered.
fn names(env: &[(&str, &str)]) -> [Option<String>; 2] {
    let mut container = container(&[("0.0.0.0", "53")]);
    let binding = Binding { ip: "0.0.0.0".into(), port: "53".into() };
    container.exposed.clear();
    container.ports = ["53/tcp", "53/udp"]
        .map(|port| (Port::parse(port), vec![binding.clone()]))
        .into();
    container.env = env.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let host = Host { name: "host1".into(), ip4: Some("10.9.17.201".into()), ip6: None };
    let found = services(&container, Owner::None, &Rules::default(), &host).unwrap().services;
    let name = |protocol: &str| {
        found
            .iter()
            .find(|item| item.protocol == protocol)
            .map(|item| item.name.clone())
    };
    ["tcp", "udp"].map(name)
}

#[test]
fn the_most_specific_variable_wins() {
    for (env, [tcp, udp]) in [
        ([("SERVICE_53_udp_NAME", "dns")].as_slice(), ["web-53", "dns"]),
        (&[("SERVICE_53_UDP_NAME", "dns"), ("SERVICE_53_NAME", "all")], ["all", "dns"]),
        (&[("SERVICE_50-60_tcp_NAME", "range"), ("SERVICE_50-60_NAME", "both")], ["range-53", "both-53"]),
        (&[("SERVICE_53_NAME", "port"), ("SERVICE_50-60_udp_NAME", "range")], ["port", "port"]),
        (&[("SERVICE_54_udp_NAME", "other"), ("SERVICE_NAME", "all")], ["all-53", "all-53"]),
        // Without a port, the protocol is part of an attribute name.
        (&[("SERVICE_UDP_NAME", "x")], ["web-53", "web-53"]),
    ] {
        assert_eq!(names(env), [Some(tcp.into()), Some(udp.into())], "{env:?}");
    }
}

#[test]
fn service_ignore_applies_unless_its_value_is_false() {
    for (env, registered) in [
        ([("SERVICE_IGNORE", "1")].as_slice(), [false, false]),
        (&[("SERVICE_IGNORE", "anything")], [false, false]),
        (&[("SERVICE_IGNORE", "false")], [true, true]),
        (&[("SERVICE_IGNORE", "No")], [true, true]),
        (&[("SERVICE_IGNORE", "0")], [true, true]),
        (&[("SERVICE_IGNORE", "true"), ("SERVICE_53_udp_IGNORE", "false")], [false, true]),
        (&[("SERVICE_53_tcp_IGNORE", "true")], [false, true]),
    ] {
        assert_eq!(names(env).map(|name| name.is_some()), registered, "{env:?}");
    }
}

#[test]
fn trim_service_tags_trims_only_the_tags_of_the_container() {
    let mut web = container(&[("0.0.0.0", "8080")]);
    web.env = vec!["SERVICE_TAGS=a b, c\n, ".into()];
    web.extra_tags = " d".into();

    for (flag, expected) in [
        ("-trim-service-tags", [" d", "a b", "c"].as_slice()),
        ("-trim-service-tags=false", &[" ", " c\n", " d", "a b"]),
    ] {
        let rules = settings(&[flag, "-ip=10.9.17.201", "etcd://h/p"]).rules;
        let mut found = services(&web, Owner::None, &rules, &Host::default()).unwrap().services;
        found[0].tags.sort();
        assert_eq!(found[0].tags, expected, "{flag}");
    }
}
