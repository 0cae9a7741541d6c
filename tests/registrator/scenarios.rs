//! Setups in which a plausible address does not work. The binary runs against the fake engine, whose replies
//! follow Docker's source code.

use std::{collections::BTreeMap, process::Command};

use quorate_test::registrator::{
    engine::{Engine, Run, id_of},
    eventually,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use quorate_test::tag;

use crate::lifecycle::{Fixture, key};

/// The result of a `-dry-run`.
#[derive(Debug)]
pub struct Preview {
    pub code: Option<i32>,
    /// The values by key, without the prefix.
    pub keys: BTreeMap<String, String>,
    pub log: String,
}

impl Preview {
    /// Runs the registrator through the command `wrapper`, which may be empty.
    pub fn run(docker: &str, wrapper: &[&str], arguments: &[&str]) -> Self {
        let output = Command::new("env")
            .args(wrapper)
            .args([env!("CARGO_BIN_EXE_quorate-registrator"), "-dry-run", "-host-name=host1"])
            .args(arguments)
            .arg("etcd://127.0.0.1:1/r")
            .env("DOCKER_HOST", docker)
            .env_remove("RUST_LOG")
            .output()
            .unwrap();
        let log = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let keys = log.lines().filter_map(|line| line.strip_prefix("/r/")?.split_once(" = "));
        let keys = keys.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        Self { code: output.status.code(), keys, log }
    }

    #[track_caller]
    fn has(&self, keys: &[&str]) -> &Self {
        let found: Vec<String> = self.keys.iter().map(|(key, value)| format!("{key} = {value}")).collect();
        assert_eq!(self.code, Some(0), "{}", self.log);
        assert_eq!(found, keys, "{}", self.log);
        self
    }

    #[track_caller]
    fn logs(&self, text: &str) {
        assert!(self.log.contains(text), "{text:?} is missing in:\n{}", self.log);
    }
}

/// A fake engine without etcd.
struct Docker {
    engine: Engine,
    _directory: TempDir,
}

impl Docker {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        Self { engine: Engine::start(directory.path()), _directory: directory }
    }

    /// Adds a container that was started in the network `mode`, with this `NetworkSettings` object.
    fn put(&self, run: &Run, mode: &str, settings: Value) {
        self.engine.put(run);
        self.engine.change(&run.id, |member| {
            member["HostConfig"]["NetworkMode"] = json!(mode);
            member["NetworkSettings"] = settings;
        });
    }

    fn preview(&self, arguments: &[&str]) -> Preview {
        self.preview_in(&[], arguments)
    }

    fn preview_in(&self, wrapper: &[&str], arguments: &[&str]) -> Preview {
        tokio::task::block_in_place(|| Preview::run(&self.engine.host(), wrapper, arguments))
    }
}

fn run(name: &str, image: &str, ports: &[&str]) -> Run {
    let ports = ports.iter().map(|&port| (port.to_owned(), 8080)).collect();
    Run { image: image.into(), ports, ..Run::new(name, 0) }
}

fn endpoint(network: &str, ip4: &str, ip6: &str) -> Value {
    json!({"NetworkID": network, "IPAddress": ip4, "GlobalIPv6Address": ip6})
}

fn bindings(ip4_port: &str, ip6_port: &str) -> Value {
    json!([{"HostIp": "0.0.0.0", "HostPort": ip4_port}, {"HostIp": "::", "HostPort": ip6_port}])
}

fn routed(family: &str) -> Value {
    json!({"Driver": "bridge", "Options": {format!("com.docker.network.bridge.gateway_mode_{family}"): "routed"}})
}

fn host_network() -> Value {
    json!({"Ports": {}, "Networks": {"host": endpoint("host", "", "")}})
}

