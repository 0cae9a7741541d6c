//! The words of a template as a tree.
//!
//! Pure.

use std::{iter::Peekable, vec};

use super::{
    tokens::{Piece, Token, pieces, tokens},
    tree::{Block, Keyword, Node, Operand, Pipeline},
};

/// How deep actions and parentheses may be nested.
const DEEPEST: usize = 40;

type Pieces = Peekable<vec::IntoIter<Piece>>;
type Tokens = Peekable<vec::IntoIter<Token>>;

/// Reads a whole template.
pub(super) fn template(text: &str) -> Result<Vec<Node>, String> {
    let mut all = pieces(text)?.into_iter().peekable();
    let (nodes, end) = list(&mut all, 0)?;
    match end {
        None => Ok(nodes),
        Some(end) => Err(format!("{{{{{end}}}}} has nothing that it belongs to")),
    }
}

/// Reads up to `end` or `else`, which is given back, or to the end of the template.
fn list(all: &mut Pieces, depth: usize) -> Result<(Vec<Node>, Option<String>), String> {
    if depth > DEEPEST {
        return Err(format!("it is nested more than {DEEPEST} deep"));
    }
    let mut nodes = Vec::new();
    while let Some(piece) = all.next() {
        let action = match piece {
            Piece::Text(text) => {
                nodes.push(Node::Text(text));
                continue;
            }
            Piece::Action(action) => action,
        };
        let (keyword, rest) = action.split_once(char::is_whitespace).unwrap_or((action.as_str(), ""));
        match keyword {
            "end" | "else" => return Ok((nodes, Some(action))),
            "if" | "with" | "range" => nodes.push(block(keyword, rest, all, depth)?),
            "define" | "template" | "block" | "break" | "continue" => {
                return Err(format!("{keyword} is not supported in tags"));
            }
            _ => nodes.push(Node::Action(whole(tokens(&action)?)?)),
        }
    }
    Ok((nodes, None))
}

fn block(keyword: &str, head: &str, all: &mut Pieces, depth: usize) -> Result<Node, String> {
    let mut words = tokens(head)?;
    let keyword_of_block = match keyword {
        "if" => Keyword::If,
        "with" => Keyword::With,
        _ => Keyword::Range(range_names(&mut words)?),
    };
    let head = whole(words)?;
    let (body, end) = list(all, depth + 1)?;
    let otherwise = match end.as_deref() {
        Some("end") => Vec::new(),
        Some("else") => match list(all, depth + 1)? {
            (nodes, Some(end)) if end == "end" => nodes,
            _ => return Err(format!("{keyword} is not closed with {{{{end}}}}")),
        },
        // `else if` is an `if` inside of the `else`, which shares its `end`.
        Some(other) => {
            match other.strip_prefix("else").map(str::trim).and_then(|rest| rest.split_once(' ')) {
                Some((inner @ ("if" | "with"), rest)) => vec![block(inner, rest, all, depth + 1)?],
                _ => return Err(format!("{{{{{other}}}}} is not understood")),
            }
        }
        None => return Err(format!("{keyword} is not closed with {{{{end}}}}")),
    };
    Ok(Node::Block(Block { keyword: keyword_of_block, head, body, otherwise }))
}

/// Takes the variables of `range $index, $element := …` away from what they are for.
fn range_names(words: &mut Vec<Token>) -> Result<Vec<String>, String> {
    let Some(sign) = words.iter().position(|word| *word == Token::Declare) else { return Ok(Vec::new()) };
    let names: Vec<String> = words
        .drain(..=sign)
        .filter_map(|word| match word {
            Token::Operand(Operand::Variable(name, fields)) if fields.is_empty() => Some(name),
            _ => None,
        })
        .collect();
    // One stands before the sign, or two with a comma in between.
    match (names.len(), sign) {
        (1, 1) | (2, 3) => Ok(names),
        _ => Err("range takes one variable or two, separated by a comma".to_owned()),
    }
}

/// Reads words that have to be one pipeline.
fn whole(words: Vec<Token>) -> Result<Pipeline, String> {
    let mut words = words.into_iter().peekable();
    let pipeline = pipeline(&mut words, 0)?;
    match words.next() {
        None => Ok(pipeline),
        Some(_) => Err("a parenthesis is closed that was not opened".to_owned()),
    }
}

fn pipeline(words: &mut Tokens, depth: usize) -> Result<Pipeline, String> {
    if depth > DEEPEST {
        return Err(format!("parentheses are nested more than {DEEPEST} deep"));
    }
    let mut target = None;
    let mut commands = Vec::new();
    let mut command = Vec::new();
    while let Some(word) = words.next_if(|word| !matches!(word, Token::Close(_))) {
        match word {
            Token::Pipe => commands.push(std::mem::take(&mut command)),
            Token::Declare | Token::Assign => match (commands.is_empty(), command.as_slice()) {
                (true, [Operand::Variable(name, fields)]) if fields.is_empty() => {
                    target = Some(name.clone());
                    command.clear();
                }
                _ => return Err("only one variable can be set, at the beginning".to_owned()),
            },
            Token::Comma => return Err("a comma is not expected".to_owned()),
            Token::Operand(operand) => command.push(operand),
            Token::Open => {
                let inner = pipeline(words, depth + 1)?;
                let Some(Token::Close(names)) = words.next() else {
                    return Err("a parenthesis is not closed".to_owned());
                };
                command.push(Operand::Nested(Box::new(inner), names));
            }
            Token::Close(_) => {}
        }
    }
    commands.push(command);
    match commands.iter().any(Vec::is_empty) {
        true => Err("a value is missing".to_owned()),
        false => Ok(Pipeline { target, commands }),
    }
}

/// Whether a function is called anywhere.
pub(super) fn calls(nodes: &[Node], name: &str) -> bool {
    nodes.iter().any(|node| match node {
        Node::Text(_) => false,
        Node::Action(pipeline) => called_in(pipeline, name),
        Node::Block(Block { head, body, otherwise, .. }) => {
            called_in(head, name) || calls(body, name) || calls(otherwise, name)
        }
    })
}

fn called_in(pipeline: &Pipeline, name: &str) -> bool {
    pipeline.commands.iter().flatten().any(|operand| match operand {
        Operand::Function(function) => function == name,
        Operand::Nested(inner, _) => called_in(inner, name),
        _ => false,
    })
}
