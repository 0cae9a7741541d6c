//! Connections to the ports of Pods through the API server, as `kubectl port-forward` makes them.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

use hyper::StatusCode;
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, ResourceExt, client::UpgradeConnectionError::ProtocolSwitch};
use quorate_etcd::{Credentials, Endpoint, MemberClient, chain, http::Http, tls_config};
use quorate_pki::{Password, SecretKey};
use quorate_plan::{Scheme, status::Role};
use tokio::{
    io::{DuplexStream, copy_bidirectional},
    net::TcpListener,
    task::JoinSet,
};

use super::{cluster::Cluster, error::AdminError, server::Server};
use crate::labels;

/// Forwards ports of the Pods in one namespace.
#[derive(Clone)]
pub struct Forwarder(Api<Pod>);

impl Forwarder {
    /// Creates a forwarder for the namespace of `server`.
    pub fn new(server: &Server) -> Self {
        Self(server.api())
    }

    /// Opens a connection. If nothing listens on the port, the connection closes right away.
    pub async fn connect(&self, pod: &str, port: u16) -> Result<DuplexStream, AdminError> {
        let failed =
            |reason: &str| AdminError::Failed(format!("cannot forward a port of Pod {pod}: {reason}"));

        // The task that relays the data ends when the stream is dropped.
        let mut forwarder = self.0.portforward(pod, &[port]).await.map_err(|error| match error {
            kube::Error::UpgradeConnection(ProtocolSwitch(StatusCode::FORBIDDEN)) => failed(
                "this needs the verbs get and create on pods/portforward; ask an administrator for this permission \
                 (see docs/reference/permissions.md)",
            ),
            error => failed(&chain(&error)),
        })?;

        forwarder
            .take_stream(port)
            .ok_or_else(|| failed("the API server opened no stream"))
    }

    /// Forwards the connections to a new local port until `tasks` is dropped. Returns the local address.
    async fn listen(&self, pod: &str, port: u16, tasks: &mut JoinSet<()>) -> Result<SocketAddr, AdminError> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;

        let forwarder = self.clone();
        let pod = pod.to_owned();
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((mut local, _)) = listener.accept().await {
                let forwarder = forwarder.clone();
                let pod = pod.clone();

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

impl Server {
    /// Returns both the client certificate and the password, because either may be what identifies the administrator.
    async fn credentials(&self, cluster: &Cluster) -> Result<Credentials, AdminError> {
        let name = cluster.name_any();
        let tls = self.secret(&labels::client_secret(&name)).await?;
        let login = self.secret(&labels::login_secret(&name)).await?;

        let key_pair = tls.get("tls.crt").zip(tls.get("tls.key").map(SecretKey::new));
        let identity = key_pair.as_ref().map(|(certificate, key)| (certificate.as_str(), key));
        let client = tls.get("ca.crt").map(|ca_bundle| tls_config(ca_bundle, identity)).transpose()?;

        let password = Password::from_login(login.get("username"), login.get("password"));
        Ok(Credentials { client: client.map(Arc::new), ..Credentials::default() }.with_password(password))
    }

    /// Returns a client for each voter, the leader first, which works until `listeners` is dropped. Member
    /// certificates are valid for the loopback address.
    pub async fn member_clients(
        &self,
        cluster: &Cluster,
        listeners: &mut JoinSet<()>,
    ) -> Result<Vec<MemberClient>, AdminError> {
        let status = cluster.status.clone().unwrap_or_default();
        let mut voters: Vec<_> = status
            .members
            .iter()
            .filter(|member| member.role() != Some(Role::Learner))
            .collect();
        // The status can be out of date, so a member that is not ready is only tried last.
        voters.sort_by_key(|member| (!member.ready, status.leader.as_ref() != Some(&member.name)));

        let http = Http::with(self.credentials(cluster).await?);
        let forwarder = Forwarder::new(self);

        let mut clients = Vec::new();
        let mut last_error = None;
        for member in voters {
            let Some(port) = member.client_url.rsplit(':').next().and_then(|port| port.parse().ok()) else {
                continue;
            };

            // The etcd client could not tell why forwarding fails, so it is tried until it has worked once.
            if clients.is_empty()
                && let Err(error) = forwarder.connect(&member.name, port).await
            {
                last_error = Some(error);
                continue;
            }

            let address = forwarder.listen(&member.name, port, listeners).await?;
            let url = format!("{}://{address}", Scheme::from_url(&member.client_url).name());
            clients.push(MemberClient::new(Endpoint::at(&url), http.clone(), None).with_long_deadlines());
        }

        match last_error {
            Some(error) if clients.is_empty() => Err(error),
            _ => Ok(clients),
        }
    }
}