/// gliderlabs/registrator#598.
#[tokio::test(flavor = "multi_thread")]
async fn internal_registers_the_chosen_address_family() {
    let docker = Docker::new();
    for (name, ip4, ip6) in [("old", "172.19.0.2", ""), ("web", "172.18.0.5", "fd00::5")] {
        let settings = json!({"Ports": {"80/tcp": null}, "Networks": {name: endpoint(name, ip4, ip6)}});
        docker.put(&run(name, "nginx", &["80/tcp"]), name, settings);
    }
    let old = "nginx/host1:old:80 = 172.19.0.2:80";
    let [web4, web6] = ["nginx/host1:web:80 = 172.18.0.5:80", "nginx/host1:web:80 = [fd00::5]:80"];
    docker.preview(&["-internal", "-ip", "fd00::1"]).has(&[old, web6]);
    docker
        .preview(&["-internal", "-ip-family=ipv6"])
        .has(&[web6])
        .logs("the container has no IPv6 address");
    for flag in ["-ip=10.9.17.201", "-ip-family=ipv4", "-ip="] {
        docker.preview(&["-internal", flag]).has(&[old, web4]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_routed_port_is_registered_at_the_containers_address() {
    let nat = "10.9.17.201:8080";
    let (at4, at6) = ("172.18.0.2:80", "[2001:db8::2]:80");
    for (family, published, with_ip4, with_ip6) in [
        ("ipv6", bindings("8080", ""), nat, at6),
        ("ipv4", bindings("", "8080"), at4, "[2001:db8:1::1]:8080"),
        ("ipv6", json!([{"HostIp": "::", "HostPort": ""}]), at6, at6),
        ("ipv4", json!([{"HostIp": "0.0.0.0", "HostPort": ""}]), at4, at4),
    ] {
        let docker = Docker::new();
        docker.engine.put_network("routed", routed(family));
        // The port is closed in the network that the container was started in, which also sorts first.
        let networks = json!({
            "back": endpoint("back", "172.19.0.2", "fd00::2"),
            "routed": endpoint("routed", "172.18.0.2", "2001:db8::2"),
        });
        let settings = json!({"Ports": {"80/tcp": published}, "Networks": networks});
        docker.put(&run("web", "nginx", &["80/tcp"]), "back", settings);
        for (flag, value) in [("-ip=10.9.17.201", with_ip4), ("-ip=2001:db8:1::1", with_ip6)] {
            docker.preview(&[flag]).has(&[&format!("nginx/host1:web:80 = {value}")]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_routed_key_follows_the_containers_networks() {
    let mut stage = Fixture::new().await;
    let id = id_of("web");
    let attach = |stage: &Fixture, network: &str, ip6: &str| {
        stage.engine.put_network(network, routed("ipv6"));
        let networks = json!({network: endpoint(network, "172.18.0.2", ip6)});
        let settings = json!({"Ports": {"80/tcp": bindings("8080", "")}, "Networks": networks});
        stage.engine.change(&id, |member| member["NetworkSettings"] = settings);
        stage.engine.event("network", "connect", network, json!({"container": id}));
    };
    stage.engine.put(&Run::new("web", 8080));
    attach(&stage, "first", "2001:db8::2");
    stage.start(&["-ip=2001:db8:1::1"]).await;
    stage.expect(&["web"]).await;
    assert_eq!(stage.registry.value(&key("web")).await.as_deref(), Some("[2001:db8::2]:80"));
    attach(&stage, "second", "2001:db8:2::7");
    let moved = async || stage.registry.value(&key("web")).await.as_deref() == Some("[2001:db8:2::7]:80");
    eventually("the key has the new address", moved).await;
    assert_eq!(stage.engine.forbidden(), Vec::<String>::new());
}

/// Returns a command that runs its arguments in new user and network namespaces with one interface.
fn namespace(interface: &str, address: &str) -> Vec<String> {
    let script = "ip link set lo up && ip link add $1 type veth peer name peer && ip link set peer up && \
                  ip link set $1 up && ip address add $2/24 dev $1 && ip route add default dev $1 && \
                  shift 2 && exec \"$@\"";
    let open_home = quorate_test::tree::path("scripts/testbed/run-with-open-home");
    [
        open_home.to_str().unwrap(),
        "unshare",
        "--map-root-user",
        "--net",
        "sh",
        "-c",
        script,
        "sh",
        interface,
        address,
    ]
    .map(Into::into)
    .into()
}

#[tag(root)]
#[tokio::test(flavor = "multi_thread")]
async fn in_a_namespace_only_addresses_that_other_hosts_reach_are_detected() {
    let docker = Docker::new();
    docker.engine.put(&Run::new("web", 8080));
    let preview = |interface: &str, address: &str, arguments: &[&str]| {
        let wrapper = namespace(interface, address);
        let wrapper: Vec<&str> = wrapper.iter().map(String::as_str).collect();
        // This name resolves to loopback, as the host's own name does on Debian.
        docker.preview_in(&wrapper, &[&["-host-name=localhost"], arguments].concat())
    };
    // RootlessKit's default subnet, and one that was set with --cidr.
    for address in ["10.0.2.100", "10.41.0.100"] {
        let refused = preview("tap0", address, &[]);
        assert_eq!((refused.code, refused.keys.len()), (Some(1), 0), "{}", refused.log);
        refused.logs(&format!("{address} belongs to a container or to rootless Docker"));
    }
    preview("tap0", "10.0.2.100", &["-ip=10.9.17.201"]).has(&["web/localhost:web:80 = 10.9.17.201:8080"]);
    preview("tap0", "10.0.2.100", &["-internal"]).has(&["web/localhost:web:80 = 172.17.0.2:80"]);
    // A system container, such as LXC's, is a real host.
    preview("eth0", "10.0.2.100", &[]).has(&["web/localhost:web:80 = 10.0.2.100:8080"]);
    preview("eth0", "10.9.17.5", &["-ip=0.0.0.0"]).has(&["web/localhost:web:80 = 10.9.17.5:8080"]);
    // This host has only a link-local IPv6 address.
    preview("eth0", "10.9.17.5", &["-ip-family=ipv6"]).logs("cannot determine the address of host");
    // A port that is bound to another address is reachable at -ip only through NAT.
    docker.engine.change(&id_of("web"), |member| {
        member["NetworkSettings"]["Ports"]["80/tcp"][0]["HostIp"] = json!("192.168.1.5");
    });
    preview("eth0", "10.9.17.5", &["-ip=10.9.17.5"])
        .has(&[])
        .logs("published on 192.168.1.5");
    preview("eth0", "10.9.17.5", &["-ip=203.0.113.5"]).has(&["web/localhost:web:80 = 203.0.113.5:8080"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_host_network_of_rootless_docker_is_registered_only_if_it_is_the_real_one() {
    let kit = |details: Value| json!([{"Name": "Engine"}, {"Name": "rootlesskit", "Details": details}]);
    let slirp = kit(json!({"NetworkDriver": "slirp4netns", "PortDriver": "builtin"}));
    let (engine, podman) = (json!([{"Name": "Engine"}]), json!([{"Name": "Podman Engine"}]));
    for (version, components, directory, is_real) in [
        ("20.10.24+dfsg1", &engine, "/run/user/1000", false),
        ("20.10.24+dfsg1", &engine, "/var/run", true),
        ("29.4.1", &slirp, "/home/me/.docker/run", false),
        ("29.5.0", &slirp, "/run/user/1000", true),
        ("28.5.2", &kit(json!({"NetworkDriver": "pasta"})), "/run/user/1000", true),
        ("5.4.2", &podman, "/run/user/1000", true),
    ] {
        let docker = Docker::new();
        docker.engine.set_version(json!({"Version": version, "Components": components}));
        let mut settings = host_network();
        settings["SandboxKey"] = json!(format!("{directory}/docker/netns/default"));
        docker.put(&run("node", "node", &["9100/tcp"]), "host", settings);
        docker.engine.put(&Run::new("web", 8080));
        let keys = ["node/host1:node:9100 = 10.9.17.201:9100", "web/host1:web:80 = 10.9.17.201:8080"];
        let preview = docker.preview(&["-ip=10.9.17.201"]);
        preview.has(if is_real { &keys } else { &keys[1..] });
        assert_eq!(preview.log.contains("publish the port with -p"), !is_real, "{version}: {}", preview.log);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_binding_on_all_ipv4_addresses_includes_ipv6_only_with_podman() {
    let docker = Docker::new();
    docker.engine.put(&Run::new("web", 8080));
    docker
        .preview(&["-ip=2001:db8:1::1"])
        .has(&[])
        .logs("published on IPv4, but -ip selects IPv6");
    docker.engine.set_kind("Podman Engine");
    docker
        .preview(&["-ip=2001:db8:1::1"])
        .has(&["web/host1:web:80 = [2001:db8:1::1]:8080"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_loopback_address_is_registered_if_etcd_is_on_loopback_or_ip_names_it() {
    let docker = Docker::new();
    let ports = json!({"80/tcp": [{"HostIp": "127.0.0.1", "HostPort": "8080"}]});
    docker.put(&Run::new("web", 8080), "default", json!({"Ports": ports, "Networks": {}}));
    // With -useIpFromLabel, the registrator starts even if this machine has no address.
    for flag in ["-useIpFromLabel=ip", "-ip=127.0.0.1"] {
        docker.preview(&[flag]).has(&["web/host1:web:80 = 127.0.0.1:8080"]);
    }

    docker
        .preview_in(&["ETCD_ENDPOINTS=127.0.0.1:1,etcd.example.com"], &["-useIpFromLabel=ip"])
        .has(&[])
        .logs("published only on 127.0.0.1, which other hosts cannot reach");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_one_off_container_is_registered_only_with_the_ports_that_it_publishes() {
    let docker = Docker::new();
    let one_off = Run::new("web-run", 8080).label("com.docker.compose.oneoff", "True");
    let settings = |ports| json!({"Ports": ports, "Networks": {"bridge": endpoint("b", "172.17.0.2", "")}});

    docker.put(&one_off, "default", settings(json!({"80/tcp": null})));
    docker
        .preview(&["-internal"])
        .has(&[])
        .logs("not published by `docker compose run`");

    docker.put(&one_off, "default", settings(json!({"80/tcp": [{"HostIp": "0.0.0.0", "HostPort": "8080"}]})));
    docker.preview(&["-internal"]).has(&["web/host1:web-run:80 = 172.17.0.2:80"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_labels_set_free_form_attributes() {
    let docker = Docker::new();
    let web = Run::new("web", 8080)
        .env("SERVICE_KEY=hidden-word")
        .env("SERVICE_80_TOKEN=hidden-word");
    docker.engine.put(&web.env("SERVICE_WEIGHT=5").label("SERVICE_REGION", "eu"));

    docker
        .preview(&["-ip=10.9.17.201", "-format=json"])
        .logs(r#""attributes":{"region":"eu","weight":"5"}"#);
}

/// gliderlabs/registrator#317.
#[tokio::test(flavor = "multi_thread")]
async fn host_networking_without_expose_gets_a_hint_that_leads_to_the_key() {
    let docker = Docker::new();
    let preview = |run: Run| {
        docker.put(&run, "host", host_network());
        docker.preview(&["-ip=10.9.17.201"])
    };
    let node = |ports: &[&str]| run("app-node-1", "node-exporter", ports);
    let named = |ports: &[&str]| node(ports).env("SERVICE_9100_NAME=node");
    preview(node(&[]))
        .has(&[])
        .logs("no published ports: with host networking, declare each port");
    let hint = r#"port 9100 has a service name but is not exposed; add --expose 9100, or "expose: [9100]""#;
    preview(named(&[])).has(&[]).logs(hint);
    preview(named(&["80/tcp"]))
        .has(&["node-exporter/host1:app-node-1:80 = 10.9.17.201:80"])
        .logs(hint);
    preview(node(&[]).label("SERVICE_53_udp_NAME", "dns"))
        .has(&[])
        .logs("add --expose 53/udp");
    for quiet in
        [named(&[]).env("SERVICE_IGNORE=1"), node(&[]).env("SERVICE_DB_NAME=x"), named(&["9100/tcp"])]
    {
        let log = preview(quiet).log;
        assert!(!log.contains("is not exposed"), "{log}");
    }
    preview(named(&["9100/tcp"])).has(&["node/host1:app-node-1:9100 = 10.9.17.201:9100"]);
}

/// gliderlabs/registrator#386. The registrator runs in the project's network, so its host name is its ID.
#[tokio::test(flavor = "multi_thread")]
async fn internal_works_inside_a_compose_network() {
    let docker = Docker::new();
    let settings = |ports: Value, ip: &str| json!({"Ports": ports, "Networks": {"proj_default": endpoint("proj_default", ip, "")}});
    let app = run("proj-app-1", "buildpack-deps:jessie-curl", &["3000/tcp"]);
    docker.put(&app, "proj_default", settings(json!({"3000/tcp": null}), "172.18.0.4"));
    docker.put(
        &run("proj-registrator-1", "registrator", &[]),
        "proj_default",
        settings(json!({}), "172.18.0.2"),
    );
    docker
        .preview(&["-internal", "-host-name=4f66ad9a0b2e"])
        .has(&["buildpack-deps/4f66ad9a0b2e:proj-app-1:3000 = 172.18.0.4:3000"])
        .logs("looks like a container ID");
}

#[tokio::test(flavor = "multi_thread")]
async fn tags_can_use_the_fields_that_docker_29_removed() {
    let docker = Docker::new();
    let bridge = json!({
        "NetworkID": "bridge", "EndpointID": "5580bf06", "Gateway": "172.17.0.1", "IPAddress": "172.17.0.2",
        "IPPrefixLen": 16, "IPv6Gateway": "fd00::1", "GlobalIPv6Address": "fd00::2", "GlobalIPv6PrefixLen": 64,
        "MacAddress": "02:42:ac:11:00:02",
    });
    let template = "{{ with .NetworkSettings }}{{ .IPAddress }}/{{ .IPPrefixLen }} {{ .Gateway }} {{ .MacAddress }} \
                    {{ .GlobalIPv6Address }}/{{ .GlobalIPv6PrefixLen }} {{ .IPv6Gateway }} {{ .EndpointID }} \
                    [{{ .Bridge }}{{ .LinkLocalIPv6Address }}] {{ .HairpinMode }} {{ .LinkLocalIPv6PrefixLen }} \
                    {{ len .SecondaryIPAddresses }}{{ len .SecondaryIPv6Addresses }}{{ end }} {{ .Config.MacAddress }}";
    let on_bridge = "172.17.0.2/16 172.17.0.1 02:42:ac:11:00:02 fd00::2/64 fd00::1 5580bf06";
    // Earlier releases also left the fields empty outside the default bridge.
    for (mode, network, fields) in [("default", "bridge", on_bridge), ("shop", "shop", "/0   /0  ")] {
        let settings = json!({"Ports": {"80/tcp": bindings("8080", "8080")}, "Networks": {network: bridge}});
        docker.put(&Run::new("web", 8080), mode, settings);
        let preview = docker.preview(&["-ip=10.9.17.201", "-format=json", "-tags", template]);
        let value: Value = serde_json::from_str(&preview.keys["web/host1:web:80"]).unwrap();
        assert_eq!(
            value["tags"],
            json!([format!("{fields} [] false 0 00 02:42:ac:11:00:02")]),
            "{}",
            preview.log
        );
    }
}

/// gliderlabs/registrator#291, and `-ip-from-container` of fayrus/registrator.
#[tokio::test(flavor = "multi_thread")]
async fn labels_override_the_address_mode_and_the_network() {
    let docker = Docker::new();
    let preview = |mode: &str, network: &str, flags: &[&str]| {
        let api = run("a", "api", &["80/tcp", "90/tcp"]).label("registrator.address-mode", mode);
        let networks = json!({"front": endpoint("f", "10.1.0.2", ""), "back": endpoint("b", "10.2.0.2", "")});
        let settings =
            json!({"Ports": {"80/tcp": bindings("8080", "8080"), "90/tcp": null}, "Networks": networks});
        docker.put(&api.label("registrator.network", network), "front", settings);
        docker.preview(&[&["-ip=10.9.17.201"], flags].concat())
    };
    let both = ["api-80/host1:a:80 = 10.1.0.2:80", "api-90/host1:a:90 = 10.1.0.2:90"];
    preview("", "", &["-ip-from-container"]).has(&both);
    preview("", "", &["-ip-from-container", "-published-only"]).has(&["api/host1:a:80 = 10.1.0.2:80"]);
    preview("internal", "", &["-internal", "-published-only"]).has(&both);
    preview("", "front", &["-network=back"]).has(&both);
    preview("internal-published", "back", &[]).has(&["api/host1:a:80 = 10.2.0.2:80"]);
    preview("host", "", &["-internal"]).has(&["api/host1:a:80 = 10.9.17.201:8080"]);
    preview("", "side", &[])
        .has(&[])
        .logs(r#""side", but the container is attached to ["back", "front"]"#);
    preview("bridge", "", &[])
        .has(&[])
        .logs("must be host, internal or internal-published");
    preview("host", "back", &[]).has(&[]).logs("cannot be combined");
    preview("", "", &["-published-only"]).logs("-published-only requires -internal");
}

/// gliderlabs/registrator#608.
#[tokio::test(flavor = "multi_thread")]
async fn port_suffixes_on_the_host_network_are_explained() {
    let docker = Docker::new();
    let api = run("a", "api", &["3000/tcp", "9000/tcp"]);
    docker.put(&api, "host", host_network());
    let both = ["api-3000/host1:a:3000 = 10.9.17.201:3000", "api-9000/host1:a:9000 = 10.9.17.201:9000"];
    docker.preview(&["-ip=10.9.17.201"]).has(&both).logs("SERVICE_3000_NAME");
    docker.put(
        &api.label("SERVICE_3000_NAME", "api").label("SERVICE_9000_IGNORE", "1"),
        "host",
        host_network(),
    );
    let preview = docker.preview(&["-ip=10.9.17.201"]);
    assert!(!preview.has(&["api/host1:a:3000 = 10.9.17.201:3000"]).log.contains("--net=host"));
}
