//! The address and port that a service is registered at, for cases that `cases.json` does not cover.

use std::collections::BTreeMap;

use quorate_registrator::{
    container::{Binding, Container, Network, Owner, Port, State},
    rules::{Host, Rules},
    service::services,
};

use crate::cases::settings;

/// Returns a container that publishes port 80 at the given host addresses and ports.
pub fn container(bindings: &[(&str, &str)]) -> Container {
    let binding = |&(ip, port): &(&str, &str)| Binding { ip: ip.into(), port: port.into() };
    Container {
        id: "e20f9c1a7656".into(),
        name: "web".into(),
        image: "web".into(),
        state: State { running: true, ..State::default() },
        exposed: vec![Port::parse("80/tcp")],
        ports: BTreeMap::from([(Port::parse("80/tcp"), bindings.iter().map(binding).collect())]),
        network_mode: "default".into(),
        ..Container::default()
    }
}

/// Returns the address and port of the container's only service, or the reason why its port is ignored.
fn registered(container: &Container, arguments: &[&str]) -> String {
    registered_with(container, Owner::None, arguments)
}

fn registered_with(container: &Container, owner: Owner<'_>, arguments: &[&str]) -> String {
    let arguments = [arguments, &["etcd://h/p"]].concat();
    let host = Host { name: "host1".into(), ip4: Some("10.9.17.201".into()), ip6: None };
    let found = services(container, owner, &settings(&arguments).rules, &host).unwrap();
    match (found.services.as_slice(), found.ignored.as_slice()) {
        ([one], []) => format!("{} {}", one.ip, one.port),
        ([], [reason]) => reason.what.clone(),
        _ => panic!("{found:?}"),
    }
}

#[test]
fn a_binding_that_clients_can_reach_is_preferred() {
    let refused = "port 80 is published only on a loopback address, so it is not reachable at the -ip address; \
                   publish it on that address too, or skip it with the label SERVICE_80_IGNORE=1";
    for (bindings, arguments, location) in [
        (
            [("127.0.0.1", "5432"), ("192.168.1.5", "5433")].as_slice(),
            ["-ip=192.168.1.5"].as_slice(),
            "192.168.1.5 5433",
        ),
        (&[("127.0.0.1", "5432"), ("192.168.1.5", "5433")], &[], "192.168.1.5 5433"),
        (&[("::1", "1"), ("127.0.0.1", "2"), ("0.0.0.0", "3")], &["-ip=192.168.1.5"], "192.168.1.5 3"),
        (&[("::", "1"), ("0.0.0.0", "2")], &["-ip=192.168.1.5"], "192.168.1.5 2"),
        (&[("0.0.0.0", "1"), ("::", "2")], &["-ip=2001:db8::5"], "2001:db8::5 2"),
        (&[("127.0.0.1", "1"), ("::1", "2")], &["-ip=192.168.1.5"], refused),
        (&[("127.0.0.1", "1")], &["-ip=127.0.0.1"], "127.0.0.1 1"),
        (&[("10.0.0.5", "1"), ("192.168.1.5", "2")], &["-ip=192.168.1.5"], "192.168.1.5 2"),
        (&[("0.0.0.0", "1"), ("192.168.1.5", "2")], &["-ip=192.168.1.5"], "192.168.1.5 1"),
        // Behind NAT, no binding has the -ip address.
        (&[("::", "1"), ("10.0.0.5", "2"), ("10.0.0.6", "3")], &["-ip=192.168.1.5"], "192.168.1.5 2"),
        (&[("127.0.0.1", ""), ("", "2")], &[], "10.9.17.201 2"),
    ] {
        assert_eq!(registered(&container(bindings), arguments), location, "{bindings:?} {arguments:?}");
    }
}

