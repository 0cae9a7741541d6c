//! What a cluster adds to the objects that it writes: their encoding, and the credentials that a backup carries.

use std::{collections::BTreeMap, fmt, path::Path};

use quorate_pki::{CaSet, Password};
use quorate_plan::{Side, Sides, backups::IncludedCas};
use quorate_util::files::{self, FileError};
use ring::hmac;
use serde::{Deserialize, Serialize};

use crate::{
    format::encoding::Encoding,
    inheritance::{Credential, Fingerprint},
    log::Digests,
};

/// How a cluster protects its backups and its change log. The `Debug` output omits the secrets.
#[derive(Clone, Default)]
pub struct Protection {
    /// The encoding of new objects.
    pub encoding: Encoding,
    /// A text that the cluster knows for its whole life, and that is not in the store. It is needed even
    /// after encryption was turned off, to continue a change log that ends with encrypted objects.
    pub secret: String,
    /// A random key that is added to `secret` where that is only the cluster's UID, which others can learn. Objects
    /// record whether they were masked with it, because those of earlier releases were not.
    pub key: Option<String>,
    /// The credentials to include in a backup. They are written only if the backup is encrypted.
    pub credentials: Option<ClusterCredentials>,
}

impl Protection {
    /// Masks the digests that are stored beside encrypted data, or unmasks them again. `nonce` is the SHA-256 of
    /// that data.
    ///
    /// The recorder has no private key, but must compare these digests with the cluster's history. Unmasked, they
    /// would let anybody test guesses of keys and values. Another secret yields digests that match nothing, so
    /// its cluster starts a new timeline.
    pub(crate) fn mask(&self, nonce: &str, is_keyed: bool, digests: Digests) -> Digests {
        let key = match self.key.as_deref() {
            Some(key) if is_keyed => key,
            _ => "",
        };
        let key = hmac::Key::new(hmac::HMAC_SHA256, [&self.secret, key].concat().as_bytes());
        let mask = |revision: i64| {
            let tag = hmac::sign(&key, &[nonce.as_bytes(), &revision.to_be_bytes()].concat());
            tag.as_ref().first_chunk().copied().map_or(0, u32::from_be_bytes)
        };

        digests
            .into_iter()
            .map(|(revision, digest)| (revision, digest ^ mask(revision)))
            .collect()
    }
}

impl fmt::Debug for Protection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Protection")
            .field("encoding", &self.encoding)
            .finish_non_exhaustive()
    }
}

/// The secrets on which the certificates and passwords of a cluster's clients depend. The `Debug` output omits them.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterCredentials {
    /// The entries of the CAs that Quorate manages, as [`CaSet::from_entries`] reads them.
    pub authorities: Sides<BTreeMap<String, String>>,
    /// Whether Quorate manages the CAs of a side. Without this, a lost CA would look like one that is no longer used.
    #[serde(default, skip_serializing_if = "Sides::is_default")]
    pub is_managed: Sides<bool>,
    /// The admin password, from which the users' passwords are derived.
    pub password: Option<Password>,
    /// The UID of the cluster that has them. Backups of earlier releases lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_uid: Option<String>,
}

impl ClusterCredentials {
    /// Reads the entries of the peer or client CAs from a directory, which need not exist.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read.
    pub fn read_authorities(dir: &Path) -> Result<BTreeMap<String, String>, FileError> {
        let mut entries = BTreeMap::new();
        for name in files::names(dir)?.into_iter().filter(|name| CaSet::keeps(name)) {
            if let Some(text) = files::read(&dir.join(&name))? {
                entries.insert(name, text);
            }
        }
        Ok(entries)
    }

    /// Returns the sides that have CAs, with their entries. Leaves out names that are not those of an entry, because
    /// they become file names.
    pub fn sides(&self) -> impl Iterator<Item = (Side, BTreeMap<String, String>)> {
        Side::ALL
            .into_iter()
            .map(|side| (side, self.valid_entries(side)))
            .filter(|(_, entries)| !entries.is_empty())
    }

    pub(crate) fn included_cas(&self) -> Sides<IncludedCas> {
        Sides::each(|side| {
            let certificates = CaSet::from_entries(self.authorities.get(side)).observed();
            let is_lost = self.has_lost_ca(side);
            IncludedCas { trusted: certificates.trusted(), issuer: certificates.issuer, is_lost }
        })
    }

    /// Returns whether the cluster depends on a CA that cannot sign, because its files are missing or damaged.
    pub(crate) fn has_lost_ca(&self, side: Side) -> bool {
        let entries = self.authorities.get(side);
        let is_needed = *self.is_managed.get(side) || !entries.is_empty();
        is_needed && CaSet::from_entries(entries).issuer().is_none()
    }

    fn valid_entries(&self, side: Side) -> BTreeMap<String, String> {
        let mut entries = self.authorities.get(side).clone();
        entries.retain(|name, _| CaSet::keeps(name) && !name.contains('/'));
        entries
    }

    /// Identifies each credential that is present.
    pub fn fingerprints(&self) -> BTreeMap<Credential, Fingerprint> {
        let mut fingerprints = BTreeMap::new();
        for (side, entries) in self.sides() {
            let cas = CaSet::from_entries(&entries).observed();
            let ids = cas.authorities.into_iter().map(|ca| ca.id.0).collect();
            let active = if cas.problem.is_none() {
                cas.issuer.map(|id| id.0)
            } else {
                None
            };
            fingerprints.insert(Credential::Ca(side), Fingerprint { ids, active });
        }

        if let Some(password) = &self.password {
            let id = password.fingerprint();
            fingerprints
                .insert(Credential::Password, Fingerprint { ids: vec![id.clone()], active: Some(id) });
        }
        fingerprints
    }

    /// Removes all credentials except those in `wanted`.
    #[must_use]
    pub fn only(mut self, wanted: &[Credential]) -> Self {
        for side in Side::ALL.into_iter().filter(|side| !wanted.contains(&Credential::Ca(*side))) {
            self.authorities.get_mut(side).clear();
        }
        if !wanted.contains(&Credential::Password) {
            self.password = None;
        }
        self
    }
}

impl fmt::Debug for ClusterCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ClusterCredentials").field(&self.fingerprints().keys()).finish()
    }
}

#[cfg(test)]
#[test]
fn only_the_same_secret_and_object_unmask_digests() {
    let of = |secret: &str| Protection { secret: secret.into(), ..Protection::default() };
    let digests = Digests::from([(4, 7), (5, 7)]);
    let masked = of("a").mask("one", false, digests.clone());
    assert!(masked[&4] != 7 && masked[&4] != masked[&5]);
    assert_eq!(of("a").mask("one", false, masked.clone()), digests);
    assert_ne!(of("b").mask("one", false, masked.clone()), digests);
    assert_ne!(of("a").mask("two", false, masked.clone()), digests);

    let keyed = Protection { key: Some("key".into()), ..of("a") };
    assert_eq!(keyed.mask("one", false, masked), digests, "an object from before the key");
    let masked = keyed.mask("one", true, digests.clone());
    assert_eq!(keyed.mask("one", true, masked.clone()), digests);
    assert_ne!(of("a").mask("one", true, masked), digests, "the UID alone unmasks nothing");
}
