//! The template lexer: splits a template into text and actions, and each action into tokens.

use serde_json::Value;

use super::{functions::is_function, tree::Operand};

/// A piece of a template.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Piece {
    /// Literal text.
    Text(String),
    /// The text between `{{` and `}}`, without trim markers.
    Action(String),
}

/// A token of an action.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Token {
    /// A value, or the name of a function.
    Operand(Operand),
    /// `(`.
    Open,
    /// `)`, and the field names that follow it.
    Close(Vec<String>),
    /// `|`.
    Pipe,
    /// `:=`.
    Declare,
    /// `=`.
    Assign,
    /// `,`.
    Comma,
}

/// Splits a template into text and actions.
pub(super) fn pieces(template: &str) -> Result<Vec<Piece>, String> {
    let mut pieces = Vec::new();
    let mut rest = template;
    let mut trim = false;

    while let Some((text, after)) = rest.split_once("{{") {
        let (trims_before, after) = match after.strip_prefix("- ") {
            Some(after) => (true, after),
            None => (false, after),
        };
        push_text(&mut pieces, text, trim, trims_before);

        let (action, after) = action(after)?;
        let (action, trims_after) = match action.strip_suffix(" -") {
            Some(action) => (action, true),
            None => (action, false),
        };
        trim = trims_after;
        rest = after;

        let action = action.trim();
        let is_comment = action.starts_with("/*") && action.ends_with("*/");
        if !is_comment {
            pieces.push(Piece::Action(action.to_owned()));
        }
    }

    push_text(&mut pieces, rest, trim, false);
    Ok(pieces)
}

fn push_text(pieces: &mut Vec<Piece>, text: &str, trim_start: bool, trim_end: bool) {
    let text = if trim_start { text.trim_start() } else { text };
    let text = if trim_end { text.trim_end() } else { text };
    if !text.is_empty() {
        pieces.push(Piece::Text(text.to_owned()));
    }
}

/// Splits `text` at the first `}}` outside quotes.
fn action(text: &str) -> Result<(&str, &str), String> {
    if text.trim_start().starts_with("/*") {
        return text.split_once("}}").ok_or_else(|| "unclosed comment".to_owned());
    }

    let mut quote = None;
    let mut escaped = false;
    for (at, character) in text.char_indices() {
        match (quote, character) {
            (Some('"'), '\\') if !escaped => {
                escaped = true;
                continue;
            }
            (Some(open), character) if character == open && !escaped => quote = None,
            (None, '"' | '`') => quote = Some(character),
            (None, '}') if text.get(at..).is_some_and(|rest| rest.starts_with("}}")) => {
                let (inside, rest) = text.split_at(at);
                return Ok((inside, rest.get(2..).unwrap_or_default()));
            }
            _ => {}
        }
        escaped = false;
    }

    Err("unclosed action: missing }}".to_owned())
}

/// Splits an action into tokens.
pub(super) fn tokenize(action: &str) -> Result<Vec<Token>, String> {
    let mut tokens = Vec::new();
    let mut rest = action.trim_start();
    while let Some(first) = rest.chars().next() {
        let (token, after) = token(first, rest)?;
        tokens.push(token);
        rest = after.trim_start();
    }
    Ok(tokens)
}

fn token(first: char, text: &str) -> Result<(Token, &str), String> {
    let skip = |count: usize| text.get(count..).unwrap_or_default();
    Ok(match first {
        '(' => (Token::Open, skip(1)),
        ')' => {
            let (names, rest) = fields(skip(1));
            (Token::Close(names), rest)
        }
        '|' => (Token::Pipe, skip(1)),
        ',' => (Token::Comma, skip(1)),
        ':' if text.starts_with(":=") => (Token::Declare, skip(2)),
        '=' => (Token::Assign, skip(1)),
        '"' => quoted(text)?,
        '`' => {
            let (inside, rest) = skip(1).split_once('`').ok_or("unterminated raw string")?;
            (literal(inside), rest)
        }
        '.' => {
            let (names, rest) = fields(text);
            let is_lone_dot = names.is_empty();
            let rest = if is_lone_dot { skip(1) } else { rest };
            (Token::Operand(Operand::Field(names)), rest)
        }
        '$' => {
            let (name, rest) = word(skip(1));
            let (names, rest) = fields(rest);
            (Token::Operand(Operand::Variable(name.to_owned(), names)), rest)
        }
        '0'..='9' | '-' | '+' => number(text)?,
        letter if letter.is_alphabetic() || letter == '_' => {
            let (name, rest) = word(text);
            let token = match name {
                "true" => literal(true),
                "false" => literal(false),
                "nil" => literal(Value::Null),
                known if is_function(known) => Token::Operand(Operand::Function(name.to_owned())),
                _ => return Err(format!("function {name:?} not defined")),
            };
            (token, rest)
        }
        other => return Err(format!("unexpected {other:?} in {text:?}")),
    })
}

fn literal(value: impl Into<Value>) -> Token {
    Token::Operand(Operand::Literal(value.into()))
}

fn word(text: &str) -> (&str, &str) {
    let end = text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len());
    text.split_at(end)
}

/// Parses a field chain such as `.a.b`, and returns the names and the remaining text. A lone dot has no
/// names.
fn fields(text: &str) -> (Vec<String>, &str) {
    let mut names = Vec::new();
    let mut rest = text;
    while let Some(after) = rest.strip_prefix('.') {
        let (name, after) = word(after);
        if name.is_empty() {
            break;
        }
        names.push(name.to_owned());
        rest = after;
    }
    (names, rest)
}

fn number(text: &str) -> Result<(Token, &str), String> {
    let end = text
        .find(|c: char| !c.is_alphanumeric() && !"+-._".contains(c))
        .unwrap_or(text.len());
    let (number, rest) = text.split_at(end);

    let value = match number.parse::<i64>() {
        Ok(integer) => Value::from(integer),
        Err(_) => Value::from(number.parse::<f64>().map_err(|_| format!("invalid number {number:?}"))?),
    };
    Ok((literal(value), rest))
}

fn quoted(text: &str) -> Result<(Token, &str), String> {
    let mut value = String::new();
    let mut characters = text.char_indices().skip(1);
    while let Some((at, character)) = characters.next() {
        match character {
            '"' => return Ok((literal(value), text.get(at + 1..).unwrap_or_default())),
            '\\' => match characters.next().map(|(_, escaped)| escaped) {
                Some('n') => value.push('\n'),
                Some('t') => value.push('\t'),
                Some('r') => value.push('\r'),
                Some(same @ ('"' | '\\' | '\'')) => value.push(same),
                other => return Err(format!("unknown escape sequence \\{}", other.unwrap_or(' '))),
            },
            other => value.push(other),
        }
    }

    Err("unterminated quoted string".to_owned())
}