#[test]
fn a_binding_is_never_registered_at_an_address_that_it_does_not_serve() {
    for (bindings, flag, start) in [
        ([("::", "1")].as_slice(), "-ip=192.168.1.5", "port 80: published on IPv6, but -ip selects IPv4"),
        (&[("127.0.0.1", "1"), ("::", "2")], "-ip=192.168.1.5", "port 80: published on IPv6"),
        (&[("2001:db8::5", "1")], "-ip=192.168.1.5", "port 80: published on IPv6"),
        (&[("0.0.0.0", "1")], "-ip=2001:db8::5", "port 80: published on IPv4, but -ip selects IPv6"),
        (&[("10.0.0.5", "1")], "-ip-family=ipv6", "port 80: published on IPv4, but -ip-family selects"),
        (&[("127.0.0.1", "1")], "-ip=", "port 80: published only on 127.0.0.1"),
        (&[("", "1")], "-ip-family=ipv6", "port 80: cannot determine the host's"),
        (&[("10.0.0.5", "1")], "-ip=10.9.17.201", "port 80: published on 10.0.0.5"),
        (&[("10.0.0.5", "1"), ("0.0.0.0", "2")], "-ip=10.9.17.201", "10.9.17.201 2"),
        (&[("2001:db8::6", "1"), ("2001:db8::5", "2")], "-ip=2001:DB8:0::5", "2001:DB8:0::5 2"),
        (&[("0.0.0.0", "1"), ("2001:db8::5", "2")], "-ip-family=ipv6", "2001:db8::5 2"),
        (&[("0.0.0.0", "1")], "-ip=0.0.0.0", "10.9.17.201 1"),
        // Podman's binding serves both families, and a host name may stand for either.
        (&[("", "1")], "-ip=2001:db8::5", "2001:db8::5 1"),
        (&[("::", "1")], "-ip=node1.example.com", "node1.example.com 1"),
    ] {
        let found = registered(&container(bindings), &[flag]);
        assert!(found.starts_with(start), "{bindings:?} {flag}: {found}");
    }
    let host = Host { name: "host1".into(), ip4: None, ip6: Some("2001:db8::5".into()) };
    let found = services(&container(&[("0.0.0.0", "1")]), Owner::None, &Rules::default(), &host).unwrap();
    assert!(found.services.is_empty() && found.ignored[0].what.contains("IPv4 address"), "{found:?}");
}

/// Returns a container with these bindings in one dual-stack network whose options are unknown.
fn dual_stack(bindings: &[(&str, &str)]) -> Container {
    let network = Network { ip: "172.18.0.2".into(), ip6: "2001:db8::2".into(), ..Network::default() };
    Container { networks: BTreeMap::from([("front".into(), network)]), ..container(bindings) }
}

#[test]
fn a_routed_address_is_used_if_no_host_port_works() {
    let both = [("0.0.0.0", "8080"), ("::", "")];
    for (bindings, flag, start) in [
        (both.as_slice(), "-ip=", "10.9.17.201 8080"),
        (&both, "-ip=node1.example.com", "node1.example.com 8080"),
        (&both, "-ip=2001:db8:1::1", "2001:db8::2 80"),
        (&both, "-ip-family=ipv6", "2001:db8::2 80"),
        (&[("127.0.0.1", "8080"), ("::", "")], "-ip=", "2001:db8::2 80"),
        (&[("127.0.0.1", "8080"), ("::", "")], "-ip=10.9.17.201", "2001:db8::2 80"),
        (&[("::", ""), ("0.0.0.0", "")], "-ip=", "172.18.0.2 80"),
        (&[("0.0.0.0", ""), ("::", "")], "-ip=2001:db8:1::1", "2001:db8::2 80"),
        (&[("::", "")], "-ip-family=ipv4", "port 80 is routed, but"),
    ] {
        let found = registered(&dual_stack(bindings), &[flag]);
        assert!(found.starts_with(start), "{bindings:?} {flag}: {found}");
    }
    // A label replaces the host's address, so the host port remains the right one.
    let mut labelled = dual_stack(&both);
    labelled.labels.insert("ip".into(), "10.50.0.7".into());
    assert_eq!(registered(&labelled, &["-ip=2001:db8:1::1", "-useIpFromLabel=ip"]), "10.50.0.7 8080");
    // Without the networks' options, the routed one of two cannot be identified.
    let mut twice = dual_stack(&[("::", "")]);
    twice
        .networks
        .insert("back".into(), Network { ip6: "fd00::2".into(), ..Network::default() });
    assert!(registered(&twice, &[]).ends_with("allow /networks/ID"));
}

