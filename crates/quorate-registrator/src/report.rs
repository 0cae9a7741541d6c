//! Logs why ports and containers are not registered, in gliderlabs/registrator's format.

use std::collections::BTreeMap;

use quorate_util::text::printable;

use super::{
    container::short,
    serving::{HEALTH_LABEL, Reason},
    signals::SURVIVAL_MINUTES,
    tracked_containers::{Notice, TrackedContainers},
};

/// Logs each reason once, when it begins to apply.
#[derive(Debug, Default)]
pub(super) struct Report {
    /// The reasons that have been logged, by container ID.
    logged: BTreeMap<String, Reason>,
}

impl Report {
    /// Logs what has changed since the last call.
    pub(super) fn update(&mut self, containers: &mut TrackedContainers) {
        for notice in containers.take_notices() {
            log_notice(&notice);
        }

        let previous = std::mem::take(&mut self.logged);
        for (container, reason) in containers.unregistered() {
            if previous.get(&container.id) != Some(&reason) {
                log_reason(container.short_id(), &printable(&container.name), reason);
            }
            self.logged.insert(container.id.clone(), reason);
        }
    }
}

fn log_notice(notice: &Notice) {
    let id = short(&notice.id);
    if let Some(port) = &notice.suffixed_host_port {
        tracing::info!(
            container = id,
            "the service names end in port numbers, because --net=host makes every exposed port a service, \
             with or without -p; set a label such as SERVICE_{port}_NAME to choose a port's name, or \
             SERVICE_{port}_IGNORE=1 to skip the port"
        );
    }

    for ignored in &notice.ignored {
        if ignored.warn {
            tracing::warn!("ignored: {id} {}", printable(&ignored.what));
        } else {
            tracing::info!("ignored: {id} {}", printable(&ignored.what));
        }
    }
    for refused in &notice.refused {
        tracing::warn!("refused: {id} {refused}");
    }
}

fn log_reason(id: &str, name: &str, reason: Reason) {
    match reason {
        Reason::Stopping => tracing::info!(
            name,
            "ignored: {id} container has received its stop signal; if it keeps running, restart it, or wait \
             until {SURVIVAL_MINUTES} minutes after its stop timeout"
        ),
        Reason::Paused => {
            tracing::info!(name, "ignored: {id} container is paused; unpause it, or set -pause=keep");
        }
        Reason::Starting => tracing::info!(
            name,
            "ignored: {id} container has not passed its first health check yet; to register it without \
             waiting for the check, set the label {HEALTH_LABEL}=false"
        ),
        Reason::Unhealthy => tracing::warn!(
            name,
            "ignored: {id} container is not healthy; fix its health check, whose output `docker inspect` \
             shows, or set the label {HEALTH_LABEL}=false"
        ),
        // An exit needs no remedy, and a notice has named the misconfiguration.
        Reason::Exited | Reason::Misconfigured => {}
    }
}
