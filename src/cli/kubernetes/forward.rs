//! Connections to the ports of Pods through the API server, as `kubectl port-forward` makes them.

use std::net::{Ipv4Addr, SocketAddr};

use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use quorate_etcd::chain;
use tokio::{
    io::{DuplexStream, copy_bidirectional},
    net::TcpListener,
    task::JoinSet,
};

use super::server::Server;
use crate::cli::exit::CommandError;

/// Forwards ports of the Pods in one namespace.
#[derive(Clone)]
pub(super) struct Forwarder(Api<Pod>);

impl Forwarder {
    pub fn new(server: &Server) -> Self {
        Self(server.api())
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
