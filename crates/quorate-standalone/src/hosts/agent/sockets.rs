//! The agent's listening sockets, which follow `listen.json`.

use std::{cell::RefCell, collections::BTreeMap, future::poll_fn, io, net::SocketAddr, task::Poll};

use tokio::net::{TcpListener, TcpStream};

use crate::{
    error::{HostsError, Result},
    hosts::{host_dir::HostDir, listen::ListenFile, stored_state::agent_port},
};

#[derive(Debug, Default)]
pub(super) struct Sockets(RefCell<BTreeMap<Vec<SocketAddr>, TcpListener>>);

impl Sockets {
    /// Closes the sockets that the file no longer lists, and opens those that are missing.
    ///
    /// # Errors
    /// Returns an error if the file is unreadable or no socket is open. One missing address is tolerated, so that
    /// the agent can report why its member does not start.
    pub(crate) fn follow(&self, dir: &HostDir) -> Result<()> {
        let file = ListenFile::read(dir)?;
        let port = agent_port(file.port);
        let desired = file.sockets(port);

        let mut open = self.0.borrow_mut();
        open.retain(|sockets, _| desired.contains(sockets));

        let mut failure = None;
        let missing: Vec<_> = desired.into_iter().filter(|sockets| !open.contains_key(sockets)).collect();
        for sockets in missing {
            match bind(&sockets) {
                Ok(listener) => _ = open.insert(sockets, listener),
                Err(error) => failure = Some(error),
            }
        }

        if let Some(error) = failure
            && open.is_empty()
        {
            return Err(HostsError::Failed(format!(
                "cannot listen on port {port}: {error}; check port and listen of this host in the manifest"
            )));
        }
        Ok(())
    }

    pub(crate) async fn accept(&self) -> io::Result<TcpStream> {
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
