//! Compresses with zstd and then encrypts with age, both in their standard formats.
//!
//! The functions block, and use a constant amount of memory. [`worker`] runs them on another thread.

pub(crate) mod worker;

use std::io::{self, BufReader, Cursor, Read, Write};

use age::{DecryptError, Decryptor, Encryptor, armor::ArmoredReader};

use super::keys::{Identities, KeyError, Recipient};

/// The names of the encodings in manifests and segments.
pub(crate) const ZSTD: &str = "zstd";
pub(crate) const AGE: &str = "age";
/// The first bytes of each format. An etcd database starts with zeros.
const ZSTD_MAGIC: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];
const AGE_MAGIC: &[u8] = b"age-encryption.org/";
/// The text format of `age -a`, which Quorate only reads.
const ARMOR_MAGIC: &[u8] = b"-----BEGIN AGE ";
/// Higher levels take longer, and hardly make a database smaller.
const LEVEL: i32 = 1;

/// How new objects are written. The default is neither compressed nor encrypted.
#[derive(Debug, Clone, Default)]
pub struct Encoding {
    compressed: bool,
    recipients: Vec<Recipient>,
}

impl Encoding {
    /// Creates an encoding that encrypts for `recipients`, if they are given.
    ///
    /// # Errors
    /// Returns an error if the list is empty or has an invalid recipient.
    pub fn new(compressed: bool, recipients: Option<&[String]>) -> Result<Self, KeyError> {
        let recipients = match recipients {
            Some(recipients) => Recipient::parse_all(recipients)?,
            None => Vec::new(),
        };
        Ok(Self { compressed, recipients })
    }

    /// Returns whether objects are encrypted.
    pub fn encrypts(&self) -> bool {
        !self.recipients.is_empty()
    }

    /// Returns the names of the transformations, in the order in which they are applied.
    pub(crate) fn names(&self) -> Vec<String> {
        let mut names = Vec::new();
        if self.compressed {
            names.push(ZSTD.to_owned());
        }
        if self.encrypts() {
            names.push(AGE.to_owned());
        }
        names
    }

    pub(crate) fn uncompressed(&self) -> Self {
        Self { compressed: false, ..self.clone() }
    }

    /// If the encoding encrypts, adds a recipient and returns its private key, which is never stored.
    pub(crate) fn add_temporary_key(&mut self) -> Identities {
        let Some(first) = self.recipients.first() else {
            return Identities::default();
        };

        let (recipient, identities) = first.generate_alike();
        self.recipients.push(recipient);
        identities
    }

    pub(crate) fn encode(&self, input: impl Read, mut output: impl Write) -> io::Result<()> {
        if !self.encrypts() {
            return self.compress(input, &mut output);
        }

        let recipients = self.recipients.iter().map(Recipient::as_dyn);
        let encryptor = Encryptor::with_recipients(recipients).map_err(io::Error::other)?;
        let mut encrypted = encryptor.wrap_output(output)?;
        self.compress(input, &mut encrypted)?;
        encrypted.finish().map(drop)
    }

    fn compress(&self, mut input: impl Read, output: &mut dyn Write) -> io::Result<()> {
        if !self.compressed {
            return io::copy(&mut input, output).map(drop);
        }

        let mut encoder = zstd::Encoder::new(output, LEVEL)?;
        encoder.include_checksum(true)?;
        io::copy(&mut input, &mut encoder)?;
        encoder.finish().map(drop)
    }
}

/// The reason why data cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DecodeError {
    #[error(
        "it is encrypted, and no private key was given; pass --identity FILE, or on Kubernetes --identity-secret \
         with an existing Secret, or set spec.bootstrap.from.identity"
    )]
    NoKey,
    #[error(
        "it was encrypted for other keys than the ones given; use a private key whose public key was in \
         spec.backup.encryption.recipients when it was written"
    )]
    WrongKey,
    #[error("it cannot be decoded: {0}")]
    Damaged(String),
    /// The output cannot be written.
    #[error(transparent)]
    Output(#[from] io::Error),
}

/// Returns whether data that begins with `start` is compressed or encrypted.
pub(crate) fn is_encoded(start: &[u8]) -> bool {
    [AGE_MAGIC, ARMOR_MAGIC, ZSTD_MAGIC]
        .iter()
        .any(|magic| start.starts_with(magic))
}

