//! Builds keys that are normalized like those of gliderlabs/registrator and never leave their prefix.
//!
//! Names and IDs come from labels, which anyone who can start a container controls. The v2 API normalized
//! keys with `path.Join`, but the v3 API stores any bytes. This module therefore normalizes keys itself, and
//! rejects keys that would escape the prefix.

use std::fmt;

use crate::container::quoted;

/// The key prefix of an output. It ends with a slash unless it is empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Prefix(String);

impl Prefix {
    /// Normalizes a prefix from the command line. `leading` selects whether keys start with a slash.
    pub fn new(text: &str, leading: bool) -> Self {
        let parts: Vec<&str> = text.split('/').filter(|part| !matches!(*part, "" | "." | "..")).collect();
        let mut cleaned = if leading { "/".to_owned() } else { String::new() };
        for part in parts {
            cleaned.push_str(part);
            cleaned.push('/');
        }
        Self(cleaned)
    }

    /// Returns the prefix, including the trailing slash.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the key for a service name and ID under this prefix.
    ///
    /// # Errors
    /// Returns an error if the key would escape the prefix, contain no ID, or be too long.
    pub fn key(&self, name: &str, id: &str) -> Result<String, BadKey> {
        let parts = normalize(name, id).map_err(|reason| BadKey::Outside {
            name: quoted(name),
            id: quoted(id),
            reason,
        })?;

        let mut key = self.0.clone();
        for (index, part) in parts.iter().enumerate() {
            if index > 0 {
                key.push('/');
            }
            escape(part, &mut key);
        }

        if key.len() > KEY_LIMIT {
            return Err(BadKey::KeyTooLong { name: quoted(name), bytes: key.len() });
        }
        Ok(key)
    }
}

impl fmt::Display for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The maximum key length in bytes. No real name is longer, and tools print keys in full.
const KEY_LIMIT: usize = 4096;

/// The reason why no key is written for a service.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadKey {
    /// The key would escape the prefix or contain no ID.
    #[error("invalid service name {name} or ID {id}: {reason}")]
    Outside {
        /// The service name, quoted and truncated.
        name: String,
        /// The service ID, quoted and truncated.
        id: String,
        /// The cause.
        reason: &'static str,
    },
    /// The key is too long.
    #[error("the key for service {name} is too long: {bytes} bytes, and the limit is 4096")]
    KeyTooLong {
        /// The service name, quoted and truncated.
        name: String,
        /// The length of the key.
        bytes: usize,
    },
    /// The value is too long.
    #[error("the value for key {key} is too long: {bytes} bytes, and the limit is 65536")]
    ValueTooLong {
        /// The key that the value is for.
        key: String,
        /// The length of the value.
        bytes: usize,
    },
}

/// Returns the segments of `NAME/ID` with `.` and `..` resolved, or the reason why they form no key.
fn normalize<'a>(name: &'a str, id: &'a str) -> Result<Vec<&'a str>, &'static str> {
    let name_parts = name.split('/').map(|part| (part, false));
    let id_parts = id.split('/').map(|part| (part, true));

    let mut parts = Vec::new();
    let mut has_id = false;
    for (part, is_from_id) in name_parts.chain(id_parts) {
        match part {
            "" | "." => {}
            ".." if parts.is_empty() => return Err("the key would be outside the prefix"),
            ".." => {
                has_id = false;
                parts.pop();
            }
            part => {
                has_id = is_from_id;
                parts.push(part);
            }
        }
    }

    if !has_id {
        return Err("the ID is empty after normalization");
    }
    Ok(parts)
}

/// Appends one segment to a key. Spaces become `+`, as the v2 API stored them. Control characters are
/// percent-encoded, because a newline or a NUL breaks tools that list keys.
fn escape(part: &str, key: &mut String) {
    for character in part.chars() {
        match character {
            ' ' => key.push('+'),
            character if character.is_control() => {
                let mut bytes = [0; 4];
                for byte in character.encode_utf8(&mut bytes).bytes() {
                    key.push_str(&format!("%{byte:02X}"));
                }
            }
            character => key.push(character),
        }
    }
}

/// Converts `text` to a DNS label: at most 63 lowercase letters, digits and hyphens.
pub(super) fn label(text: &str) -> String {
    let mut label = String::new();
    for character in text.chars() {
        match character.to_ascii_lowercase() {
            plain @ ('a'..='z' | '0'..='9') => label.push(plain),
            _ if label.ends_with('-') || label.is_empty() => {}
            _ => label.push('-'),
        }
    }

    let trimmed = label.trim_end_matches('-');
    if trimmed.is_empty() || trimmed.len() > 63 {
        // Truncated names could collide, so append a hash of the full name.
        let head: String = trimmed.chars().take(46).collect();
        let separator = if head.is_empty() { "x" } else { "-" };
        return format!("{head}{separator}{:016x}", digest(text));
    }

    trimmed.to_owned()
}

/// Returns a 64-bit hash of `text`, based on FNV-1a, that is stable across releases and machines.
pub fn digest(text: &str) -> u64 {
    let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
    for byte in text.bytes() {
        hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    }

    // FNV mixes the high bits poorly for short inputs, so apply the SplitMix64 finalizer.
    hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ (hash >> 31)
}
