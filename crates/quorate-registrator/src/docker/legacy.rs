//! Restores the fields that Docker 29 (API 1.52) removed from `docker inspect`, because existing `-tags`
//! templates use them. Does no I/O.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use serde_json::{Value, json};

/// Adds the removed fields to an inspected container, with the values that earlier releases reported. Leaves
/// the reply of an engine that still sends them unchanged.
pub(super) fn restore(container: &mut Value) {
    if container.pointer("/NetworkSettings/IPAddress").is_some() {
        return;
    }

    // These fields described the default bridge, and were empty for a container that is not attached to it.
    let text = |field| network_field(container, "bridge", field).unwrap_or(json!(""));
    let number = |field| network_field(container, "bridge", field).unwrap_or(json!(0));
    let settings = [
        ("EndpointID", text("EndpointID")),
        ("Gateway", text("Gateway")),
        ("GlobalIPv6Address", text("GlobalIPv6Address")),
        ("GlobalIPv6PrefixLen", number("GlobalIPv6PrefixLen")),
        ("IPAddress", text("IPAddress")),
        ("IPPrefixLen", number("IPPrefixLen")),
        ("IPv6Gateway", text("IPv6Gateway")),
        ("MacAddress", text("MacAddress")),
        // These fields had the same value for every container.
        ("Bridge", json!("")),
        ("HairpinMode", json!(false)),
        ("LinkLocalIPv6Address", json!("")),
        ("LinkLocalIPv6PrefixLen", json!(0)),
        ("SecondaryIPAddresses", json!([])),
        ("SecondaryIPv6Addresses", json!([])),
    ];

    // `--mac-address` applies to the network that the container was started in.
    let network = match container.pointer("/HostConfig/NetworkMode").and_then(Value::as_str) {
        None | Some("default") => "bridge",
        Some(mode) => mode,
    };
    let mac = network_field(container, network, "MacAddress");

    add(container, "NetworkSettings", settings);
    add(container, "Config", mac.map(|mac| ("MacAddress", mac)));
}

fn network_field(container: &Value, network: &str, field: &str) -> Option<Value> {
    container
        .pointer("/NetworkSettings/Networks")?
        .get(network)?
        .get(field)
        .cloned()
}

fn add(container: &mut Value, section: &str, fields: impl IntoIterator<Item = (&'static str, Value)>) {
    let Some(section) = container.get_mut(section).and_then(Value::as_object_mut) else {
        return;
    };
    for (name, value) in fields {
        section.entry(name).or_insert(value);
    }
}
