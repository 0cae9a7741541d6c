//! The cases in `cases.json`, which records what gliderlabs/registrator ("the original") does with 96
//! containers. Where that behavior is a bug, the field `should` describes the correct behavior.

use std::collections::{BTreeMap, BTreeSet};

use quorate_registrator::{
    cli::{self, Invocation, Settings},
    container::{Binding, Container, Network, Owner, Port, State},
    rules::Host,
    service::Service,
    service::services,
    serving, tags,
    template::HttpResponses,
};
use serde_json::Value;

/// Parses `cases.json`.
pub fn file() -> Value {
    serde_json::from_str(include_str!("cases.json")).unwrap()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn texts(value: &Value) -> Vec<String> {
    value.as_array().map(|all| all.iter().map(text).collect()).unwrap_or_default()
}

/// Parses a command line into settings.
pub fn settings<T: ToString>(arguments: &[T]) -> Settings {
    let arguments: Vec<String> = arguments.iter().map(T::to_string).collect();
    match cli::parse(&arguments, &|_| None) {
        Ok(Invocation::Run(settings)) => *settings,
        other => panic!("{arguments:?}: {other:?}"),
    }
}

fn container(json: &Value, id: &str, extra_tags: &str) -> Container {
    let ports = json["ports"].as_object().cloned().unwrap_or_default();
    let binding = |value: &Value| Binding { ip: text(&value["HostIp"]), port: text(&value["HostPort"]) };
    let bindings = |all: &Value| all.as_array().into_iter().flatten().map(binding).collect();
    let networks = json["networks"].as_object().cloned().unwrap_or_default();
    let network = |value: &Value| Network { ip: text(&value["IPAddress"]), ..Network::default() };
    let labels = json["labels"].as_object().cloned().unwrap_or_default();
    let state = json["state"].as_str().unwrap_or("running");
    Container {
        id: id.to_owned(),
        name: text(&json["name"]),
        image: text(&json["image"]),
        state: State { running: state != "exited", paused: state == "paused", ..State::default() },
        env: texts(&json["env"]),
        labels: labels.iter().map(|(key, value)| (key.clone(), text(value))).collect(),
        exposed: texts(&json["exposed"]).iter().map(|port| Port::parse(port)).collect(),
        ports: ports.iter().map(|(port, all)| (Port::parse(port), bindings(all))).collect(),
        network_mode: text(&json["network_mode"]),
        networks: networks.iter().map(|(name, one)| (name.clone(), network(one))).collect(),
        extra_tags: extra_tags.to_owned(),
    }
}

/// Returns the services of a case's container, each with its etcd key and value.
fn run(case: &Value, arguments: &[String]) -> Vec<(Service, String, String)> {
    let settings = settings(arguments);
    let host = &case["host"];
    // Like the registrator, ignore a loopback address, because other hosts cannot reach it.
    let address = host["resolves_to"].as_str().filter(|ip| !ip.starts_with("127."));
    let host = Host { name: text(&host["hostname"]), ip4: address.map(str::to_owned), ip6: None };
    let rendered = case["force_tags_rendered"].as_str();
    let specified = settings.tags.render(&Value::Null, &HttpResponses::new()).unwrap_or_default();
    let main = container(&case["container"], &text(&case["container"]["id"]), rendered.unwrap_or(&specified));
    let others: BTreeMap<String, Container> = case["other_containers"]
        .as_object()
        .into_iter()
        .flatten()
        .map(|(id, json)| (id.clone(), container(json, id, "")))
        .collect();
    let owner = match main.network_owner() {
        None => Owner::None,
        Some(id) => others.get(id).map_or(Owner::Missing, Owner::Known),
    };
    if serving::decide(&main.state, false, settings.policy).is_err() {
        return Vec::new();
    }

    let outputs = settings.outputs_of(&host.name);
    let entry = |service: Service| {
        let (key, value) = outputs[0].entry(&service).unwrap().unwrap();
        (service, key, value)
    };
    services(&main, owner, &settings.rules, &host)
        .unwrap()
        .services
        .into_iter()
        .map(entry)
        .collect()
}

fn arguments(case: &Value) -> Vec<String> {
    let mut arguments = texts(&case["flags"]);
    arguments.push(text(&case["uri"]));
    arguments
}

/// Returns the expected and the actual service as JSON, limited to the fields that the case specifies.
fn row(expected: &Value, found: &(Service, String, String)) -> (Value, Value) {
    let (service, key, value) = found;
    let mut all = serde_json::json!({
        "service": service.name, "id": service.id, "ip": service.ip, "port": service.port,
        "proto": service.protocol, "tags": service.tags, "attrs": service.attributes,
        "etcd": {"key": key, "value": value},
    });
    let mut expected = expected.clone();
    let stated = expected.as_object_mut().unwrap();
    // This field lists the addresses that the original picks from at random.
    stated.remove("ip_any_of");
    all.as_object_mut().unwrap().retain(|field, _| stated.contains_key(field));
    (expected, all)
}

/// Returns the expectation for a case whose `should` is prose only, or that Quorate resolves differently:
/// either a list of `key=value` pairs or "as the original".
fn override_for(name: &str) -> Option<&'static str> {
    Some(match name {
        // The service is named after the Compose service or the container.
        "image-is-an-id" => "/registrator/web/host1:web:80=10.9.17.201:8080",
        // `should` says "keep the ID" or "drop-in default: same".
        "sctp" | "ignore-one-port-keeps-suffix" => "as the original",
        // -ip is the host's own address, so no NAT leads from there to the address of the binding.
        "specific-hostip-with-ip" => "",
        // Without a reachable address, no key is written. The registrator exits if the host has no address at
        // startup.
        "v6-only-binding-no-ip" | "hostname-resolves-to-loopback" | "hostname-unresolvable" => "",
        // The registrator logs a warning, and -host-name overrides the name. None of the five Docker API
        // calls that it uses returns the host's name.
        "registrator-in-bridge-mode" => "as the original",
        // An unpublished port on a bridge network is not reachable from outside the host.
        "container-network-ip-flag-ignored" | "container-network-api-1.52" => "",
        // etcd is on another host, and so are its clients.
        "loopback-binding-no-ip" => "",
        _ => return None,
    })
}

