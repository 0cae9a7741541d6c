//! Decodes the bytes of a file to text.

use super::{Error, Position};

/// Decodes UTF-8, or the UTF-16 with a byte order mark that Windows tools save.
///
/// # Errors
/// Returns an error with the position of the first invalid character.
pub fn decode(bytes: &[u8]) -> Result<String, Error> {
    let (text, _, has_errors) = encoding_rs::UTF_8.decode(bytes);
    if has_errors {
        let valid = text.split(char::REPLACEMENT_CHARACTER).next().unwrap_or_default();
        return Err(encoding_error(valid));
    }

    Ok(text.into_owned())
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
        ] {
            assert_eq!(decode(&bytes).unwrap(), text, "{bytes:x?}");
        }
        assert_eq!(decode(b"").unwrap(), "");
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
