//! Splits tag lists exactly as gliderlabs/registrator does (`bridge/util.go`). Does no I/O.
//!
//! Empty tags are dropped, whitespace is kept, and the order is reversed. Consumers may depend on that order.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

/// Removes the whitespace around each tag, and drops the tags that hold nothing else.
pub(super) fn trim(tags: &[String]) -> Vec<String> {
    tags.iter()
        .map(|tag| tag.trim().to_owned())
        .filter(|tag| !tag.is_empty())
        .collect()
}

/// Splits `text` at commas and returns the tags in reverse order. `\,` is a literal comma.
pub fn split(text: &str) -> Vec<String> {
    let mut parts = Vec::new();
    let mut part = String::new();
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '\\' if characters.peek() == Some(&',') => {
                characters.next();
                part.push(',');
            }
            ',' => parts.push(std::mem::take(&mut part)),
            other => part.push(other),
        }
    }
    parts.push(part);

    parts.retain(|part| !part.is_empty());
    parts.reverse();
    parts
}
