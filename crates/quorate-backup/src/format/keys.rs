//! The age keys of encrypted backups: recipients, which are public, and identities, which are private.

#![expect(deprecated, reason = "`age-keygen` creates X25519 keys by default")]

use std::{fmt, mem::discriminant, path::PathBuf, sync::Arc};

use age::{IdentityFile, pq, x25519};
use quorate_util::files::FileError;
use ring::{agreement, rand::SystemRandom};

/// The start of every private key, which must never appear in a message.
const PRIVATE: &str = "AGE-SECRET-KEY-";

/// The reason why a key is unusable. No message contains a key.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The recipient with this index is invalid.
    #[error(
        "spec.backup.encryption.recipients[{0}] is not an age public key; print one with `age-keygen -y FILE`"
    )]
    Recipient(usize),
    /// The list of recipients is empty.
    #[error("spec.backup.encryption.recipients is empty; add an age public key")]
    NoRecipients,
    /// age refuses to protect a file both with and without post-quantum security.
    #[error("spec.backup.encryption.recipients mixes post-quantum keys with other keys; use only one kind")]
    Mixed,
    /// A private key was given in place of a path.
    #[error("an identity is the path of a file that holds the private key, not the key itself")]
    NotAPath,
    /// An identity file cannot be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// An identity file holds no private key, or something else besides.
    #[error(
        "{0} is not an age identity file; use a file from `age-keygen`. SSH keys, plugins and files with a \
         passphrase are not supported"
    )]
    Identity(PathBuf),
}

/// An age public key.
#[derive(Debug, Clone)]
pub(crate) enum Recipient {
    Classic(x25519::Recipient),
    PostQuantum(Box<pq::Recipient>),
}

impl Recipient {
    /// Parses at least one recipient, all of the same kind.
    pub(crate) fn parse_all(texts: &[String]) -> Result<Vec<Self>, KeyError> {
        let recipients = texts
            .iter()
            .enumerate()
            .map(|(index, text)| Self::parse(text).ok_or(KeyError::Recipient(index)))
            .collect::<Result<Vec<_>, _>>()?;

        let first = recipients.first().ok_or(KeyError::NoRecipients)?;
        if recipients
            .iter()
            .any(|recipient| discriminant(recipient) != discriminant(first))
        {
            return Err(KeyError::Mixed);
        }

        Ok(recipients)
    }

    fn parse(text: &str) -> Option<Self> {
        match text.parse::<x25519::Recipient>() {
            Ok(key) => has_private_key(&key.to_string()).then_some(Self::Classic(key)),
            Err(_) => text.parse().ok().map(|key| Self::PostQuantum(Box::new(key))),
        }
    }

    /// Generates a key pair of the same kind.
    pub(crate) fn generate_alike(&self) -> (Self, Identities) {
        match self {
            Self::Classic(_) => {
                let key = x25519::Identity::generate();
                (Self::Classic(key.to_public()), Identities(vec![Arc::new(key)]))
            }
            Self::PostQuantum(_) => {
                let key = pq::Identity::generate();
                (Self::PostQuantum(Box::new(key.to_public())), Identities(vec![Arc::new(key)]))
            }
        }
    }

    pub(crate) fn as_dyn(&self) -> &dyn age::Recipient {
        match self {
            Self::Classic(key) => key,
            Self::PostQuantum(key) => &**key,
        }
    }
}

/// Returns whether a private key can exist for an X25519 recipient. age panics on the others, such as all zeros.
fn has_private_key(recipient: &str) -> bool {
    let key = agreement::UnparsedPublicKey::new(&agreement::X25519, public_key_bytes(recipient));
    agreement::EphemeralPrivateKey::generate(&agreement::X25519, &SystemRandom::new())
        .and_then(|private_key| agreement::agree_ephemeral(private_key, &key, |_| ()))
        .is_ok()
}

