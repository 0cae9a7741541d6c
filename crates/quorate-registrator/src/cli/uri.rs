//! Parses the registry URI, `etcd://[user:password@]host:port[,host:port…]/prefix`. Does no I/O.

use percent_encoding::percent_decode_str;

use crate::layout::Format;

const EXPECTED_FORM: &str = "; write the URI as etcd://HOST:2379/PREFIX, or with etcds:// for TLS";

/// A parsed registry URI.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Registry {
    /// The endpoints, each with its port if the URI has one.
    pub hosts: Vec<String>,
    /// Whether to connect with TLS.
    pub tls: bool,
    /// The user name and password, if the URI has them.
    pub credentials: Option<(String, String)>,
    /// The key prefix, not yet normalized.
    pub path: String,
    /// The format that the scheme selects.
    pub format: Format,
}

/// An invalid registry URI. The messages never include the password.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum UriError {
    /// The scheme is unknown. Holds the redacted URI, and the remedy. The message begins like that of
    /// gliderlabs/registrator.
    #[error("unrecognized adapter: {0}{1}")]
    Unknown(String, &'static str),
    /// The scheme selects a gliderlabs/registrator backend other than etcd.
    #[error("{scheme}:// is not supported: {instead}")]
    Elsewhere {
        /// The unsupported scheme.
        scheme: String,
        /// The suggested alternative.
        instead: &'static str,
    },
    /// An `@` follows the authority. Part of a password would be parsed as the host and prefix, and logged.
    #[error(
        "the registry URI has an @ after its first /, ? or #; percent-encode these characters in the user \
         name and password (%2F, %3F, %23), and write an @ in the prefix as %40"
    )]
    LateAt,
    /// A `skydns2://` URI has no domain. The wording is that of gliderlabs/registrator.
    #[error("skydns2: dns domain required e.g.: skydns2://<host>/<domain>")]
    DomainRequired,
}

/// Parses a registry URI.
///
/// # Errors
/// Returns an error if the scheme is not supported, a `skydns2://` URI has no domain, or an `@` follows the
/// authority.
pub(crate) fn parse(uri: &str) -> Result<Registry, UriError> {
    let unknown = |alternative| UriError::Unknown(without_password(uri), alternative);
    let (scheme, rest) = uri.split_once("://").ok_or_else(|| unknown(EXPECTED_FORM))?;
    let (format, tls) = match scheme {
        "etcd" => (Format::Plain, false),
        "etcds" => (Format::Plain, true),
        "skydns2" => (Format::Skydns, false),
        "etcd2" | "etcd-legacy" => {
            return Err(unknown("; etcd 3.6 removed the v2 API, so use etcd://, which writes to the v3 API"));
        }
        "coredns" => return Err(unknown("; use skydns2://, as in skydns2://127.0.0.1:2379/cluster.local")),
        _ => return Err(unsupported_backend(scheme).unwrap_or_else(|| unknown(EXPECTED_FORM))),
    };

    let has_late_at = rest.split_once(['/', '?', '#']).is_some_and(|(_, tail)| tail.contains('@'));
    if has_late_at {
        return Err(UriError::LateAt);
    }

    let rest = rest.split(['?', '#']).next().unwrap_or(rest);
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let (credentials, hosts) = match authority.rsplit_once('@') {
        Some((user_info, hosts)) => (Some(parse_credentials(user_info)), hosts),
        None => (None, authority),
    };

    let mut path = unescape(path);
    if format == Format::Skydns {
        path = skydns_path(&path)?;
    }

    Ok(Registry { hosts: parse_hosts(hosts), tls, credentials, path, format })
}

fn parse_credentials(user_info: &str) -> (String, String) {
    match user_info.split_once(':') {
        Some((user, password)) => (unescape(user), unescape(password)),
        None => (unescape(user_info), String::new()),
    }
}

fn parse_hosts(list: &str) -> Vec<String> {
    let mut hosts: Vec<String> = list
        .split(',')
        .map(str::trim)
        .filter(|host| !host.is_empty())
        .map(str::to_owned)
        .collect();
    if hosts.is_empty() {
        hosts.push("127.0.0.1".to_owned());
    }

    hosts
}

/// Converts a domain such as `cluster.local` into the path `skydns/local/cluster`.
fn skydns_path(domain: &str) -> Result<String, UriError> {
    let domain = domain.trim_matches('/');
    if domain.is_empty() {
        return Err(UriError::DomainRequired);
    }

    let labels: Vec<&str> = domain.split('.').rev().collect();
    Ok(format!("skydns/{}", labels.join("/")))
}

/// Returns the error for a gliderlabs/registrator backend other than etcd, with a suggested alternative.
fn unsupported_backend(scheme: &str) -> Option<UriError> {
    let alternative = match scheme {
        "consul" | "consul-unix" | "consul-tls" | "consulkv" | "consulkv-unix" => {
            "this registrator writes only to etcd v3; use etcd://, or keep gliderlabs/registrator for Consul"
        }
        "zookeeper" => "this registrator writes only to etcd v3; use etcd:// with -format json",
        _ => return None,
    };
    Some(UriError::Elsewhere { scheme: scheme.to_owned(), instead: alternative })
}

/// Appends `port` to an address that has no port. An IPv6 address must be in brackets.
pub(crate) fn with_port(host: &str, port: u16) -> String {
    let after_brackets = host.rsplit_once(']').map_or(host, |(_, rest)| rest);
    if after_brackets.contains(':') {
        host.to_owned()
    } else {
        format!("{host}:{port}")
    }
}

/// Decodes percent-encoding. Invalid escapes are left unchanged.
fn unescape(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Redacts the password of a URI. The URI may be malformed, so everything between the user name and the last
/// `@` counts as the password.
pub(crate) fn without_password(uri: &str) -> String {
    let Some((before, rest)) = uri.rsplit_once('@') else {
        return uri.to_owned();
    };

    let (scheme, account) = before.split_at(before.find("://").map_or(0, |at| at + 3));
    let user = account.split(':').next().unwrap_or_default();
    format!("{scheme}{user}:…@{rest}")
}
