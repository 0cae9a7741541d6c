//! Proxy selection that matches kubectl: the cluster's `proxy-url` in the kubeconfig, or else the proxy
//! environment variables.
//!
//! kube's own proxy features are disabled. They match `NO_PROXY` against the proxy instead of the server, and
//! they fail on a list with an extra comma.

use std::{net::IpAddr, time::Duration};

use hyper::Uri;
use hyper_rustls::MaybeHttpsStream;
use hyper_util::{
    client::{
        legacy::connect::{
            HttpConnector,
            proxy::{SocksV5, Tunnel},
        },
        proxy::matcher::Matcher,
    },
    rt::TokioIo,
};
use kube::{
    Config,
    client::ConfigExt,
    config::{KubeConfigOptions, Kubeconfig, KubeconfigError},
};
use tokio::net::TcpStream;
use tower::{BoxError, ServiceExt, util::BoxCloneSyncService};

use super::ConnectError;

/// A connection whose other end has vanished is closed after this many keepalive probes, at this interval.
const KEEPALIVE_PROBES: u32 = 3;
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// Opens plaintext connections to a server. TLS to the server is layered on top.
pub(super) type Connector = BoxCloneSyncService<Uri, MaybeHttpsStream<TokioIo<TcpStream>>, BoxError>;

/// Returns the configuration of a kubeconfig context, with the proxy that kubectl would use.
///
/// # Errors
/// Returns an error if the context does not exist, or its cluster, user or proxy is unusable.
pub async fn config(kubeconfig: Kubeconfig, options: &KubeConfigOptions) -> Result<Config, KubeconfigError> {
    let has_proxy_url = sets_proxy_url(&kubeconfig, options);
    let mut config = Config::from_custom_kubeconfig(kubeconfig, options).await?;

    if !has_proxy_url {
        let proxy = proxy_from_env(&config.cluster_url, |name| std::env::var(name).ok());
        config.proxy_url = proxy
            .map(|url| url.parse())
            .transpose()
            .map_err(KubeconfigError::ParseProxyUrl)?;
    }

    Ok(config)
}

/// Returns whether the kubeconfig sets `proxy-url` for the context's cluster.
fn sets_proxy_url(kubeconfig: &Kubeconfig, options: &KubeConfigOptions) -> bool {
    let name = options.context.as_ref().or(kubeconfig.current_context.as_ref());
    let context = kubeconfig.contexts.iter().find(|entry| Some(&entry.name) == name);

    let cluster = context.and_then(|entry| Some(&entry.context.as_ref()?.cluster));
    let cluster = kubeconfig.clusters.iter().find(|entry| Some(&entry.name) == cluster);
    cluster
        .and_then(|entry| entry.cluster.as_ref()?.proxy_url.as_ref())
        .is_some_and(|url| !url.is_empty())
}

/// Returns the proxy that the environment sets for a server. As in Go, loopback addresses bypass the proxy.
fn proxy_from_env(server: &Uri, variable: impl Fn(&str) -> Option<String>) -> Option<String> {
    let read = |name: &str| {
        let spellings = [name.to_owned(), name.to_lowercase()];
        spellings
            .iter()
            .filter_map(|name| variable(name))
            .find(|value| !value.is_empty())
    };

    let proxy = match server.scheme_str() {
        Some("http") => read("HTTP_PROXY")?,
        _ => read("HTTPS_PROXY")?,
    };

    let host = server.host()?.trim_matches(['[', ']']);
    let no_proxy = read("NO_PROXY").unwrap_or_default();
    let matcher = Matcher::builder().all("http://any").no(no_proxy).build_lossy();
    if is_loopback(host) || matcher.intercept(server).is_none() {
        return None;
    }

    Some(proxy)
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// Returns a connector for the configured server, through the configured proxy if there is one.
pub(super) fn connector(config: &Config) -> Result<Connector, ConnectError> {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    // A port forward sends each request in several small writes, and Nagle's algorithm would hold back all but the first.
    tcp.set_nodelay(true);
    tcp.set_keepalive(Some(KEEPALIVE_INTERVAL));
    tcp.set_keepalive_interval(Some(KEEPALIVE_INTERVAL));
    tcp.set_keepalive_retries(Some(KEEPALIVE_PROBES));

    let Some(url) = &config.proxy_url else {
        return Ok(plaintext(tcp));
    };
    let proxy = Matcher::builder()
        .all(url.to_string())
        .build_lossy()
        .intercept(&config.cluster_url);
    let proxy = proxy.ok_or(ConnectError::Proxy)?;
    let address = proxy.uri().clone();

    Ok(match address.scheme_str() {
        Some("http" | "https") => {
            let to_proxy = config
                .rustls_https_connector_with_connector(tcp)
                .map_err(|source| ConnectError::for_client(config, source))?;
            let mut tunnel = Tunnel::new(address, to_proxy);
            if let Some(credentials) = proxy.basic_auth() {
                tunnel = tunnel.with_auth(credentials.clone());
            }
            Connector::new(tunnel.map_err(Into::into))
        }
        Some("socks5" | "socks5h") => {
            let mut socks = SocksV5::new(address, plaintext(tcp));
            if let Some((user, password)) = proxy.raw_auth() {
                socks = socks.with_auth(user.to_owned(), password.to_owned());
            }
            Connector::new(socks.map_err(Into::into))
        }
        _ => return Err(ConnectError::Proxy),
    })
}

fn plaintext(tcp: HttpConnector) -> Connector {
    Connector::new(tcp.map_response(MaybeHttpsStream::Http).map_err(Into::into))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_environment_names_a_proxy_as_it_does_for_kubectl() {
        let set = |variables: &'static [(&str, &str)]| {
            move |name: &str| {
                let found = variables.iter().find(|(known, _)| *known == name);
                found.map(|(_, value)| (*value).to_owned())
            }
        };
        let both = &[("HTTPS_PROXY", "http://secure:1"), ("http_proxy", "plain:2")];
        let but = &[("https_proxy", "http://p:1"), ("NO_PROXY", "10.0.0.0/8, .corp,k8s.example,")];
        for (server, variables, expected) in [
            ("https://k8s.example:6443", &both[..], Some("http://secure:1")),
            ("http://k8s.example:8080", both, Some("plain:2")),
            ("https://127.0.0.1:6443", both, None),
            ("https://[::1]:6443", both, None),
            ("https://localhost:6443", both, None),
            ("https://k8s.example:6443", &[], None),
            ("https://k8s.example:6443", &[("HTTPS_PROXY", "")], None),
            ("https://k8s.example:6443", but, None),
            ("https://10.1.2.3:6443", but, None),
            ("https://api.corp", but, None),
            // `NO_PROXY` applies to the server, so it may list the proxy itself.
            ("https://11.1.2.3:6443", but, Some("http://p:1")),
            (
                "https://k8s.example:6443",
                &[("HTTPS_PROXY", "http://p:1"), ("NO_PROXY", "p")],
                Some("http://p:1"),
            ),
            ("https://k8s.example:6443", &[("HTTPS_PROXY", "http://p:1"), ("no_proxy", "*")], None),
        ] {
            let found = proxy_from_env(&server.parse().unwrap(), set(variables));
            assert_eq!(found.as_deref(), expected, "{server} {variables:?}");
        }
    }
}
