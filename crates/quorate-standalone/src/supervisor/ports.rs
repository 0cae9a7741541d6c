//! Chooses ports that are free, not assigned to another member, and not recently used.

use std::{
    io::ErrorKind,
    net::{Ipv4Addr, SocketAddr, TcpListener},
};

use quorate_plan::{Sides, Transport};

use super::{network::MemberAddresses, state::Ports};

/// The distance between the port blocks of two members. It makes all blocks end in the same digits as 2379,
/// 2380 and 2381.
const STRIDE: u16 = 10;
/// The number of port blocks before the search wraps around.
const BLOCKS: u16 = 200;

/// Chooses the ports of the member with this `serial`, starting at `base`. `secured` tells whether the first
/// peer and client ports use TLS. Later members get later blocks, so that an address is rarely reused soon:
/// the peers of a removed member keep dialing it for a while.
///
/// Returns `None` if all blocks are taken.
pub(crate) fn choose(base: u16, serial: u64, uses_tls: Sides<bool>, taken: &[Ports]) -> Option<Ports> {
    let first = block(serial);
    (0..BLOCKS)
        .map(|n| (first + n) % BLOCKS)
        .filter_map(|block| base.checked_add(block.checked_mul(STRIDE)?))
        .filter_map(|client| {
            Some(Ports {
                address: None,
                client,
                peer: client.checked_add(1)?,
                metrics: client.checked_add(2)?,
                uses_tls,
            })
        })
        .find(|ports| {
            taken.iter().all(|other| other.client != ports.client) && ports.all().into_iter().all(is_free)
        })
}

/// Returns the `base` for which [`choose`] tries this client port first.
pub(crate) fn base(client: u16, serial: u64) -> Option<u16> {
    client.checked_sub(block(serial) * STRIDE)
}

fn block(serial: u64) -> u16 {
    (serial.saturating_sub(1) % u64::from(BLOCKS)) as u16
}

/// Checks that a member's ports are free, or are among the sockets `own` of its running process.
///
/// # Errors
/// Returns a message that names the port in use and tells the user what to do.
pub(crate) fn check(site: &MemberAddresses, transport: &Transport, own: &[SocketAddr]) -> Result<(), String> {
    for socket in site.sockets(transport) {
        // The process releases its port, but the address must still exist.
        let is_own = own.iter().any(|own| overlaps(*own, socket));
        let port = if is_own { 0 } else { socket.port() };

        if let Err(error) = TcpListener::bind((socket.ip(), port)) {
            return Err(bind_error_message(site, socket, error.kind()));
        }
    }
    Ok(())
}

fn overlaps(left: SocketAddr, right: SocketAddr) -> bool {
    let has_wildcard = left.ip().is_unspecified() || right.ip().is_unspecified();
    left.port() == right.port() && (left == right || has_wildcard)
}

fn bind_error_message(site: &MemberAddresses, socket: SocketAddr, error: ErrorKind) -> String {
    let address = socket.ip();
    if error == ErrorKind::AddrNotAvailable {
        return format!(
            "this host has no address {address}; bring that address up, or correct listen in the manifest and \
             run `quorate up -f FILE`"
        );
    }

    let port = socket.port();
    let host = if address.is_unspecified() {
        site.host()
    } else {
        address.to_string()
    };
    format!(
        "port {port} on {host} is already in use; stop the process that uses it (see \
         `ss -ltnp 'sport = :{port}'`), and the member starts automatically"
    )
}

/// Returns whether a port is free on the loopback address.
fn is_free(port: u16) -> bool {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_in_use_are_skipped() {
        let busy = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = busy.local_addr().unwrap().port();
        assert!(!is_free(port));
        if let Some(ports) = choose(port - 1, 1, Sides::default(), &[]) {
            assert!(!ports.all().contains(&port), "{ports:?}");
        }
    }

    #[test]
    fn members_get_different_port_blocks() {
        let one = choose(21_379, 1, Sides::default(), &[]).unwrap();
        let two = choose(21_379, 2, Sides::default(), &[one]).unwrap();
        assert_ne!(one, two);
        assert_eq!(choose(u16::MAX - 1, 1, Sides::default(), &[]), None, "no block fits below 65536");
    }
}
