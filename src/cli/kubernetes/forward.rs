//! Connections to the ports of Pods through the API server, as `kubectl port-forward` makes them.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api,
    config::{KubeConfigOptions, Kubeconfig},
};
use tokio::{
    io::{DuplexStream, copy_bidirectional},
    net::TcpListener,
    task::JoinSet,
};

use crate::{
    cli::{Target, exit::CommandError},
    etcd::chain,
    kubernetes::api_server::client,
    telemetry::metrics::Metrics,
};

/// Forwards ports of the Pods in one namespace.
#[derive(Clone)]
pub(super) struct Forwarder(Api<Pod>);

impl Forwarder {
    pub async fn new(target: &Target, namespace: &str) -> Result<Self, CommandError> {
        let options = KubeConfigOptions { context: target.context.clone(), ..KubeConfigOptions::default() };
        let metrics = Arc::new(Metrics::of_operator());
        let kubeconfig = match (&target.kubeconfig, &target.context) {
            (None, None) => return Ok(Self(Api::namespaced(client::connect(metrics).await?, namespace))),
            (None, Some(_)) => Kubeconfig::read()?,
            (Some(file), _) => Kubeconfig::read_from(file)?,
        };
        let client = client::client(client::config(kubeconfig, &options).await?, metrics)?;
        Ok(Self(Api::namespaced(client, namespace)))
    }

    /// Opens a connection. If nothing listens on the port, the connection closes right away.
    pub async fn connect(&self, pod: &str, port: u16) -> Result<DuplexStream, CommandError> {
        let failed = |why: &str| CommandError::failed(format!("cannot forward a port of Pod {pod}: {why}"));
        // The task that relays the data ends when the stream is dropped.
        let mut forwarder = self.0.portforward(pod, &[port]).await.map_err(|error| match chain(&error) {
            why if why.contains("403") => failed(
                "this needs the verbs get and create on pods/portforward; ask an administrator for this permission \
                 (see docs/reference/permissions.md)",
            ),
            why => failed(&why),
        })?;
        forwarder.take_stream(port).ok_or_else(|| failed("the API server opened no stream"))
    }

    /// Forwards the connections to a new local port until `tasks` is dropped. Returns the local address.
    pub async fn listen(
        &self,
        pod: &str,
        port: u16,
        tasks: &mut JoinSet<()>,
    ) -> Result<SocketAddr, CommandError> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let (address, forwarder, pod) = (listener.local_addr()?, self.clone(), pod.to_owned());
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((mut local, _)) = listener.accept().await {
                let (forwarder, pod) = (forwarder.clone(), pod.clone());
                // The etcd client sees a failure as a lost connection, and moves on to the next member.
                connections.spawn(async move {
                    let mut remote = forwarder.connect(&pod, port).await.ok()?;
                    local.set_nodelay(true).ok()?;
                    copy_bidirectional(&mut local, &mut remote).await.ok()
                });
            }
        });
        Ok(address)
    }
}
