//! Decodes the bytes of a file to text.

use super::{Error, Position};

/// Decodes UTF-8 or UTF-16 (as saved by Windows tools), with or without a byte order mark.
///
/// # Errors
/// Returns an error with the position of the first invalid character.
pub fn decode(bytes: &[u8]) -> Result<String, Error> {
    match bytes {
        [0xff, 0xfe, wide @ ..] | wide @ [_, 0, ..] => decode_utf16(wide, u16::from_le_bytes),
        [0xfe, 0xff, wide @ ..] | wide @ [0, _, ..] => decode_utf16(wide, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, text @ ..] | text => decode_utf8(text),
    }
}

fn decode_utf8(bytes: &[u8]) -> Result<String, Error> {
    match str::from_utf8(bytes) {
        Ok(text) => Ok(normalize_line_endings(text)),
        Err(error) => {
            let (valid, _) = bytes.split_at(error.valid_up_to());
            Err(encoding_error(&String::from_utf8_lossy(valid)))
        }
    }
}

fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, Error> {
    let (pairs, _) = bytes.as_chunks::<2>();
    let mut text = String::new();
    for character in char::decode_utf16(pairs.iter().map(|pair| unit(*pair))) {
        text.push(character.map_err(|_| encoding_error(&text))?);
    }
    Ok(normalize_line_endings(&text))
}

/// Converts the lone carriage returns that classic Mac OS uses as line endings.
fn normalize_line_endings(text: &str) -> String {
    if text.contains('\n') {
        text.to_owned()
    } else {
        text.replace('\r', "\n")
    }
}

/// Returns the error for an invalid character that follows the text `before`.
fn encoding_error(before: &str) -> Error {
    let line = before.rsplit('\n').next().unwrap_or_default();
    let at =
        Position { line: before.matches('\n').count() as u64 + 1, column: line.chars().count() as u64 + 1 };

    let message = "invalid character encoding: save the file as UTF-8".to_owned();
    Error { at: Some(at), message, missing: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_editor_encodings_are_decoded() {
        let text = "name: é\nsize: 3 # 三\n";
        let wide = |order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect::<Vec<_>>();
        let (little, big) = (wide(u16::to_le_bytes), wide(u16::to_be_bytes));
        for bytes in [
            text.as_bytes().to_vec(),
            [b"\xef\xbb\xbf", text.as_bytes()].concat(),
            [b"\xff\xfe", &*little].concat(),
            [b"\xfe\xff", &*big].concat(),
            little,
            big,
        ] {
            assert_eq!(decode(&bytes).unwrap(), text, "{bytes:x?}");
        }
        assert_eq!(decode(b"").unwrap(), "");
        assert_eq!(decode(b"a: b\rc: d\r").unwrap(), "a: b\nc: d\n");
        assert_eq!(decode(b"a: b\r\nc: d").unwrap(), "a: b\r\nc: d", "CRLF line endings are preserved");
    }

    #[test]
    fn an_invalid_encoding_is_reported_with_its_position() {
        for (bytes, position) in [
            (&b"name: \xe9\n"[..], "line 1, column 7: "),
            (b"a: b\n\nn\xc3\xa9: x\xff", "line 3, column 6: "),
            (b"a: b\r\n\xb4", "line 2, column 1: "),
            (b"\xff\xfea\0\n\0\x00\xd8", "line 2, column 1: "),
        ] {
            let message = decode(bytes).unwrap_err().to_string();
            assert!(message.starts_with(position) && message.contains("UTF-8"), "{message}");
        }
    }
}
