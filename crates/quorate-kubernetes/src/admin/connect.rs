//! Connects to the API server that the flags of a command select.

use std::{path::Path, sync::Arc};

use hyper::Uri;
use kube::{
    Config,
    config::{KubeConfigOptions, Kubeconfig},
};
use quorate_etcd::chain;
use quorate_telemetry::metrics::Metrics;

use super::{error::AdminError, server::Server};
use crate::api_server::client;

/// The flags that select an API server and a namespace. Each has the same default as in kubectl.
#[derive(Debug, Clone, Copy)]
pub struct Connection<'a> {
    /// `--kubeconfig`.
    pub kubeconfig: Option<&'a Path>,
    /// `--context`.
    pub context: Option<&'a str>,
    /// `--namespace`.
    pub namespace: Option<&'a str>,
}

impl Server {
    /// Loads the kubeconfig, or the service account when running in a Pod. Makes no API call.
    pub async fn connect(connection: Connection<'_>) -> Result<Self, AdminError> {
        let config = load_config(connection).await.map_err(AdminError::Failed)?;

        let mut url = config.cluster_url.to_string().trim_end_matches('/').to_owned();
        if let Some(proxy) = config.proxy_url.as_ref().and_then(Uri::authority) {
            // Strip the proxy credentials.
            let address = proxy.as_str().rsplit('@').next().unwrap_or_default();
            url = format!("{url} through the proxy {address}");
        }

        let namespace = connection.namespace.unwrap_or(&config.default_namespace).to_owned();
        let client = client::client(config, Arc::new(Metrics::for_operator()))?;
        Ok(Self { client, url, namespace })
    }
}

async fn load_config(Connection { kubeconfig, context, .. }: Connection<'_>) -> Result<Config, String> {
    let options = KubeConfigOptions { context: context.map(str::to_owned), ..KubeConfigOptions::default() };

    if let Some(file) = kubeconfig {
        let load = async { client::config(Kubeconfig::read_from(file)?, &options).await };
        return load.await.map_err(|error| {
            let reason = chain(&error);
            format!("cannot load --kubeconfig {}: {reason}", file.display())
        });
    }

    if context.is_none() && !is_env_set("KUBECONFIG") && is_env_set("KUBERNETES_SERVICE_HOST") {
        return Config::incluster().map_err(|error| {
            let reason = chain(&error);
            format!("cannot use this Pod's service account: {reason}; specify a kubeconfig with --kubeconfig")
        });
    }

    let load = async { client::config(Kubeconfig::read()?, &options).await };
    load.await.map_err(|error| {
        let reason = chain(&error);
        format!(
            "cannot load a kubeconfig: {reason}; specify a file with --kubeconfig or KUBECONFIG, and a context \
             with --context"
        )
    })
}

fn is_env_set(name: &str) -> bool {
    std::env::var_os(name).is_some_and(|value| !value.is_empty())
}
