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

/// The text that follows a usage error.
pub(super) const SHORT_USAGE: &str = "\
Usage: quorate-registrator [options] etcd://HOST:2379/PREFIX
--help lists the options. Those of `docker run` go before the image name.";

const INTRODUCTION: &str = "\
Register the published ports of this host's containers in etcd

Usage: quorate-registrator [options] etcd://HOST:2379[,HOST:2379...]/PREFIX

Each port becomes a key such as /PREFIX/nginx/host1:web:80, with a value such as 10.0.0.5:8080.
Use etcds:// for TLS, or skydns2://HOST:2379/DOMAIN for DNS records.";

const VARIABLES_AND_EXAMPLES: &str = "\
Labels or environment variables of your containers:
  SERVICE_NAME            Service name (default: the image's name)
  SERVICE_ID              Last part of the key (default: HOST:CONTAINER:PORT)
  SERVICE_TAGS            Comma-separated tags
  SERVICE_IGNORE          Skip the container
  SERVICE_80_NAME, ...    The same settings for one port
  registrator.health      \"false\" ignores the container's health check; only as a label

Environment variables of the registrator:
  DOCKER_HOST             Docker's address (default: /tmp/docker.sock or /var/run/docker.sock)
  ETCD_CA_CERT_FILE       CA certificate that verifies etcd
  ETCD_CERT_FILE          Client certificate, with its key in ETCD_KEY_FILE
  ETCD_USERNAME           etcd user, with ETCD_PASSWORD or ETCD_PASSWORD_FILE
  ETCD_ENDPOINTS          Comma-separated endpoints that override the URI's hosts

Examples:
  # Register published ports under /registrator, at this host's address
  quorate-registrator -ip=10.0.0.5 etcd://10.0.0.1:2379/registrator

  # Preview the keys, with additional records for CoreDNS
  quorate-registrator -dry-run -output=skydns=/skydns/local/cluster etcd://10.0.0.1:2379/registrator

  # Connect to two etcd members with a client certificate
  export ETCD_CA_CERT_FILE=ca.crt ETCD_CERT_FILE=tls.crt ETCD_KEY_FILE=tls.key
  quorate-registrator etcds://10.0.0.1:2379,10.0.0.2:2379/registrator";

const GROUPS: [(&str, &[Flag]); 7] = [
    ("Common options", COMMON),
    ("Selecting containers", SELECTION),
    ("Addresses", ADDRESSES),
    ("Keys and values", KEYS),
    ("Removing keys", REMOVAL),
    ("Connections and logs", OPERATION),
    ("Compatibility with other registrators", COMPATIBILITY),
];

const COMMON: &[Flag] = &[
    text("ip", "detected", "Address or name at which clients reach this host"),
    switch("dry-run", "", "Print the keys and values, and exit without writing to etcd"),
    text("listen", "", "Serve /metrics, /healthz and /readyz on this address, such as :8479"),
];

const SELECTION: &[Flag] = &[
    switch("health", "true", "Skip a container while its health check does not pass"),
    switch("explicit", "", "Register only ports that have a SERVICE_NAME or SERVICE_<port>_NAME"),
    text("compose-project", "", "Register only the services of this Compose project"),
];

const ADDRESSES: &[Flag] = &[
    switch("internal", "", "Register exposed ports at the container's own address"),
    switch("published-only", "", "With -internal, register only the ports that are published"),
    text("network", "", "Docker network whose address -internal registers"),
    text("ip-family", "", "Register only \"ipv4\" or \"ipv6\" addresses; not with -ip"),
    text("useIpFromLabel", "", "Container label that holds the address to register"),
];

const KEYS: &[Flag] = &[
    text("format", "plain", "Output format: plain, json, skydns, grpc or traefik"),
    text("output", "", "Additional output as FORMAT=PREFIX; repeatable"),
    text("host-name", "", "Host name to use in service IDs instead of the system's host name"),
    text("tags", "", "Comma-separated tags to add to every service; supports Go templates"),
    switch("allow-http-get", "", "Allow the -tags template to fetch URLs with httpGet"),
    text("on-conflict", "keep", "\"keep\" another writer's key, or \"take\" it over"),
];

const REMOVAL: &[Flag] = &[
    integer("lease-ttl", "30", "Seconds until a dead host's keys expire; 0 means never"),
    text("deregister", "always", "Deregister an exited container \"always\" or \"on-success\""),
    switch("deregister-on-stop", "true", "Deregister a container at its stop signal, before it exits"),
    switch("deregister-on-exit", "", "Remove this host's keys when the registrator shuts down"),
    text("pause", "keep", "\"keep\" or \"remove\" the keys of a paused container"),
    switch("cleanup", "", "Also remove this host's stale keys that another program wrote"),
];

const OPERATION: &[Flag] = &[
    integer("retry-attempts", "0", "Retries to reach etcd and Docker at startup; -1 means forever"),
    integer("retry-interval", "2000", "Milliseconds between retries at startup"),
    switch("discover-endpoints", "true", "Use other etcd members while no configured one responds"),
    integer("resync", "60", "Seconds between full syncs of all containers"),
    text("log-format", "text", "Log format: \"text\" or \"json\""),
];

const COMPATIBILITY: &[Flag] = &[
    integer("ttl", "", "Like -lease-ttl, but requires -ttl-refresh unless it is 0"),
    integer("ttl-refresh", "", "Maximum number of seconds between lease renewals; requires -ttl"),
    switch("ip-from-container", "", "Alias of -internal"),
    switch("trim-service-tags", "", "Remove the whitespace around each tag of SERVICE_TAGS"),
];

/// Returns the flags of all groups.
pub(super) fn flags() -> Vec<Flag> {
    GROUPS.map(|(_, flags)| flags).concat()
}

/// Returns the text of `-help`.
pub(super) fn help() -> String {
    let groups = GROUPS.map(|(title, flags)| {
        let lines: Vec<String> = flags.iter().map(help_line).collect();
        format!("{title}:\n{}", lines.join("\n"))
    });
    format!("{INTRODUCTION}\n\n{}\n\n{VARIABLES_AND_EXAMPLES}", groups.join("\n\n"))
}

fn help_line(flag: &Flag) -> String {
    let Flag { name, kind, default, help } = flag;
    let syntax = match kind {
        Kind::Text => format!("-{name}=TEXT"),
        Kind::Integer => format!("-{name}=N"),
        Kind::Switch => format!("-{name}"),
    };

    if default.is_empty() {
        return format!("  {syntax:<24}{help}");
    }
    format!("  {syntax:<24}{help} (default: {default})")
}
