//! The names of the Secret entries that hold a certificate, its private key and the trusted CAs.

use quorate_etcd::Identity;
use quorate_member::guard::protocol::{authorities_file, certificate_file, key_file};
use quorate_pki::SecretKey;
use quorate_plan::Side;

use crate::render::SecretData;

/// The entry names of a certificate, its private key and the CA bundle.
#[derive(Debug, Clone, Copy)]
pub(super) struct EntryNames {
    pub(super) certificate: &'static str,
    pub(super) key: &'static str,
    pub(super) authorities: &'static str,
}

impl EntryNames {
    /// Returns the names of the peer or client entries in a member's Secret.
    pub(super) fn for_member(side: Side) -> Self {
        Self { certificate: certificate_file(side), key: key_file(side), authorities: authorities_file(side) }
    }

    /// Reads the three entries. Returns `None` if any is missing.
    pub(super) fn read(self, data: &SecretData) -> Option<Identity> {
        Some(Identity {
            certificate: data.get(self.certificate)?.clone(),
            key: SecretKey::new(data.get(self.key)?.as_str()),
            authorities: data.get(self.authorities)?.clone(),
        })
    }
}

/// The entry names in the client Secret.
pub(super) const CLIENT_ENTRIES: EntryNames =
    EntryNames { certificate: "tls.crt", key: "tls.key", authorities: "ca.crt" };
