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
    let of_network = |network: &str, field: &str| {
        container
            .pointer("/NetworkSettings/Networks")?
            .get(network)?
            .get(field)
            .cloned()
    };
    // These fields described the default bridge, and were empty for a container that is not attached to it.
    let of_bridge = |field: &str, empty: Value| of_network("bridge", field).unwrap_or(empty);
    let text = |field: &str| of_bridge(field, json!(""));
    let settings = [
        ("EndpointID", text("EndpointID")),
        ("Gateway", text("Gateway")),
        ("GlobalIPv6Address", text("GlobalIPv6Address")),
        ("GlobalIPv6PrefixLen", of_bridge("GlobalIPv6PrefixLen", json!(0))),
        ("IPAddress", text("IPAddress")),
        ("IPPrefixLen", of_bridge("IPPrefixLen", json!(0))),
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
    let mode = container.pointer("/HostConfig/NetworkMode").and_then(Value::as_str);
    let mac = of_network(mode.filter(|mode| *mode != "default").unwrap_or("bridge"), "MacAddress");
    add(container, "NetworkSettings", settings);
    add(container, "Config", mac.map(|mac| ("MacAddress", mac)));
}

fn add(container: &mut Value, section: &str, fields: impl IntoIterator<Item = (&'static str, Value)>) {
    let Some(section) = container.get_mut(section).and_then(Value::as_object_mut) else {
        return;
    };
    for (name, value) in fields {
        section.entry(name).or_insert(value);
    }
}