#[test]
fn a_routed_or_unreachable_port_does_not_rename_the_other_service() {
    let host = Host { name: "host1".into(), ..Host::default() };
    let rules = settings(&["-ip=10.9.17.201", "etcd://h/p"]).rules;
    for (host_port, names) in [("", ["web", "web-443"].as_slice()), ("8443", &["web-80"])] {
        let mut container = dual_stack(&[("0.0.0.0", "8080")]);
        container
            .ports
            .insert(Port::parse("443"), vec![Binding { ip: "::".into(), port: host_port.into() }]);
        let found = services(&container, Owner::None, &rules, &host).unwrap().services;
        assert_eq!(found.iter().map(|service| &service.name).collect::<Vec<_>>(), names);
    }
}

#[test]
fn only_ip_family_changes_the_family_of_a_lan_container() {
    let mut lan = dual_stack(&[]);
    lan.networks.get_mut("front").unwrap().in_lan = Some(true);
    assert_eq!(registered(&lan, &["-ip=2001:db8:1::1"]), "172.18.0.2 80");
    assert_eq!(registered(&lan, &["-ip-family=ipv6"]), "2001:db8::2 80");
}

#[test]
fn the_rootless_host_network_is_registered_only_at_its_own_address() {
    let mut rootless = exposed("host", "host", "");
    rootless.networks.get_mut("host").unwrap().in_lan = Some(false);
    assert!(registered(&rootless, &["-internal"]).ends_with("with -p instead"));
    assert_eq!(registered(&rootless, &["-internal", "-ip=10.0.2.100"]), "10.0.2.100 80");
}

#[test]
fn a_label_sets_the_address_if_its_value_is_valid() {
    for (value, location) in [
        ("10.50.0.7", "10.50.0.7 8080"),
        ("10.50.0.7/24", "10.50.0.7 8080"),
        ("2001:db8::7/64", "2001:db8::7 8080"),
        ("", "10.9.17.201 8080"),
        ("node1.example.com", "node1.example.com 8080"),
        ("node_1-a", "node_1-a 8080"),
    ] {
        let mut container = container(&[("0.0.0.0", "8080")]);
        container.labels.insert("com.acme.ip".into(), value.into());
        assert_eq!(registered(&container, &["-useIpFromLabel=com.acme.ip"]), location, "{value:?}");
    }
    for value in
        ["10.50.0.700", "0.0.0.0", "10.50.0.7:80", "node1..example", "a b", "/24", "a\nb", &"n".repeat(300)]
    {
        let mut container = container(&[("0.0.0.0", "8080")]);
        container.labels.insert("com.acme.ip".into(), value.into());
        let message = registered(&container, &["-useIpFromLabel=com.acme.ip", "-ip=10.9.17.201"]);
        assert!(message.starts_with("port 80: the label com.acme.ip") && message.len() < 250, "{message}");
        assert!(!message.contains("-ip") && !message.contains('\n'), "{message}");
    }
}

#[test]
fn a_port_without_an_address_is_reported_with_the_flag_to_set() {
    let container = container(&[("::", "8080")]);
    assert!(registered(&container, &[]).ends_with("set it with -ip"));
    for arguments in [["-internal"].as_slice(), &["-internal", "-network=lan"]] {
        let message = registered(&container, arguments);
        assert!(message.contains("-useIpFromLabel") && !message.contains("-ip"), "{message}");
    }
}

