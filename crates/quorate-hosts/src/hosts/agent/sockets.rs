//! The agent's listening sockets, which follow `listen.json`.
//!
//! An administrator writes that file over SSH. The cluster state cannot carry these settings, because the agent
//! must be reachable before it can receive the state.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    future::poll_fn,
    io,
    net::{IpAddr, SocketAddr},
    task::Poll,
};

use quorate_api::manifest::hosts::HostSpec;
use quorate_telemetry::http::everywhere;
use quorate_util::files::{self, FileError};
use serde::{Deserialize, Serialize};
use tokio::net::{TcpListener, TcpStream};

use crate::hosts::{
    error::{HostsError, Result},
    folder::HostFolder,
    register::{agent_port, network},
};

/// The contents of `listen.json`. Without the file, the agent listens on its standard port on all addresses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::hosts) struct ListenFile {
    /// The host's client port, unless it is the standard port.
    pub port: Option<u16>,
    /// The addresses to listen on. An empty set stands for all addresses.
    pub addresses: BTreeSet<IpAddr>,
}

impl ListenFile {
    pub fn of(host: &HostSpec) -> Self {
        Self { port: host.port, addresses: network(host).shared_addresses() }
    }

    pub fn read(folder: &HostFolder) -> Result<Self> {
        let Some(text) = files::read(&folder.listen())? else { return Ok(Self::default()) };
        Ok(serde_json::from_str(&text)
            .map_err(|error| FileError::Invalid(folder.listen(), error.to_string()))?)
    }

    /// Returns the sockets to bind for a port. Each entry lists alternatives, to be tried in order.
    pub fn sockets(&self, port: u16) -> Vec<Vec<SocketAddr>> {
        if self.addresses.is_empty() {
            return vec![everywhere(port).to_vec()];
        }
        self.addresses.iter().map(|address| vec![SocketAddr::new(*address, port)]).collect()
    }
}

#[derive(Debug, Default)]
pub(super) struct Sockets(RefCell<BTreeMap<Vec<SocketAddr>, TcpListener>>);

impl Sockets {
    /// Closes the sockets that the file no longer lists, and opens those that are missing.
    ///
    /// # Errors
    /// Returns an error if the file is unreadable or no socket is open. One missing address is tolerated, so that
    /// the agent can report why its member does not start.
    pub fn follow(&self, folder: &HostFolder) -> Result<()> {
        let file = ListenFile::read(folder)?;
        let port = agent_port(file.port);
        let wanted = file.sockets(port);
        let mut open = self.0.borrow_mut();
        open.retain(|sockets, _| wanted.contains(sockets));
        let mut failure = None;
        let missing: Vec<_> = wanted.into_iter().filter(|sockets| !open.contains_key(sockets)).collect();
        for sockets in missing {
            match bind(&sockets) {
                Ok(listener) => _ = open.insert(sockets, listener),
                Err(error) => failure = Some(error),
            }
        }
        failure.filter(|_| open.is_empty()).map_or(Ok(()), |error| {
            Err(HostsError::Failed(format!(
                "cannot listen on port {port}: {error}; check port and listen of this host in the manifest"
            )))
        })
    }

    pub async fn accept(&self) -> io::Result<TcpStream> {
        poll_fn(|context| {
            let open = self.0.borrow();
            let ready = open.values().map(|listener| listener.poll_accept(context)).find(Poll::is_ready);
            ready.unwrap_or(Poll::Pending).map_ok(|(stream, _)| stream)
        })
        .await
    }
}

fn bind(alternatives: &[SocketAddr]) -> io::Result<TcpListener> {
    let listener = std::net::TcpListener::bind(alternatives)?;
    listener.set_nonblocking(true)?;
    TcpListener::from_std(listener)
}
