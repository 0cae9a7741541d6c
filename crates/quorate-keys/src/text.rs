//! Turns keys and values into text that is safe to print. Does no I/O.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

/// Returns `bytes` as one line of visible text, from which `printf %b` recreates them.
///
/// Invalid UTF-8, control characters, invisible characters and a trailing space become `\xNN`, `\n` or `\t`. A
/// backslash is doubled.
pub fn escaped(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\\' => text.push_str("\\\\"),
                '\n' => text.push_str("\\n"),
                '\t' => text.push_str("\\t"),
                _ if is_visible(character) => text.push(character),
                _ => push_hex(&mut text, character.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
        push_hex(&mut text, chunk.invalid());
    }

    match text.strip_suffix(' ') {
        Some(start) => format!("{start}\\x20"),
        None => text,
    }
}

fn push_hex(text: &mut String, bytes: &[u8]) {
    text.extend(bytes.iter().map(|byte| format!("\\x{byte:02x}")));
}

/// Returns `bytes` as text if they consist only of visible characters and spaces.
pub fn visible(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|text| text.chars().all(is_visible))
}

fn is_visible(character: char) -> bool {
    if character.is_ascii() {
        return !character.is_ascii_control();
    }

    // The standard library exposes its table of printable characters only in this way. It would escape a
    // combining mark at the start of a string.
    format!("a{character}").escape_debug().count() == 2
}

#[test]
fn only_visible_text_is_printed_unchanged() {
    let cases: [(&[u8], &str); 7] = [
        (br#"/a b/{"c": 'd'}"#, r#"/a b/{"c": 'd'}"#),
        ("/größe/键/हिंदी".as_bytes(), "/größe/键/हिंदी"),
        (b"a\nb\tc\r\0\x7f", r"a\nb\tc\x0d\x00\x7f"),
        (b"\xff\xc3", r"\xff\xc3"),
        ("\u{9b}\u{202e}\u{200b}".as_bytes(), r"\xc2\x9b\xe2\x80\xae\xe2\x80\x8b"),
        (br"\x00", r"\\x00"),
        (b"a  ", r"a \x20"),
    ];
    for (bytes, expected) in cases {
        assert_eq!(escaped(bytes), expected);
    }
}