/// Returns what to do with data that starts with these bytes, if it is packed in a form that Quorate does not read.
pub(crate) fn foreign_form(start: &[u8]) -> Option<String> {
    let forms: [(usize, &[u8], _, _); 5] = [
        (0, b"\x1f\x8b", "gzip", "gunzip"),
        (0, b"PK\x03\x04", "zip", "unzip"),
        (0, b"\xfd7zXZ\0", "xz", "unxz"),
        (0, b"BZh", "bzip2", "bunzip2"),
        (257, b"ustar", "tar", "tar -xf"),
    ];

    let (.., form, tool) = forms
        .iter()
        .find(|(offset, magic, ..)| start.get(*offset..).is_some_and(|rest| rest.starts_with(magic)))?;
    Some(format!("it is a {form} file; unpack it with `{tool}`, and restore the result"))
}

/// Decrypts and decompresses, as far as the data needs it.
pub(crate) fn decode(
    identities: &Identities,
    input: impl Read,
    mut output: impl Write,
) -> Result<(), DecodeError> {
    let damaged = |error: io::Error| DecodeError::Damaged(error.to_string());

    let (armored, mut input) = starts_with(ARMOR_MAGIC, Box::new(input)).map_err(damaged)?;
    if armored {
        input = Box::new(ArmoredReader::new(input));
    }

    let (encrypted, mut input) = starts_with(AGE_MAGIC, input).map_err(damaged)?;
    if encrypted {
        let decrypted =
            Decryptor::new_buffered(BufReader::new(input)).and_then(|file| file.decrypt(identities.iter()));
        input = Box::new(decrypted.map_err(|error| match error {
            DecryptError::NoMatchingKeys if identities.is_empty() => DecodeError::NoKey,
            DecryptError::NoMatchingKeys => DecodeError::WrongKey,
            error => DecodeError::Damaged(error.to_string()),
        })?);
    }

    let (compressed, mut input) = starts_with(ZSTD_MAGIC, input).map_err(damaged)?;
    if compressed {
        input = Box::new(zstd::Decoder::new(input).map_err(damaged)?);
    }

    let mut part = vec![0; worker::CHUNK_SIZE];
    while let count @ 1.. = input.read(&mut part).map_err(damaged)? {
        output.write_all(part.get(..count).unwrap_or_default())?;
    }

    Ok(())
}

/// Looks at the first bytes of a stream, and returns the whole stream again.
fn starts_with<'r>(magic: &[u8], mut input: Box<dyn Read + 'r>) -> io::Result<(bool, Box<dyn Read + 'r>)> {
    let mut start = Vec::new();
    input.by_ref().take(magic.len() as u64).read_to_end(&mut start)?;
    Ok((start == magic, Box::new(Cursor::new(start).chain(input))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(identities: &Identities, bytes: &[u8]) -> Result<Vec<u8>, DecodeError> {
        let mut output = Vec::new();
        decode(identities, bytes, &mut output).map(|()| output)
    }

    #[test]
    #[expect(deprecated, reason = "`age-keygen` creates X25519 keys by default")]
    fn data_round_trips_and_damage_is_distinguished_from_a_wrong_key() {
        let data: Vec<u8> = (0..50_000_u32).flat_map(u32::to_le_bytes).collect();
        let classic = [age::x25519::Identity::generate().to_public().to_string()];
        let quantum = [age::pq::Identity::generate().to_public().to_string()];
        for (compressed, recipients) in
            [(true, None), (false, Some(&classic[..])), (true, Some(&quantum[..]))]
        {
            let mut encoding = Encoding::new(compressed, recipients).unwrap();
            let (other, key) = (encoding.clone().add_temporary_key(), encoding.add_temporary_key());
            let mut bytes = Vec::new();
            encoding.encode(&data[..], &mut bytes).unwrap();
            assert!(is_encoded(&bytes) && decoded(&key, &bytes).unwrap() == data);
            if recipients.is_some() {
                assert!(matches!(decoded(&Identities::default(), &bytes), Err(DecodeError::NoKey)));
                assert!(matches!(decoded(&other, &bytes), Err(DecodeError::WrongKey)));
            }
            let end = bytes.len() - 1;
            assert!(matches!(decoded(&key, &bytes[..end]), Err(DecodeError::Damaged(_))));
            bytes[end / 2] ^= 1;
            assert!(matches!(decoded(&key, &bytes), Err(DecodeError::Damaged(_))));
        }
    }
}
