//! Turns the command line and the environment into [`Settings`]. Does no I/O.
//!
//! The flags are a superset of those of gliderlabs/registrator, and the shared flags have the same meaning.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

pub(crate) mod flags;
mod table;
pub(crate) mod uri;

use std::{fmt, time::Duration};

use core::net::SocketAddr;
use flags::{FlagError, ParsedArgs};
use quorate_telemetry::logs::LogFormat;

use super::{
    address::is_ip_or_host_name,
    container::quoted,
    diff::OnConflict,
    layout::{Format, Output, Prefix, is_local},
    rules::Rules,
    serving::Policy,
    template::Template,
};

/// The registrator's configuration.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The registry URI, with the password redacted.
    pub uri: String,
    /// The options that determine which services are registered.
    pub rules: Rules,
    /// The options that determine in which states a container has keys.
    pub policy: Policy,
    /// The template of `-tags`.
    pub tags: Template,
    /// The format and prefix of each output. The first output is that of the registry URI.
    pub outputs: Vec<(Format, Prefix)>,
    /// The etcd connection settings.
    pub etcd: Access,
    /// The lease TTL in seconds, or `None` to write keys without a lease.
    pub lease_ttl: Option<i64>,
    /// The interval between lease renewals.
    pub refresh: Duration,
    /// The interval between full syncs.
    pub resync: Duration,
    /// `-deregister-on-exit`: remove this host's keys when the registrator shuts down.
    pub on_exit: bool,
    /// How to handle keys that another writer owns.
    pub on_conflict: OnConflict,
    /// The number of connection retries at startup, or `None` to retry forever.
    pub retry_attempts: Option<u64>,
    /// The delay between connection attempts at startup.
    pub retry_interval: Duration,
    /// The address of the metrics and health endpoints.
    pub listen: Option<SocketAddr>,
    /// `-log-format`: text or JSON.
    pub log_format: LogFormat,
    /// `-host-name`: overrides the system's host name.
    pub host_name: Option<String>,
    /// `-dry-run`: print the keys and exit without writing to etcd.
    pub dry_run: bool,
    /// `-discover-endpoints`: use other etcd members while no configured endpoint responds.
    pub discover_endpoints: bool,
    /// `-cleanup`: claim the keys without a lease that have the form of this host's keys.
    pub cleanup: bool,
    /// The Docker connection settings.
    pub docker: DockerAccess,
}

/// The etcd connection settings.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Access {
    /// The endpoint URLs.
    pub endpoints: Vec<String>,
    /// The user name and password.
    pub credentials: Option<(String, String)>,
    /// The path of the CA bundle that verifies etcd's certificate.
    pub ca_file: Option<String>,
    /// The path of the client certificate.
    pub cert_file: Option<String>,
    /// The path of the client key.
    pub key_file: Option<String>,
    /// The path of a file that holds the password. The file is read again for every new connection.
    pub password_file: Option<String>,
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let user = self.credentials.as_ref().map(|(user, _)| user);
        f.debug_struct("Access")
            .field("endpoints", &self.endpoints)
            .field("user", &user)
            .finish_non_exhaustive()
    }
}

/// The Docker connection settings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DockerAccess {
    /// `DOCKER_HOST`, if it is set.
    pub host: Option<String>,
    /// Whether to use TLS (`DOCKER_TLS_VERIFY`).
    pub tls: bool,
    /// The directory with `ca.pem`, `cert.pem` and `key.pem`: `DOCKER_CERT_PATH`, or `~/.docker` by default.
    pub certificates: String,
    /// `XDG_RUNTIME_DIR`, which holds the sockets of rootless Docker and Podman.
    pub runtime_dir: Option<String>,
}

/// The result of a command line that does not start the registrator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The exit code: 2 for a usage error, 1 for an invalid value, and 0 for `-help`.
    pub code: u8,
    /// The help or the error message.
    pub message: String,
}

impl Refusal {
    fn help() -> Self {
        Self { code: 0, message: table::help() }
    }

    fn usage(message: &str) -> Self {
        Self { code: 2, message: format!("{message}\n\n{}", table::SHORT_USAGE) }
    }

    fn value(message: impl ToString) -> Self {
        Self { code: 1, message: message.to_string() }
    }
}

/// The action that the command line requests.
#[derive(Debug)]
pub enum Invocation {
    /// Print the version.
    Version,
    /// Run the registrator.
    Run(Box<Settings>),
}

/// The default lease TTL, in seconds.
pub(super) const LEASE_TTL: i64 = 30;

/// The default interval between full syncs.
const RESYNC: Duration = Duration::from_secs(60);
/// More than a century, but still safe to add to the current time.
const MAX_RESYNC: Duration = Duration::from_secs(1 << 32);

