//! The flag definitions and the text of `-help`.

use super::flags::{Flag, Kind};

const fn text(name: &'static str, default: &'static str, help: &'static str) -> Flag {
    Flag { name, kind: Kind::Text, default, help }
}

const fn integer(name: &'static str, default: &'static str, help: &'static str) -> Flag {
    Flag { name, kind: Kind::Integer, default, help }
}

const fn switch(name: &'static str, default: &'static str, help: &'static str) -> Flag {
    Flag { name, kind: Kind::Switch, default, help }
}

/// The first line of `-help`.
pub(super) const ABOUT: &str = "Register the published ports of this host's containers in etcd";

/// The last section of `-help`.
pub(super) const EXAMPLES: &str = "\
Examples:
  # Register published ports under /registrator, at this host's address
  quorate-registrator -ip=10.0.0.5 -retry-attempts=-1 etcd://10.0.0.1:2379/registrator

  # Preview the keys without writing to etcd
  quorate-registrator -dry-run etcd://10.0.0.1:2379/registrator

  # Also write CoreDNS records, and serve metrics on port 8479
  quorate-registrator -output skydns=/skydns/local/cluster -listen :8479 -retry-attempts=-1 etcd://10.0.0.1:2379/registrator

  # Connect to two etcd members with a client certificate
  export ETCD_CA_CERT_FILE=ca.crt ETCD_CERT_FILE=tls.crt ETCD_KEY_FILE=tls.key
  quorate-registrator etcds://10.0.0.1:2379,10.0.0.2:2379/registrator";

/// All flags, sorted by name as in Go's help output.
pub(super) const FLAGS: &[Flag] = &[
    switch("allow-http-get", "", "Allow the -tags template to fetch URLs with httpGet"),
    switch(
        "cleanup",
        "",
        "Also remove this host's stale HOST:CONTAINER:PORT keys that another program wrote",
    ),
    text("compose-project", "", "Register only the services of this Compose project"),
    text("deregister", "always", "When to deregister an exited container: \"always\" or \"on-success\""),
    switch("deregister-on-exit", "true", "Remove this host's keys when the registrator shuts down"),
    switch("deregister-on-stop", "", "Deregister a container as soon as it receives its stop signal"),
    switch("discover-endpoints", "true", "Use other etcd members while no configured endpoint responds"),
    switch("dry-run", "", "Print the keys and values, and exit without writing to etcd"),
    switch("explicit", "", "Register only ports that have a SERVICE_NAME or SERVICE_<port>_NAME"),
    text(
        "format",
        "plain",
        "Format of the keys under the URI's prefix: plain, json, skydns, grpc or traefik",
    ),
    switch("health", "", "Register a container that has a health check only while it is healthy"),
    text("host-name", "", "Host name to use in service IDs instead of the system's host name"),
    switch("internal", "", "Register exposed ports at the container's address instead of published ports"),
    text("ip", "", "IP address or host name to register for published ports"),
    text("ip-family", "", "Register only addresses of this family: \"ipv4\" or \"ipv6\"; not with -ip"),
    switch("ip-from-container", "", "Alias of -internal, accepted for compatibility"),
    integer("lease-ttl", "30", "Lease TTL in seconds; 0 writes keys that never expire"),
    text("listen", "", "Serve /metrics, /healthz and /readyz on this address, such as :8479"),
    text("log-format", "text", "Log format: \"text\" or \"json\""),
    text("network", "", "Docker network whose address -internal registers"),
    text("on-conflict", "keep", "How to handle another writer's key: \"keep\" it or \"take\" it over"),
    text("output", "", "Additional output as FORMAT=PREFIX; repeatable"),
    text("pause", "keep", "How to handle the keys of a paused container: \"keep\" or \"remove\""),
    switch("published-only", "", "With -internal, register only the ports that are published"),
    integer("resync", "60", "Seconds between full syncs of all containers"),
    integer(
        "retry-attempts",
        "0",
        "Number of retries to reach etcd and Docker at startup; -1 retries forever",
    ),
    integer("retry-interval", "2000", "Milliseconds between retries at startup"),
    text("tags", "", "Comma-separated tags to add to every service; supports Go templates"),
    integer("ttl", "", "Like -lease-ttl, but requires -ttl-refresh unless it is 0"),
    integer("ttl-refresh", "", "Maximum number of seconds between lease renewals; requires -ttl"),
    text("useIpFromLabel", "", "Container label that holds the address to register"),
];
