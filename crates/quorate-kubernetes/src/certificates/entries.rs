//! Under which names a Secret has a certificate, its key, and whom its holder trusts.

use quorate_etcd::Identity;
use quorate_member::guard::protocol::{authorities_file, certificate_file, key_file};
use quorate_pki::SecretKey;
use quorate_plan::Side;

use crate::render::Held;

/// The entries of a certificate, its key, and whom its holder trusts.
#[derive(Debug, Clone, Copy)]
pub(super) struct Files {
    pub(super) certificate: &'static str,
    pub(super) key: &'static str,
    pub(super) authorities: &'static str,
}

impl Files {
    /// Those of a side in the Secret of a member.
    pub(super) fn of_member(side: Side) -> Self {
        Self { certificate: certificate_file(side), key: key_file(side), authorities: authorities_file(side) }
    }

    /// What is held under these names, if all of it is there.
    pub(super) fn of(self, held: &Held) -> Option<Identity> {
        Some(Identity {
            certificate: held.get(self.certificate)?.clone(),
            key: SecretKey::new(held.get(self.key)?.as_str()),
            authorities: held.get(self.authorities)?.clone(),
        })
    }
}

/// Those in the Secret of clients.
pub(super) const CLIENT_FILES: Files =
    Files { certificate: "tls.crt", key: "tls.key", authorities: "ca.crt" };
