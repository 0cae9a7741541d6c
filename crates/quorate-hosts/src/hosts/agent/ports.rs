//! Trying etcd's ports from host to host, before there is an etcd.

use std::{
    cell::RefCell,
    net::{SocketAddr, TcpListener},
    time::{Duration, Instant},
};

use futures::future::join_all;
use quorate_telemetry::http::everywhere;
use tokio::{net::TcpStream, time::timeout};

use crate::hosts::register::PORTS;

/// Long enough for TCP to try a second time.
const DIAL_TIMEOUT: Duration = Duration::from_millis(1500);
/// How long ports are held for a command that was killed.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(10);

/// Stand-ins for etcd: a port where nobody listens answers as a firewall does that rejects.
#[derive(Debug, Default)]
pub(super) struct Listeners(RefCell<Vec<(TcpListener, Instant)>>);

impl Listeners {
    /// Begins or ends to listen, and gives the ports that others have.
    pub fn listen(&self, on: bool) -> Vec<u16> {
        let mut listeners = self.0.borrow_mut();
        listeners.clear();
        let mut taken = Vec::new();
        for port in PORTS.all().into_iter().filter(|_| on) {
            match TcpListener::bind(&everywhere(port)[..]) {
                Ok(listener) => listeners.push((listener, Instant::now())),
                Err(_) => taken.push(port),
            }
        }
        taken
    }

    pub fn expire(&self) {
        self.0.borrow_mut().retain(|(_, since)| since.elapsed() < LISTEN_TIMEOUT);
    }
}

pub(super) async fn unreachable(sockets: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let closed = async |socket| {
        (!matches!(timeout(DIAL_TIMEOUT, TcpStream::connect(socket)).await, Ok(Ok(_)))).then_some(socket)
    };
    join_all(sockets.into_iter().map(closed)).await.into_iter().flatten().collect()
}
