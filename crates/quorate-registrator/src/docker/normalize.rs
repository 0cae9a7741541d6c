//! Reduces Docker API replies to the fields that the registrator reads, before bollard parses them.
//!
//! bollard's models reject a whole reply for one value that Docker would not send, such as Podman's container
//! state `stopped`. Removing the unused fields also keeps the containers' secrets out of bollard, which logs
//! each reply.

use bollard::models::ContainerSummaryStateEnum;
use serde::{Deserialize, Deserializer, de::DeserializeOwned};
use serde_json::{Value, json};

/// The prefix of the bridge options that set the gateway mode. `ipv4` or `ipv6` follows.
pub(super) const GATEWAY_MODE: &str = "com.docker.network.bridge.gateway_mode_";

/// Normalizes the reply to `/version`.
pub(super) fn version(reply: &[u8]) -> serde_json::Result<Value> {
    let reply: Value = serde_json::from_slice(reply)?;
    let components = reply
        .pointer("/Components/0/Name")
        .map(|name| json!([{"Name": name, "Version": ""}]));
    Ok(json!({"Version": reply.get("Version"), "Components": components}))
}

/// Normalizes the reply to `/containers/json`. The list may be long, so only one entry is parsed at a time.
pub(super) fn list(reply: &[u8]) -> serde_json::Result<Value> {
    #[derive(Deserialize)]
    struct Entry(#[serde(deserialize_with = "list_entry")] Value);

    let entries: Vec<Entry> = serde_json::from_slice(reply)?;
    Ok(entries.into_iter().map(|entry| entry.0).collect())
}

fn list_entry<'de, D: Deserializer<'de>>(entry: D) -> Result<Value, D::Error> {
    let entry = Value::deserialize(entry)?;
    Ok(json!({
        "Id": entry.get("Id"),
        "Names": entry.get("Names"),
        "State": if_valid::<ContainerSummaryStateEnum>(entry.get("State")),
        "Status": entry.get("Status"),
        "Ports": entry.get("Ports"),
        "NetworkSettings": {"Networks": networks(&entry)},
    }))
}

/// Parses the whole reply to `/containers/ID/json`, and removes all environment variables except `SERVICE_*`.
pub(super) fn without_environment(reply: &[u8]) -> serde_json::Result<Value> {
    let mut reply: Value = serde_json::from_slice(reply)?;
    if let Some(env) = reply.pointer_mut("/Config/Env").and_then(Value::as_array_mut) {
        env.retain(|entry| entry.as_str().is_some_and(|entry| entry.starts_with("SERVICE_")));
    }
    Ok(reply)
}

/// Normalizes the reply to `/containers/ID/json`, keeping the labels that `keep_label` accepts.
pub(super) fn container(reply: &Value, keep_label: impl Fn(&str) -> bool) -> Value {
    let at = |path: &str| reply.pointer(path);
    let labels: Value = entries(at("/Config/Labels"))
        .filter(|(name, _)| keep_label(name))
        .map(|(name, value)| (name, value.as_str().unwrap_or_default()))
        .collect();
    let exposed: Value = entries(at("/Config/ExposedPorts")).map(|(port, _)| (port, json!({}))).collect();

    json!({
        "Id": at("/Id"),
        "Name": at("/Name"),
        "State": {
            "Running": at("/State/Running"),
            "Paused": at("/State/Paused"),
            "Restarting": at("/State/Restarting"),
            "Dead": at("/State/Dead"),
            "ExitCode": at("/State/ExitCode"),
            "StartedAt": at("/State/StartedAt"),
        },
        "Config": {
            "Image": at("/Config/Image"),
            "Env": at("/Config/Env"),
            "Labels": labels,
            "ExposedPorts": exposed,
            "StopSignal": if_valid::<String>(at("/Config/StopSignal")),
            "StopTimeout": if_valid::<i64>(at("/Config/StopTimeout")),
        },
        "HostConfig": {"NetworkMode": at("/HostConfig/NetworkMode")},
        "NetworkSettings": {"Ports": at("/NetworkSettings/Ports"), "Networks": networks(reply)},
    })
}

/// Normalizes the reply to `/networks/ID`.
pub(super) fn network(reply: &[u8]) -> serde_json::Result<Value> {
    let reply: Value = serde_json::from_slice(reply)?;
    let modes: Value = entries(reply.get("Options"))
        .filter(|(name, _)| name.starts_with(GATEWAY_MODE))
        .map(|(name, value)| (name, value.as_str().unwrap_or_default()))
        .collect();
    Ok(json!({"Driver": reply.get("Driver"), "Options": modes}))
}

fn networks(container: &Value) -> Value {
    entries(container.pointer("/NetworkSettings/Networks"))
        .map(|(name, network)| (name, network_addresses(network)))
        .collect()
}

fn network_addresses(network: &Value) -> Value {
    ["NetworkID", "IPAddress", "GlobalIPv6Address", "GwPriority"]
        .into_iter()
        .filter_map(|field| Some((field, network.get(field)?.clone())))
        .collect()
}

fn entries(object: Option<&Value>) -> impl Iterator<Item = (&String, &Value)> {
    object.and_then(Value::as_object).into_iter().flatten()
}

/// Returns the value if bollard can parse it as a `T`.
fn if_valid<T: DeserializeOwned>(value: Option<&Value>) -> Option<&Value> {
    value.filter(|value| T::deserialize(*value).is_ok())
}

#[cfg(test)]
mod tests {
    use bollard::models::{ContainerInspectResponse, ContainerSummary};

    use super::*;

    #[test]
    fn bollard_parses_podmans_states_after_normalization() {
        for state in ["configured", "initialized", "stopped", "unknown"] {
            let listed = json!([{"Id": "a", "State": state}]);
            assert!(serde_json::from_value::<Vec<ContainerSummary>>(listed.clone()).is_err(), "{state}");
            let listed = list(listed.to_string().as_bytes()).unwrap();
            let listed: Vec<ContainerSummary> = serde_json::from_value(listed).unwrap();
            assert_eq!(listed[0].id.as_deref(), Some("a"));

            let inspected = json!({
                "State": {"Status": state, "Running": true, "Health": {"Status": "reset"}},
                "Config": {"Entrypoint": "/web", "StopSignal": 15},
            });
            assert!(serde_json::from_value::<ContainerInspectResponse>(inspected.clone()).is_err());
            let inspected: ContainerInspectResponse =
                serde_json::from_value(container(&inspected, |_| true)).unwrap();
            assert_eq!(inspected.state.unwrap().running, Some(true));
        }
    }

    #[test]
    fn bollard_never_sees_other_variables_labels_or_arguments() {
        let reply = json!({
            "Args": ["--password=hidden"],
            "Config": {"Env": ["TOKEN=hidden", "SERVICE_NAME=web"], "Labels": {"auth": "hidden", "wanted": "yes"}},
        });
        let reply = without_environment(reply.to_string().as_bytes()).unwrap();
        let seen = container(&reply, |label| label == "wanted").to_string();
        assert!(!seen.contains("hidden"), "{seen}");
        assert!(seen.contains("SERVICE_NAME=web") && seen.contains("wanted"), "{seen}");
    }
}