/// Decodes a valid X25519 recipient.
fn public_key_bytes(recipient: &str) -> Vec<u8> {
    const BECH32: &str = "qpzry9x8gf2tvdw0s3jn54khce6mua7l";

    let digits = recipient.chars().skip("age1".len()).filter_map(|digit| BECH32.find(digit));
    let bits: Vec<_> = digits
        .flat_map(|digit| (0..5).rev().map(move |bit| (digit >> bit) & 1 == 1))
        .collect();

    bits.chunks(8)
        .take(32)
        .map(|bits| bits.iter().fold(0, |byte, bit| (byte << 1) | u8::from(*bit)))
        .collect()
}

/// The private keys with which backups are decrypted. The `Debug` output omits them.
#[derive(Clone, Default)]
pub struct Identities(Vec<Arc<dyn age::Identity + Send + Sync>>);

impl Identities {
    /// Reads identity files, as `age-keygen` writes them.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read or is not an identity file.
    pub fn load(paths: impl IntoIterator<Item = impl Into<PathBuf>>) -> Result<Self, KeyError> {
        let mut identities = Vec::new();
        for path in paths {
            let path: PathBuf = path.into();
            if path.to_string_lossy().to_ascii_uppercase().contains(PRIVATE) {
                return Err(KeyError::NotAPath);
            }

            let bytes = std::fs::read(&path).map_err(|error| FileError::io("reading", &path, error))?;
            let keys = IdentityFile::from_buffer(bytes.as_slice())
                .ok()
                .and_then(|file| file.into_identities().ok());
            match keys {
                Some(keys) if !keys.is_empty() => identities.extend(keys.into_iter().map(Arc::from)),
                _ => return Err(KeyError::Identity(path)),
            }
        }

        Ok(Self(identities))
    }

    /// Returns whether there is no private key.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &dyn age::Identity> {
        self.0.iter().map(|key| &**key as &dyn age::Identity)
    }
}

impl fmt::Debug for Identities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Identities({})", self.0.len())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use age::secrecy::ExposeSecret;

    use super::*;

    #[test]
    fn recipients_are_usable_public_keys_of_one_kind() {
        let key = x25519::Identity::generate();
        let (classic, quantum) =
            (key.to_public().to_string(), pq::Identity::generate().to_public().to_string());
        let private = key.to_string().expose_secret().to_owned();
        let zeros = "age1qqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqq5cu47z".to_owned();
        assert!(zeros.parse::<x25519::Recipient>().is_ok());
        assert_eq!(Recipient::parse_all(&[classic.clone(), classic.clone()]).unwrap().len(), 2);
        assert!(Recipient::parse_all(std::slice::from_ref(&quantum)).is_ok());
        for (texts, cause) in [
            (vec![], "is empty"),
            (vec![classic.clone(), quantum], "mixes"),
            (vec![classic, private.clone()], "recipients[1] is not"),
            (vec![zeros], "recipients[0] is not"),
            (vec![String::new()], "recipients[0] is not"),
        ] {
            let error = Recipient::parse_all(&texts).unwrap_err().to_string();
            assert!(error.contains(cause) && !error.contains(&private), "{error}");
        }
    }

    #[test]
    fn an_unusable_identity_is_reported_without_its_contents() {
        let (dir, key) = (tempfile::tempdir().unwrap(), x25519::Identity::generate().to_string());
        let (key, file, nowhere) = (key.expose_secret(), dir.path().join("key"), dir.path().join("nowhere"));
        std::fs::write(&file, format!("# a comment\n{key}\n")).unwrap();
        assert_eq!(Identities::load([&file, &file]).unwrap().iter().count(), 2);
        let error = |path: &Path| Identities::load([path]).unwrap_err().to_string();
        for text in [format!("{key}x\n"), String::new()] {
            std::fs::write(&file, text).unwrap();
            assert!(error(&file).contains("is not an age identity file") && !error(&file).contains(key));
        }
        assert!(error(key.as_ref()).contains("not the key itself") && !error(key.as_ref()).contains(key));
        assert!(error(&nowhere).contains("nowhere"));
    }
}
