//! Tests connectivity between hosts on etcd's ports before etcd runs.

use std::{
    cell::RefCell,
    net::TcpListener,
    time::{Duration, Instant},
};

use futures::future::join_all;
use tokio::{net::TcpStream, time::timeout};

use crate::hosts::listen::ListenFile;
use crate::hosts::stored_state::ports;

/// Long enough for one TCP retransmission. Callers try again before they report a port.
const DIAL_TIMEOUT: Duration = Duration::from_millis(1500);
/// How long the ports stay bound if the command that requested the test is killed. It outlasts all attempts.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(20);

/// Temporary listeners on etcd's ports. Without a listener, an open port looks the same as a port that a
/// firewall rejects.
#[derive(Debug, Default)]
pub(super) struct Listeners(RefCell<Vec<(TcpListener, Instant)>>);

impl Listeners {
    /// Starts listening on the agent's addresses, and returns the ports that are already in use.
    pub(crate) fn open(&self, file: &ListenFile) -> Vec<u16> {
        self.close();

        let mut taken = Vec::new();
        for port in ports(file.port).all() {
            for sockets in file.sockets(port) {
                match TcpListener::bind(&sockets[..]) {
                    Ok(listener) => self.0.borrow_mut().push((listener, Instant::now())),
                    Err(_) => taken.push(port),
                }
            }
        }
        taken
    }

    pub(crate) fn close(&self) {
        self.0.borrow_mut().clear();
    }

    pub(crate) fn expire(&self) {
        self.0.borrow_mut().retain(|(_, since)| since.elapsed() < LISTEN_TIMEOUT);
    }
}

pub(super) async fn unreachable(sockets: Vec<String>) -> Vec<String> {
    let probes = sockets.into_iter().map(async |socket| {
        let is_open = matches!(timeout(DIAL_TIMEOUT, TcpStream::connect(&socket)).await, Ok(Ok(_)));
        (!is_open).then_some(socket)
    });
    join_all(probes).await.into_iter().flatten().collect()
}
