//! Detects text that only looks like YAML, typically because it was pasted from a web page or a word
//! processor.

use super::{Error, Position, Shape, outline};

/// Typographic opening and closing quotes.
const QUOTES: [char; 8] = ['“', '”', '„', '‘', '’', '‚', '«', '»'];

/// Rejects values in typographic quotes, because YAML treats the quotes as part of the value.
pub(super) fn refuse_quotes(text: &str) -> Result<(), Error> {
    for node in outline(text).unwrap_or_default() {
        if let Shape::Plain(value) = &node.shape
            && value.starts_with(QUOTES)
            && value.ends_with(QUOTES)
        {
            return Err(error(node.at, "typographic quotes would be part of the value: use straight quotes"));
        }
    }
    Ok(())
}

/// Returns the likely cause of a parse error, if a line has a lookalike of a space, a colon or a comment, or
/// a Markdown code fence.
pub(super) fn cause(text: &str) -> Option<Error> {
    let is_json = text.trim_start().starts_with('{');
    text.lines()
        .zip(1..)
        .find_map(|(line, number)| cause_in_line(line, number, is_json))
}

fn cause_in_line(line: &str, number: u64, is_json: bool) -> Option<Error> {
    let content = line.trim_start_matches([' ', '-']);
    let is_comment = content.starts_with("//");
    let rest = if is_comment {
        content
    } else {
        content.trim_start_matches(is_key_character).trim_start_matches([':', ' '])
    };

    let message = match rest.chars().next()? {
        '：' => "found a full-width colon: use an ASCII colon",
        '/' if is_comment => "found a // comment: YAML comments begin with #",
        '\t' if content.starts_with('\t') && !is_json => "found a tab in the indentation: use spaces",
        '`' if rest.starts_with("```") => "found a Markdown code fence: remove it",
        c if is_non_ascii_space(c) => {
            "found a non-ASCII space, possibly pasted from a web page: use a regular space"
        }
        _ => return None,
    };

    let column = line.chars().count() - rest.chars().count() + 1;
    Some(error(Position { line: number, column: column as u64 }, message))
}

fn is_key_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || "._-/\"'".contains(c)
}

fn is_non_ascii_space(c: char) -> bool {
    !c.is_ascii() && (c.is_whitespace() || matches!(c, '\u{200b}' | '\u{feff}'))
}

/// Returns the cause of an error at `at` if the value there begins with a character that YAML reserves, as
/// schedules and wildcard names do.
pub(super) fn unquoted(text: &str, at: Position) -> Option<Error> {
    let line_index = usize::try_from(at.line.checked_sub(1)?).ok()?;
    let column_index = usize::try_from(at.column.checked_sub(1)?).ok()?;
    let mut value = text.lines().nth(line_index)?.chars().skip(column_index);

    let first = value.next()?;
    let is_reserved = "*@".contains(first);
    let is_alias = first == '*' && value.next().is_some_and(|c| c.is_alphanumeric() || c == '_');
    if !is_reserved || is_alias {
        return None;
    }

    Some(error(at, &format!("a value that begins with {first} must be in quotes")))
}

fn error(at: Position, message: &str) -> Error {
    Error { at: Some(at), message: message.to_owned(), missing: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookalikes_are_reported_with_their_position() {
        for (text, expected) in [
            ("a: b\nsize:\u{a0}3", "line 2, column 6: found a non-ASCII space"),
            ("a:\n\u{a0}\u{a0}size: 3", "line 2, column 1: found a non-ASCII space"),
            ("- a:\u{3000}3", "line 1, column 5: found a non-ASCII space"),
            ("spec:\n\tsize: 3", "line 2, column 1: found a tab in the indentation"),
            ("size：3", "line 1, column 5: found a full-width colon"),
            ("{\n  // three\n  \"size\": 3}", "line 2, column 3: found a // comment"),
            ("```yaml\nsize: 3\n```", "line 1, column 1: found a Markdown code fence"),
        ] {
            let found = cause(text).map(|error| error.to_string()).unwrap_or_default();
            assert!(found.starts_with(expected), "{text:?}: {found}");
        }
        assert_eq!(cause("{\n\t\"a\": 3}"), None, "JSON allows tabs");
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
