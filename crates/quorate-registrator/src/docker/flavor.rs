//! Corrects for engines whose networking differs from what `docker inspect` suggests: rootless Docker and
//! Podman. Does no I/O.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use serde_json::Value;

use crate::container::Container;

/// The first Docker release in which a rootless container with `--net=host` uses the real host network.
const REAL_HOST_NETWORK_SINCE: (u32, u32) = (29, 5);

/// The properties of a container engine that affect the addresses of its containers.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Flavor {
    is_podman: bool,
    has_rootlesskit: bool,
    /// Whether `--net=host` means RootlessKit's network namespace if the engine is rootless.
    isolates_host_network: bool,
}

impl Flavor {
    /// Reads the reply to `/version`. `is_inside` is whether the registrator itself runs in a rootless
    /// network namespace, which reveals a newer Docker that is configured to keep the old behavior.
    pub(super) fn from_version(reply: &Value, is_inside: bool) -> Self {
        let components = reply.get("Components").and_then(Value::as_array);
        let component = |name: &str| components?.iter().find(|component| text(component, "/Name") == name);
        let rootlesskit = component("rootlesskit");

        // Without a port driver, pasta forwards every port that is open in the namespace.
        let forwards_all = rootlesskit.is_some_and(|kit| {
            text(kit, "/Details/NetworkDriver") == "pasta" && text(kit, "/Details/PortDriver").is_empty()
        });
        let is_old =
            major_and_minor(text(reply, "/Version")).is_some_and(|version| version < REAL_HOST_NETWORK_SINCE);

        Self {
            is_podman: component("Podman Engine").is_some(),
            has_rootlesskit: rootlesskit.is_some(),
            isolates_host_network: (is_old || is_inside) && !forwards_all,
        }
    }

    /// Returns whether the engine is rootless Docker. Before version 23, only the location of a container's
    /// network namespace shows that.
    pub(super) fn is_rootless_docker(self, inspected: &Value) -> bool {
        let is_in_user_directory = text(inspected, "/NetworkSettings/SandboxKey").starts_with("/run/user/");
        !self.is_podman && (self.has_rootlesskit || is_in_user_directory)
    }

    /// Makes a container's bindings and networks describe what clients can reach.
    pub(super) fn correct(self, container: &mut Container, inspected: &Value) {
        if self.is_podman {
            // Podman 5 reports a binding on all addresses of both families as 0.0.0.0.
            for binding in container.ports.values_mut().flatten() {
                if binding.ip == "0.0.0.0" {
                    binding.ip.clear();
                }
            }
        }

        if !self.is_rootless_docker(inspected) {
            return;
        }

        // No route leads into RootlessKit's namespace, so only ports mapped to the host are reachable.
        for bindings in container.ports.values_mut() {
            bindings.retain(|binding| !binding.is_routed());
        }
        if container.uses_host_network() && self.isolates_host_network {
            container.networks.entry("host".to_owned()).or_default().in_lan = Some(false);
        }
    }
}

fn major_and_minor(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.split('.');
    let major = numbers.next()?.parse().ok()?;
    let minor = numbers.next()?.parse().ok()?;
    Some((major, minor))
}

fn text<'a>(value: &'a Value, path: &str) -> &'a str {
    value.pointer(path).and_then(Value::as_str).unwrap_or_default()
}