#[test]
fn services_match_the_original_except_for_its_bugs() {
    let file = file();
    let cases = file["cases"].as_array().unwrap();
    assert_eq!(cases.len(), 96);
    let mut failures = Vec::new();
    let mut deviations = 0;
    for case in cases {
        let name = case["name"].as_str().unwrap();
        let found = run(case, &arguments(case));
        let deviates = !case["deviation"].is_null();
        deviations += usize::from(deviates);
        let overridden = override_for(name);
        let expected = match (&case["should_expect"], overridden) {
            (Value::Array(better), None) => better,
            (_, Some(list)) if list != "as the original" => {
                let keys: Vec<String> =
                    found.iter().map(|(_, key, value)| format!("{key}={value}")).collect();
                if keys.join(" ") != list {
                    failures.push(format!("{name}: {keys:?} instead of {list:?}"));
                }
                continue;
            }
            (_, overridden) => {
                if deviates && overridden.is_none() {
                    failures.push(format!("{name}: no expectation for the deviation {}", case["should"]));
                }
                case["expect"].as_array().unwrap()
            }
        };
        let mut left: Vec<_> = found.iter().collect();
        for item in expected {
            let index = left.iter().position(|found| found.0.id == text(&item["id"]));
            let Some(at) = index else {
                failures.push(format!("{name}: {} is missing, found {left:?}", item["id"]));
                continue;
            };
            let (mut expected, actual) = row(item, left.remove(at));
            // The original also copies these variables into attributes.
            if case["container"]["labels"].is_null()
                && let Some(Value::Object(attributes)) = expected.get_mut("attrs")
            {
                attributes.retain(|name, _| !["region", "8080", "opts"].contains(&name.as_str()));
            }
            if expected != actual {
                failures.push(format!("{name}:\n  expected {expected}\n  actual   {actual}"));
            }
        }
        if !left.is_empty() {
            failures.push(format!("{name}: unexpected services: {left:?}"));
        }
    }
    assert!(failures.is_empty(), "{} failures in 96 cases:\n{}", failures.len(), failures.join("\n"));
    assert!(deviations > 20, "only {deviations} cases deviate");
}

