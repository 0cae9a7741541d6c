//! Tests connectivity between hosts on etcd's ports before etcd runs.

use std::{
    cell::RefCell,
    net::{SocketAddr, TcpListener},
    time::{Duration, Instant},
};

use futures::future::join_all;
use quorate_telemetry::http::everywhere;
use tokio::{net::TcpStream, time::timeout};

use crate::hosts::register::PORTS;

/// Long enough for one TCP retransmission.
const DIAL_TIMEOUT: Duration = Duration::from_millis(1500);
/// How long the ports stay bound if the command that requested the test is killed.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(10);

/// Temporary listeners on etcd's ports. Without a listener, an open port looks the same as a port that a
/// firewall rejects.
#[derive(Debug, Default)]
pub(super) struct Listeners(RefCell<Vec<(TcpListener, Instant)>>);

impl Listeners {
    /// Starts or stops listening, and returns the ports that are already in use.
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
