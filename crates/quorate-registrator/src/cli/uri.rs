//! The registry URI: `etcd://[user:password@]host:port[,host:port…]/prefix`.
//!
//! Pure.

use percent_encoding::percent_decode_str;

use crate::layout::Format;

/// A registry URI that was read.
#[derive(Clone, PartialEq, Eq)]
pub struct Registry {
    /// Each endpoint, with its port if it was given one.
    pub hosts: Vec<String>,
    /// Whether the endpoints are spoken to with TLS.
    pub tls: bool,
    /// User and password, when the URI has them.
    pub credentials: Option<(String, String)>,
    /// What all keys begin with, as it was written.
    pub path: String,
    /// The format that the scheme stands for.
    pub format: Format,
}

/// Why a URI can't be used. Passwords are in none of the messages.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UriError {
    /// The words of the original, and what to use instead of a scheme of its forks.
    #[error("unrecognized adapter: {0}{1}")]
    Unknown(String, &'static str),
    /// A backend of the original that is not here.
    #[error("{scheme}:// is not supported: {instead}")]
    Elsewhere {
        /// Its scheme.
        scheme: String,
        /// What to use.
        instead: &'static str,
    },
    /// What was meant for a password would be taken for hosts and prefix, and shown.
    #[error(
        "the registry URI has an @ behind its first /, ? or #: write these in user and password as %2F, %3F and %23, \
         and an @ in the prefix as %40"
    )]
    LateAt,
    /// The words of the original.
    #[error("skydns2: dns domain required e.g.: skydns2://<host>/<domain>")]
    DomainRequired,
}

/// Reads a registry URI.
///
/// # Errors
/// When its scheme is not one of etcd, its domain is missing, or an `@` stands where no password is read.
pub fn parse(uri: &str) -> Result<Registry, UriError> {
    let unknown = |instead| UriError::Unknown(without_password(uri), instead);
    let (scheme, rest) = uri.split_once("://").ok_or_else(|| unknown(""))?;
    let late_at = rest.split_once(['/', '?', '#']).is_some_and(|(_, behind)| behind.contains('@'));
    let rest = rest.split(['?', '#']).next().unwrap_or(rest);
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let (format, tls) = match scheme {
        "etcd" => (Format::Plain, false),
        "etcds" => (Format::Plain, true),
        "skydns2" => (Format::Skydns, false),
        "etcd2" | "etcd-legacy" => {
            return Err(unknown("; etcd has no v2 API since 3.6: use etcd://, which is for v3"));
        }
        "coredns" => return Err(unknown("; use skydns2://, as in skydns2://127.0.0.1:2379/cluster.local")),
        _ => return Err(elsewhere(scheme).unwrap_or_else(|| unknown(""))),
    };
    if late_at {
        return Err(UriError::LateAt);
    }
    let (user, hosts) = match authority.rsplit_once('@') {
        Some((user, hosts)) => (Some(user), hosts),
        None => (None, authority),
    };
    let credentials = user.map(|user| match user.split_once(':') {
        Some((user, password)) => (unescape(user), unescape(password)),
        None => (unescape(user), String::new()),
    });
    let mut hosts: Vec<String> =
        hosts.split(',').map(str::trim).filter(|host| !host.is_empty()).map(str::to_owned).collect();
    if hosts.is_empty() {
        hosts.push("127.0.0.1".to_owned());
    }
    let mut path = unescape(path);
    if format == Format::Skydns {
        let domain = path.trim_matches('/');
        if domain.is_empty() {
            return Err(UriError::DomainRequired);
        }
        let labels: Vec<&str> = domain.split('.').rev().collect();
        path = format!("skydns/{}", labels.join("/"));
    }
    Ok(Registry { hosts, tls, credentials, path, format })
}

/// What to use instead of a backend of the original.
fn elsewhere(scheme: &str) -> Option<UriError> {
    let instead = match scheme {
        "consul" | "consul-unix" | "consul-tls" | "consulkv" | "consulkv-unix" => {
            "this registrator writes to etcd v3 only; stay with gliderlabs/registrator for Consul, or use etcd://"
        }
        "zookeeper" => "this registrator writes to etcd v3 only; use etcd:// with -format json",
        _ => return None,
    };
    Some(UriError::Elsewhere { scheme: scheme.to_owned(), instead })
}

/// An address with this port unless it has one. An IPv6 address has to stand in brackets.
pub(crate) fn with_port(host: &str, port: u16) -> String {
    let after_brackets = host.rsplit_once(']').map_or(host, |(_, rest)| rest);
    if after_brackets.contains(':') { host.to_owned() } else { format!("{host}:{port}") }
}

/// Takes percent-encoding away; what is none stays as it is.
fn unescape(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// A URI as it may be shown. All before the last `@` may be a password, also in a URI that is none.
pub fn without_password(uri: &str) -> String {
    let Some((before, rest)) = uri.rsplit_once('@') else { return uri.to_owned() };
    let (scheme, account) = before.split_at(before.find("://").map_or(0, |at| at + 3));
    let user = account.split(':').next().unwrap_or_default();
    format!("{scheme}{user}:…@{rest}")
}