/// Returns a container in one network that exposes port 80 but does not publish it.
fn exposed(mode: &str, network: &str, ip: &str) -> Container {
    let mut container = container(&[]);
    container.ports.clear();
    container.network_mode = mode.into();
    container.networks = BTreeMap::from([(network.into(), Network { ip: ip.into(), ..Network::default() })]);
    container
}

#[test]
fn an_unpublished_port_is_registered_if_its_network_is_externally_reachable() {
    let (host, lan) = (exposed("host", "host", ""), exposed("lan", "lan", "192.168.7.40"));
    let bridge = exposed("bridge", "bridge", "172.17.0.8");
    let unpublished = "port 80 not published on host";
    for (container, arguments, location) in [
        (&host, [].as_slice(), "10.9.17.201 80"),
        (&host, &["-internal"], "10.9.17.201 80"),
        (&host, &["-internal", "-ip=192.168.1.5"], "192.168.1.5 80"),
        (&lan, &["-ip=192.168.1.5"], "192.168.7.40 80"),
        (&bridge, &[], unpublished),
        (&bridge, &["-internal"], "172.17.0.8 80"),
    ] {
        assert_eq!(registered(container, arguments), location, "{} {arguments:?}", container.network_mode);
        // A container that shares this container's network gets the same result.
        let mut guest = exposed(&format!("container:{}", container.id), "", "");
        guest.networks.clear();
        assert_eq!(registered_with(&guest, Owner::Known(container), arguments), location, "{arguments:?}");
    }
}

#[test]
fn a_lan_container_is_detected_by_its_network() {
    for (mode, is_listed, in_lan, is_reached) in [
        ("lan", false, None, true),
        // The network mode can be a network ID.
        ("4f0c", false, None, true),
        ("other", false, None, false),
        // Podman reports every network mode as "bridge", and lists the port.
        ("bridge", true, None, false),
        ("bridge", true, Some(true), true),
        // In Docker, a container on an internal bridge looks the same as a container on macvlan.
        ("lan", false, Some(false), false),
    ] {
        let mut container = exposed(mode, "lan", "192.168.7.40");
        if is_listed {
            container.ports.insert(Port::parse("80/tcp"), Vec::new());
        }
        let network = container.networks.get_mut("lan").unwrap();
        (network.id, network.in_lan) = ("4f0c9b1e".into(), in_lan);
        let location = if is_reached {
            "192.168.7.40 80"
        } else {
            "port 80 not published on host"
        };
        assert_eq!(registered(&container, &[]), location, "{mode} {is_listed} {in_lan:?}");
    }
}

#[test]
fn a_swarm_routing_mesh_port_is_reported_with_a_hint() {
    let mut task = exposed("default", "ingress", "10.0.0.7");
    task.ports.insert(Port::parse("80/tcp"), Vec::new());
    assert!(registered(&task, &[]).ends_with("mode=host"));
}

#[test]
fn pod_ports_are_registered_for_the_members_and_not_the_infra_container() {
    let mut infra = container(&[("0.0.0.0", "8080")]);
    infra.name = "0123456789ab-infra".into();
    let member = exposed(&format!("container:{}", infra.id), "", "");
    assert_eq!(registered_with(&member, Owner::Known(&infra), &[]), "10.9.17.201 8080");
    assert!(registered(&infra, &[]).contains("pod"));
    // An infra container with a different name is detected by its image.
    for (name, image, is_infra) in [
        ("x", "localhost/podman-pause:4.3.1-0", true),
        ("k8s_POD_x", "registry.k8s.io/pause:3.10", true),
        ("my-infra", "web", false),
    ] {
        (infra.name, infra.image) = (name.into(), image.into());
        assert_eq!(registered(&infra, &[]).contains("pod"), is_infra, "{name} {image}");
    }
}
