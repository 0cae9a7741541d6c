//! What people take for YAML and no reader does, since it comes from a web page or a word processor.

use super::{Error, Position, Shape, outline};

/// What opens and closes a text in typographic quotes.
const QUOTES: [char; 8] = ['“', '”', '„', '‘', '’', '‚', '«', '»'];

/// Refuses values in typographic quotes: the quotes would be a part of them.
pub(super) fn refuse_quotes(text: &str) -> Result<(), Error> {
    let quoted = |text: &str| text.starts_with(QUOTES) && text.ends_with(QUOTES);
    let nodes = outline(text).unwrap_or_default();
    match nodes.iter().find(|node| matches!(&node.shape, Shape::Plain(text) if quoted(text))) {
        Some(node) => Err(error(node.at, "typographic quotes would be a part of the text: write plain ones")),
        None => Ok(()),
    }
}

/// The likely cause why a text can't be read, if something stands where a space or a colon belongs.
pub(super) fn cause(text: &str) -> Option<Error> {
    text.lines().zip(1..).find_map(|(line, number)| {
        let content = line.trim_start_matches([' ', '-']);
        let key = |one: char| one.is_ascii_alphanumeric() || "._-/\"'".contains(one);
        let is_comment = content.starts_with("//");
        let behind =
            if is_comment { content } else { content.trim_start_matches(key).trim_start_matches([':', ' ']) };
        let message = match behind.chars().next()? {
            '：' => "a full-width colon stands here: write a plain one",
            '/' if is_comment => "a comment begins with # here",
            '\t' if content.starts_with('\t') && !text.trim_start().starts_with('{') => {
                "a tab indents this line: write spaces"
            }
            '`' if behind.starts_with("```") => "the fence of a code block stands here: remove it",
            one if !one.is_ascii() && (one.is_whitespace() || matches!(one, '\u{200b}' | '\u{feff}')) => {
                "a space of another kind stands here, as in text from a web page: write a plain one"
            }
            _ => return None,
        };
        let column = line.chars().count() - behind.chars().count() + 1;
        Some(error(Position { line: number, column: column as u64 }, message))
    })
}

fn error(at: Position, message: &str) -> Error {
    Error { at: Some(at), message: message.to_owned(), missing: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_only_looks_like_yaml_is_named_with_its_place() {
        for (text, expected) in [
            ("a: b\nsize:\u{a0}3", "line 2, column 6: a space of another kind"),
            ("a:\n\u{a0}\u{a0}size: 3", "line 2, column 1: a space of another kind"),
            ("- a:\u{3000}3", "line 1, column 5: a space of another kind"),
            ("spec:\n\tsize: 3", "line 2, column 1: a tab indents"),
            ("size：3", "line 1, column 5: a full-width colon"),
            ("{\n  // three\n  \"size\": 3}", "line 2, column 3: a comment begins with #"),
            ("```yaml\nsize: 3\n```", "line 1, column 1: the fence"),
        ] {
            let found = cause(text).map(|error| error.to_string()).unwrap_or_default();
            assert!(found.starts_with(expected), "{text:?}: {found}");
        }
        assert_eq!(cause("{\n\t\"a\": 3}"), None, "JSON takes tabs");
        assert_eq!(cause("a: //b"), None);
        assert_eq!(cause("a: b\u{a0}c # 3：4\n# “x”\nname: é\n\n"), None);
    }

    #[test]
    fn only_a_text_that_is_wholly_in_typographic_quotes_is_refused() {
        for text in ["a: “3.6.16”", "a: {b: ‘x’}", "- „x“"] {
            assert!(refuse_quotes(text).is_err(), "{text}");
        }
        for text in ["a: “our” cluster", "a: '“x”'", "a: |\n  “x”", "# “x”", "a: 3", ""] {
            assert_eq!(refuse_quotes(text), Ok(()), "{text}");
        }
    }
}