/// Parses the arguments that follow the binary's name.
///
/// # Errors
/// Returns the exit code and the text to print for `-help` or an invalid command line. Errors that
/// gliderlabs/registrator also reports have the same wording.
pub fn parse(
    arguments: &[String],
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<Invocation, Refusal> {
    if matches!(arguments, [only] if only == "--version") {
        return Ok(Invocation::Version);
    }

    let args = flags::parse(&table::flags(), arguments).map_err(|error| match error {
        FlagError::Help => Refusal::help(),
        FlagError::Wrong(message) => Refusal::usage(&message),
    })?;
    let uri = registry_uri(&args)?;

    // An empty variable counts as unset. An env file written on Windows leaves a trailing carriage return.
    let env = |name: &str| {
        environment(name)
            .map(|value| value.trim_end_matches('\r').to_owned())
            .filter(|value| !value.is_empty())
    };
    let settings = settings(&args, uri, &env)?;

    // An unset variable must not turn a sidecar into the registrator of the whole host.
    if args.text("compose-project").is_some() && settings.rules.compose_project.is_none() {
        return Err(Refusal::value("-compose-project must not be empty"));
    }
    if settings.rules.published_only && !settings.rules.internal {
        return Err(Refusal::value("-published-only requires -internal"));
    }

    Ok(Invocation::Run(Box::new(settings)))
}

/// Returns the only positional argument.
fn registry_uri(args: &ParsedArgs) -> Result<&str, Refusal> {
    let Some((first, extra)) = args.arguments.split_first() else {
        let remedy = if args.text("ip").is_some_and(|ip| ip.contains("://")) {
            "The URI was read as the value of -ip; write -ip=ADDRESS before it."
        } else {
            "End the command with etcd's address and a key prefix."
        };
        return Err(Refusal::usage(&format!("Missing required argument for registry URI.\n{remedy}")));
    };
    if extra.is_empty() {
        return Ok(first.trim());
    }

    let remedy = if !first.contains("://") {
        format!(
            "{:?} was read as the registry URI; write each option as -name=value.",
            uri::without_password(first)
        )
    } else if extra.iter().any(|argument| argument.starts_with('-')) {
        "Options should come before the registry URI argument.".to_owned()
    } else {
        "Write one URI without spaces, and separate its hosts with commas.".to_owned()
    };
    let extra = uri::without_password(&extra.join(" "));
    Err(Refusal::usage(&format!("Extra unparsed arguments:\n  {extra}\n{remedy}")))
}

fn settings(args: &ParsedArgs, uri: &str, env: &dyn Fn(&str) -> Option<String>) -> Result<Settings, Refusal> {
    let (lease_ttl, refresh) = lease(args)?;
    let on_success = choice(args, "deregister", ("always", false), ("on-success", true))?;
    let retry_interval = args.integer("retry-interval").unwrap_or(2000);
    if retry_interval <= 0 {
        return Err(Refusal::value("-retry-interval must be greater than 0"));
    }

    let ip = ip(args)?;
    let registry = uri::parse(uri).map_err(Refusal::value)?;
    let outputs = outputs(args, &registry)?;
    let etcd = etcd_access(registry, env)?;
    let listen = args.filled("listen").map(|address| listen_address(&address)).transpose()?;

    let removes_paused = choice(args, "pause", ("keep", false), ("remove", true))?;
    let tags = Template::parse(args.text("tags").unwrap_or_default(), args.switch("allow-http-get"))
        .map_err(Refusal::value)?;
    let on_conflict = choice(args, "on-conflict", ("keep", OnConflict::Keep), ("take", OnConflict::Take))?;
    let log_format = choice(args, "log-format", ("text", LogFormat::Text), ("json", LogFormat::Json))?;

    Ok(Settings {
        uri: uri::without_password(uri),
        rules: Rules {
            ip,
            internal: args.switch("internal") || args.switch("ip-from-container"),
            explicit: args.switch("explicit"),
            ip_label: args.filled("useIpFromLabel"),
            network: args.filled("network"),
            published_only: args.switch("published-only"),
            compose_project: args.filled("compose-project"),
            trim_service_tags: args.switch("trim-service-tags"),
            is_etcd_on_loopback: etcd.endpoints.iter().all(|url| is_local(url)),
        },
        policy: Policy {
            requires_health: is_on_unless_disabled(args, "health"),
            removes_paused,
            removes_stopping: is_on_unless_disabled(args, "deregister-on-stop"),
            failed_retention: on_success.then(|| failed_retention(lease_ttl)),
        },
        tags,
        outputs,
        etcd,
        lease_ttl,
        refresh,
        resync: match args.integer("resync") {
            Some(seconds @ 1..) => Duration::from_secs(seconds.unsigned_abs()).min(MAX_RESYNC),
            _ => RESYNC,
        },
        on_exit: args.switch("deregister-on-exit"),
        on_conflict,
        retry_attempts: u64::try_from(args.integer("retry-attempts").unwrap_or(0)).ok(),
        retry_interval: Duration::from_millis(retry_interval.unsigned_abs()),
        listen,
        log_format,
        host_name: args.filled("host-name"),
        dry_run: args.switch("dry-run"),
        discover_endpoints: is_on_unless_disabled(args, "discover-endpoints"),
        cleanup: args.switch("cleanup"),
        docker: docker_access(env),
    })
}

/// Returns how long `-deregister=on-success` keeps the keys of a failed container, in milliseconds.
fn failed_retention(lease_ttl: Option<i64>) -> u64 {
    match lease_ttl {
        Some(ttl) => ttl.unsigned_abs().saturating_mul(1000),
        // Without a lease, keep the keys of failed containers forever, as gliderlabs/registrator does.
        None => u64::MAX,
    }
}

/// Parses a flag that has two allowed values, each given with its meaning. The first value is the default.
fn choice<T>(
    args: &ParsedArgs,
    name: &str,
    (first, default): (&str, T),
    (second, alternative): (&str, T),
) -> Result<T, Refusal> {
    match args.text(name).unwrap_or(first) {
        value if value == first => Ok(default),
        value if value == second => Ok(alternative),
        _ => Err(Refusal::value(format!("-{name} must be {first:?} or {second:?}"))),
    }
}

/// Returns the value of a boolean flag that defaults to true.
fn is_on_unless_disabled(args: &ParsedArgs, name: &str) -> bool {
    args.text(name).is_none() || args.switch(name)
}

fn docker_access(env: &dyn Fn(&str) -> Option<String>) -> DockerAccess {
    DockerAccess {
        host: env("DOCKER_HOST"),
        tls: env("DOCKER_TLS_VERIFY").is_some(),
        certificates: env("DOCKER_CERT_PATH")
            .unwrap_or_else(|| format!("{}/.docker", env("HOME").unwrap_or_default())),
        runtime_dir: env("XDG_RUNTIME_DIR"),
    }
}

/// Returns the value of [`Rules::ip`], from `-ip` or `-ip-family`.
fn ip(args: &ParsedArgs) -> Result<Option<String>, Refusal> {
    match (args.filled("ip"), args.filled("ip-family").as_deref()) {
        (Some(ip), _) if !is_ip_or_host_name(&ip) => Err(Refusal::value(format!(
            "-ip must be an IP address or a host name, as in -ip=10.0.0.5, got {}",
            quoted(&ip)
        ))),
        (ip, None) => Ok(ip),
        (None, Some("ipv4")) => Ok(Some("0.0.0.0".to_owned())),
        (None, Some("ipv6")) => Ok(Some("::".to_owned())),
        (None, Some(_)) => Err(Refusal::value(r#"-ip-family must be "ipv4" or "ipv6""#)),
        (Some(_), Some(_)) => Err(Refusal::value(
            "-ip and -ip-family cannot be combined; use -ip alone to select the family of that address",
        )),
    }
}

/// Returns the lease TTL and the renewal interval, from `-ttl`, `-ttl-refresh` and `-lease-ttl`.
fn lease(args: &ParsedArgs) -> Result<(Option<i64>, Duration), Refusal> {
    let ttl = args.integer("ttl").unwrap_or(0);
    let refresh = args.integer("ttl-refresh").unwrap_or(0);
    if (ttl == 0) != (refresh == 0) {
        return Err(Refusal::value("-ttl and -ttl-refresh must be specified together or not at all"));
    }
    if ttl > 0 && ttl <= refresh {
        return Err(Refusal::value("-ttl must be greater than -ttl-refresh"));
    }

    // Keys without a lease outlive a dead host, so only an explicit 0 disables the lease.
    let lease_ttl = match args.integer("lease-ttl").or(args.integer("ttl")).unwrap_or(LEASE_TTL) {
        0 => None,
        seconds => Some(seconds),
    };
    if lease_ttl.is_some_and(|ttl| !(2..=9_000_000_000).contains(&ttl)) {
        return Err(Refusal::value("-ttl and -lease-ttl must be 0 or between 2 and 9000000000 seconds"));
    }

    let third = lease_ttl.unwrap_or(LEASE_TTL) * 1000 / 3;
    let millis = if refresh > 0 {
        third.min(refresh.saturating_mul(1000))
    } else {
        third
    };
    Ok((lease_ttl, Duration::from_millis(millis.unsigned_abs())))
}

fn outputs(args: &ParsedArgs, registry: &uri::Registry) -> Result<Vec<(Format, Prefix)>, Refusal> {
    let format = match args.filled("format") {
        Some(name) => name.parse().map_err(|error| Refusal::value(format!("-format: {error}")))?,
        None => registry.format,
    };
    let mut outputs = vec![output(format, &registry.path)];

    for text in args.all("output") {
        let Some((format, prefix)) = text.split_once('=') else {
            let message = "-output must be FORMAT=PREFIX, such as skydns=/skydns/local/cluster";
            return Err(Refusal::value(message));
        };
        let format = format.parse().map_err(|error| Refusal::value(format!("-output: {error}")))?;
        outputs.push(output(format, prefix));
    }

    check_no_overlap(&outputs)?;
    Ok(outputs)
}

/// Rejects overlapping prefixes. One value in another format makes CoreDNS fail the whole response, and makes
/// Traefik reject the whole update.
fn check_no_overlap(outputs: &[(Format, Prefix)]) -> Result<(), Refusal> {
    for (index, (format, prefix)) in outputs.iter().enumerate() {
        for (other, other_prefix) in outputs.iter().skip(index + 1) {
            let is_inside_other = prefix.as_str().starts_with(other_prefix.as_str());
            let contains_other = other_prefix.as_str().starts_with(prefix.as_str());
            if is_inside_other || contains_other {
                return Err(Refusal::value(format!(
                    "the outputs {format} and {other} overlap at the prefix {prefix}; use a separate prefix \
                     for each"
                )));
            }
        }
    }

    Ok(())
}

/// Normalizes the prefix of an output. Keys start with a slash, except for gRPC and Traefik, which expect
/// none.
fn output(format: Format, prefix: &str) -> (Format, Prefix) {
    (format, Prefix::new(prefix, !matches!(format, Format::Grpc | Format::Traefik)))
}

impl Settings {
    /// Returns the outputs for the host named `host`.
    pub fn outputs_of(&self, host: &str) -> Vec<Output> {
        let ttl = self.lease_ttl.unwrap_or(LEASE_TTL);
        self.outputs
            .iter()
            .map(|(format, prefix)| Output {
                format: *format,
                prefix: prefix.clone(),
                host: host.to_owned(),
                ttl,
            })
            .collect()
    }
}

fn etcd_access(registry: uri::Registry, env: &dyn Fn(&str) -> Option<String>) -> Result<Access, Refusal> {
    let ca_file = env("ETCD_CA_CERT_FILE");
    let cert_file = env("ETCD_CERT_FILE");
    let key_file = env("ETCD_KEY_FILE");
    if cert_file.is_some() != key_file.is_some() {
        return Err(Refusal::value("ETCD_CERT_FILE and ETCD_KEY_FILE must be set together or not at all"));
    }

    let uses_tls = registry.tls || ca_file.is_some() || cert_file.is_some();
    let scheme = if uses_tls { "https" } else { "http" };
    let endpoints = match env("ETCD_ENDPOINTS") {
        Some(list) => list
            .split(',')
            .map(str::trim)
            .filter(|endpoint| !endpoint.is_empty())
            .map(|endpoint| endpoint_url(endpoint, scheme))
            .collect(),
        None => registry.hosts.iter().map(|host| endpoint_url(host, scheme)).collect(),
    };

    let password_file = env("ETCD_PASSWORD_FILE");
    let credentials = match env("ETCD_USERNAME") {
        Some(user) => Some((user, env("ETCD_PASSWORD").unwrap_or_default())),
        None => registry.credentials,
    };

    Ok(Access { endpoints, credentials, ca_file, cert_file, key_file, password_file })
}

/// Adds `scheme` and the default port to an endpoint that is not a URL yet.
fn endpoint_url(endpoint: &str, scheme: &str) -> String {
    if endpoint.contains("://") {
        endpoint.trim_end_matches('/').to_owned()
    } else {
        format!("{scheme}://{}", uri::with_port(endpoint, 2379))
    }
}

/// Parses the value of `-listen`. As in Go, `:8479` means all addresses.
fn listen_address(text: &str) -> Result<SocketAddr, Refusal> {
    let address = if text.starts_with(':') {
        format!("[::]{text}")
    } else {
        text.to_owned()
    };

    address
        .parse()
        .map_err(|_| Refusal::value(format!("-listen must be IP:PORT or :PORT, such as :8479, got {text:?}")))
}
