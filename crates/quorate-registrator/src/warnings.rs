//! Finds settings that are valid, but are usually mistakes.

use std::{net::IpAddr, time::Duration};

use tokio::{net::lookup_host, time::timeout};

use crate::{cli::Settings, family, host};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns a warning with a remedy for each such setting.
pub(super) async fn find(settings: &Settings, has_own_network: bool) -> Vec<String> {
    let mut warnings = Vec::new();

    if settings.outputs.first().is_some_and(|(_, prefix)| prefix.as_str() == "/") {
        warnings.push(
            "the registry URI has no prefix, so the keys are written directly under /; append one, as in \
             etcd://HOST:2379/registrator"
                .to_owned(),
        );
    }

    if let Some(ip) = settings.rules.forced_ip()
        && let Some(problem) = check_ip(ip, settings, has_own_network).await
    {
        warnings.push(format!("-ip={ip} {problem}; set -ip to the address at which clients reach this host"));
    }

    warnings
}

/// Returns why clients may not reach this host at the address or host name of `-ip`.
async fn check_ip(ip: &str, settings: &Settings, has_own_network: bool) -> Option<&'static str> {
    let Ok(resolved) = timeout(LOOKUP_TIMEOUT, lookup_host((ip, 0))).await.ok()? else {
        return Some("is not an IP address, and does not resolve on this host");
    };
    let addresses: Vec<IpAddr> = resolved.map(|address| address.ip().to_canonical()).collect();

    // The resolved addresses do not show this, because Debian maps the host's own name to 127.0.1.1.
    if family::is_loopback_host(ip) && !settings.rules.is_etcd_on_loopback {
        return Some("is a loopback address, which other hosts cannot reach");
    }

    // The host's interfaces are not visible from another network namespace.
    if !has_own_network && !addresses.iter().any(host::is_assigned) {
        return Some("is not an address of this host, so it works only if it is forwarded here, as with NAT");
    }

    None
}
