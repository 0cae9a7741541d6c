//! Allocates ports that no other test uses, in any process.
//!
//! Probing a port and then releasing it is racy, and a cluster under `quorate up` opens ports over several
//! minutes. Ports 10,000 to 28,000, below the kernel's ephemeral range, are therefore divided into 60 ranges.
//! A test reserves a range by listening on its last port, which the kernel releases when the process exits.

use std::{
    net::TcpListener,
    sync::{
        OnceLock,
        atomic::{AtomicU16, Ordering},
    },
};

const FIRST: u16 = 10_000;
const RANGES: u16 = 60;
/// Usable ports per range. A cluster rarely creates more than 25 members, and each takes ten ports.
const WIDTH: u16 = 299;

/// A reserved range of ports, released on drop.
pub struct PortRange {
    /// The first port of the range.
    pub first: u16,
    _reservation: TcpListener,
}

impl PortRange {
    /// Reserves a range in which no port is in use.
    pub fn claim() -> Self {
        // Rotate through the ranges, because clients may still dial a port that was just released.
        static NEXT: OnceLock<AtomicU16> = OnceLock::new();
        let next = NEXT.get_or_init(|| {
            AtomicU16::new((std::process::id().wrapping_mul(7_919) % u32::from(RANGES)) as u16)
        });

        for _ in 0..RANGES {
            let first = FIRST + next.fetch_add(1, Ordering::Relaxed) % RANGES * (WIDTH + 1);
            let Ok(reservation) = listen(first + WIDTH) else {
                continue;
            };
            if (first..first + WIDTH).all(|port| listen(port).is_ok()) {
                return Self { first, _reservation: reservation };
            }
        }

        panic!("no free range of ports between {FIRST} and {}", FIRST + RANGES * (WIDTH + 1));
    }
}

fn listen(port: u16) -> std::io::Result<TcpListener> {
    TcpListener::bind(("127.0.0.1", port))
}

/// Returns an unused port on 127.0.0.1 from the range of this process.
pub fn free_port() -> u16 {
    static RESERVED: OnceLock<PortRange> = OnceLock::new();
    static NEXT: AtomicU16 = AtomicU16::new(0);

    let range = RESERVED.get_or_init(PortRange::claim);
    (0..WIDTH)
        .map(|_| range.first + NEXT.fetch_add(1, Ordering::Relaxed) % WIDTH)
        .find(|port| listen(*port).is_ok())
        .expect("a free port of the range")
}