#[test]
fn tags_are_split_in_the_order_of_the_original() {
    let file = file();
    let vectors = file["tag_parsing"].as_array().unwrap();
    assert_eq!(vectors.len(), 13);
    for vector in vectors {
        let found = tags::split(vector["input"].as_str().unwrap());
        assert_eq!(found, texts(&vector["exact_order"]), "{vector}");
        if let Some(sorted) = vector["unit_test_expected_sorted"].as_array() {
            let found: BTreeSet<String> = found.into_iter().collect();
            assert_eq!(found, sorted.iter().map(text).collect(), "{vector}");
        }
    }
}

/// The original's cleanup identifies its own entries by a pattern. In Quorate, a key belongs to a host if its
/// last component starts with the host name and a colon, which holds for every ID that matches the pattern.
/// Other keys are identified by their lease.
#[test]
fn ids_with_a_host_name_belong_to_that_host() {
    let file = file();
    let vectors = file["cleanup_id_pattern"]["vectors"].as_array().unwrap();
    assert_eq!(vectors.len(), 9);
    let settings = settings(&["etcd://h/registrator"]);
    for vector in vectors {
        let key = format!("/registrator/web/{}", text(&vector["id"]));
        if let Some(host) = vector["hostname"].as_str() {
            assert!(settings.outputs_of(host)[0].names_host(&key), "{vector}");
            assert!(!settings.outputs_of("other")[0].names_host(&key), "{vector}");
            assert!(!settings.outputs_of(&host[..host.len() - 1])[0].names_host(&key), "{vector}");
        }
    }
    assert!(!settings.outputs_of("host1")[0].names_host("/registrator/web/web-1"));
}

#[test]
fn output_formats_are_compatible_with_the_original() {
    let file = file();
    let service = Service {
        name: "web".into(),
        id: "host1:web:80".into(),
        ip: "10.9.17.201".into(),
        port: 8080,
        exposed_port: 80,
        protocol: "tcp".into(),
        tags: vec!["a".into()],
        attributes: BTreeMap::from([("region".into(), "x".into())]),
        container_id: "e20f9c1a7656".into(),
        container_name: "web".into(),
    };
    let written = |arguments: &[&str]| {
        let outputs = settings(arguments).outputs_of("host1");
        outputs[0].entry(&service).unwrap().unwrap()
    };
    let formats = file["backends"]["formats"].as_array().unwrap();
    let original = |scheme: &str| {
        let one = formats.iter().find(|format| text(&format["uri"]).starts_with(scheme)).unwrap();
        (text(&one["uri"]), text(&one["key"]), text(&one["value"]))
    };
    let (uri, key, value) = original("etcd://");
    assert_eq!(written(&[&uri]), (key, value));
    let (uri, key, _) = original("skydns2://");
    let (found, record) = written(&[&uri]);
    // The ID must be a single DNS label, and the record needs an explicit TTL when the key has a lease.
    assert_eq!(found, key.replace(':', "-"));
    assert_eq!(record, r#"{"host":"10.9.17.201","port":8080,"ttl":30}"#);
    let (found, value) = written(&["-format", "grpc", "etcd://h/grpc"]);
    assert_eq!(found, "grpc/web/host1:web:80");
    assert_eq!(value, r#"{"Op":0,"Addr":"10.9.17.201:8080","Metadata":{"region":"x"}}"#);
    let (found, value) = written(&["-format", "traefik", "etcd://h/traefik"]);
    let number = found.strip_prefix("traefik/http/services/web/loadbalancer/servers/").unwrap();
    assert!(number.strip_suffix("/url").unwrap().parse::<i32>().is_ok(), "{found}");
    assert_eq!(value, "http://10.9.17.201:8080");
    let (_, value) = written(&["-format", "json", "etcd://h/p"]);
    let value: Value = serde_json::from_str(&value).unwrap();
    assert_eq!(value["address"], "10.9.17.201:8080");
    assert_eq!(value["tags"], serde_json::json!(["a"]));
    assert_eq!(value["attributes"]["region"], "x");
    assert_eq!(value["container"]["name"], "web");
}
