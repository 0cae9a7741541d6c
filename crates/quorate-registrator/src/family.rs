//! IP address families.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use core::{fmt, net::IpAddr};

/// IPv4 or IPv6.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Family {
    V4,
    V6,
}

impl Family {
    /// Returns the family of an IP address, or `None` for any other text, such as a host name.
    pub(super) fn from_address(text: &str) -> Option<Self> {
        ip(text).map(|ip| if ip.is_ipv4() { Self::V4 } else { Self::V6 })
    }
}

impl fmt::Display for Family {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::V4 => "IPv4",
            Self::V6 => "IPv6",
        })
    }
}

/// Parses an IP address. An IPv4-mapped IPv6 address counts as IPv4.
pub(super) fn ip(text: &str) -> Option<IpAddr> {
    text.parse::<IpAddr>().ok().map(|ip| ip.to_canonical())
}

/// Returns whether `text` is `0.0.0.0` or `::`.
pub(super) fn is_unspecified(text: &str) -> bool {
    ip(text).is_some_and(|ip| ip.is_unspecified())
}

/// Returns whether `text` is `localhost` or a loopback address.
pub(super) fn is_loopback_host(text: &str) -> bool {
    text == "localhost" || is_loopback(text)
}

pub(super) fn is_loopback(text: &str) -> bool {
    ip(text).is_some_and(|ip| ip.is_loopback())
}
