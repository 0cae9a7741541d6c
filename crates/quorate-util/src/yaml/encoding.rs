//! From the bytes of a file to its text.

use super::{Error, Position};

/// The text of a file, as YAML has it: in UTF-8, or in UTF-16 as Windows saves it, with a byte order mark or without.
///
/// # Errors
/// When it is neither; the place is the first that can't be read.
pub fn decode(bytes: &[u8]) -> Result<String, Error> {
    match bytes {
        [0xff, 0xfe, wide @ ..] | wide @ [_, 0, ..] => decode_wide(wide, u16::from_le_bytes),
        [0xfe, 0xff, wide @ ..] | wide @ [0, _, ..] => decode_wide(wide, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, text @ ..] | text => {
            let read = str::from_utf8(text).map(with_line_ends);
            read.map_err(|error| unreadable(&String::from_utf8_lossy(text.split_at(error.valid_up_to()).0)))
        }
    }
}

fn decode_wide(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, Error> {
    let (pairs, _) = bytes.as_chunks::<2>();
    let mut text = String::new();
    for character in char::decode_utf16(pairs.iter().map(|pair| unit(*pair))) {
        text.push(character.map_err(|_| unreadable(&text))?);
    }
    Ok(with_line_ends(&text))
}

/// Old Macs ended lines with a carriage return alone.
fn with_line_ends(text: &str) -> String {
    if text.contains('\n') { text.to_owned() } else { text.replace('\r', "\n") }
}

/// What comes after `before` can't be read.
fn unreadable(before: &str) -> Error {
    let line = before.rsplit('\n').next().unwrap_or_default();
    let at =
        Position { line: before.matches('\n').count() as u64 + 1, column: line.chars().count() as u64 + 1 };
    let message = "a character of another encoding stands here: save the file in UTF-8".to_owned();
    Error { at: Some(at), message, missing: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_read_as_editors_save_it() {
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
        assert_eq!(decode(b"a: b\r\nc: d").unwrap(), "a: b\r\nc: d", "Windows keeps its line ends");
    }

    #[test]
    fn what_is_in_another_encoding_is_told_with_its_place() {
        for (bytes, place) in [
            (&b"name: \xe9\n"[..], "line 1, column 7: "),
            (b"a: b\n\nn\xc3\xa9: x\xff", "line 3, column 6: "),
            (b"a: b\r\n\xb4", "line 2, column 1: "),
            (b"\xff\xfea\0\n\0\x00\xd8", "line 2, column 1: "),
        ] {
            let said = decode(bytes).unwrap_err().to_string();
            assert!(said.starts_with(place) && said.contains("UTF-8"), "{said}");
        }
    }
}
