//! Encrypts a small secret for someone who already shares another secret, so that it can be sent or stored in the
//! open.

use ring::{
    aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hmac,
};

use super::read::hex;

/// Encrypts and authenticates `text` with the `shared` secret, which must be random. Only the same `purpose` opens it.
///
/// The nonce is derived from the text, so sealing the same text again gives the same result.
pub fn seal(shared: &str, purpose: &str, text: &str) -> Option<String> {
    let tag = derive(shared, &["nonce", purpose, text]);
    let nonce = *tag.as_ref().first_chunk::<NONCE_LEN>()?;

    let mut bytes = text.as_bytes().to_vec();
    key(shared, purpose)?
        .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut bytes)
        .ok()?;
    Some(hex(&nonce) + &hex(&bytes))
}

/// Reverses [`seal`]. Returns `None` if the secret or the purpose differs, or if `sealed` was changed.
pub fn unseal(shared: &str, purpose: &str, sealed: &str) -> Option<String> {
    let mut bytes = decode_hex(sealed)?;
    let (nonce, rest) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;

    let text = key(shared, purpose)?
        .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), rest)
        .ok()?;
    String::from_utf8(text.to_vec()).ok()
}

fn decode_hex(text: &str) -> Option<Vec<u8>> {
    text.as_bytes()
        .chunks(2)
        .map(|digits| u8::from_str_radix(str::from_utf8(digits).ok()?, 16).ok())
        .collect()
}

fn key(shared: &str, purpose: &str) -> Option<LessSafeKey> {
    let material = derive(shared, &["key", purpose]);
    let key = UnboundKey::new(&CHACHA20_POLY1305, material.as_ref()).ok()?;
    Some(LessSafeKey::new(key))
}

/// The input starts with a colon, so that it differs from the user names from which passwords are derived.
fn derive(shared: &str, parts: &[&str]) -> hmac::Tag {
    let key = hmac::Key::new(hmac::HMAC_SHA256, shared.as_bytes());
    let input = format!(":seal:{}", parts.join("\0"));
    hmac::sign(&key, input.as_bytes())
}

#[cfg(test)]
#[test]
fn unsealing_needs_the_same_secret_and_purpose_and_an_unmodified_text() {
    let sealed = seal("shared", "billing", "pässword").unwrap();
    assert_eq!(unseal("shared", "billing", &sealed).as_deref(), Some("pässword"));
    assert_eq!(seal("shared", "billing", "pässword").unwrap(), sealed);
    assert!(!sealed.contains(&hex("word".as_bytes())));
    assert_eq!(unseal("other", "billing", &sealed), None);
    assert_eq!(unseal("shared", "audit", &sealed), None);
    for changed in [&sealed[2..], &format!("{sealed}00"), "", "ä"] {
        assert_eq!(unseal("shared", "billing", changed), None);
    }
}
