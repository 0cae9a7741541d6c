//! Parses the tokens of a template into a syntax tree.

use std::{iter::Peekable, vec};

use super::{
    tokens::{Piece, Token, pieces, tokenize},
    tree::{Block, Keyword, Node, Operand, Pipeline},
};

/// The maximum nesting depth of blocks and parentheses.
const MAX_DEPTH: usize = 40;

type Pieces = Peekable<vec::IntoIter<Piece>>;
type Tokens = Peekable<vec::IntoIter<Token>>;

/// Parses a whole template.
pub(super) fn template(text: &str) -> Result<Vec<Node>, String> {
    let mut pieces = pieces(text)?.into_iter().peekable();
    let (nodes, end) = list(&mut pieces, 0)?;
    match end {
        None => Ok(nodes),
        Some(end) => Err(format!("unexpected {{{{{end}}}}}")),
    }
}

/// Parses nodes up to the next `end` or `else`, which is also returned, or up to the end of the template.
fn list(pieces: &mut Pieces, depth: usize) -> Result<(Vec<Node>, Option<String>), String> {
    if depth > MAX_DEPTH {
        return Err(format!("blocks are nested more than {MAX_DEPTH} levels deep"));
    }

    let mut nodes = Vec::new();
    while let Some(piece) = pieces.next() {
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
            "if" | "with" | "range" => nodes.push(block(keyword, rest, pieces, depth)?),
            "define" | "template" | "block" | "break" | "continue" => {
                return Err(format!("{keyword} is not supported in tags"));
            }
            _ => nodes.push(Node::Action(single_pipeline(tokenize(&action)?)?)),
        }
    }

    Ok((nodes, None))
}

fn block(keyword: &str, head: &str, pieces: &mut Pieces, depth: usize) -> Result<Node, String> {
    let mut tokens = tokenize(head)?;
    let keyword_of_block = match keyword {
        "if" => Keyword::If,
        "with" => Keyword::With,
        _ => Keyword::Range(range_names(&mut tokens)?),
    };
    let head = single_pipeline(tokens)?;

    let (body, end) = list(pieces, depth + 1)?;
    let otherwise = match end.as_deref() {
        Some("end") => Vec::new(),
        Some("else") => match list(pieces, depth + 1)? {
            (nodes, Some(end)) if end == "end" => nodes,
            _ => return Err(format!("{keyword} is not closed with {{{{end}}}}")),
        },
        // `else if` is an `if` inside of the `else`, which shares its `end`.
        Some(other) => {
            let after_else = other.strip_prefix("else").map(str::trim);
            match after_else.and_then(|rest| rest.split_once(' ')) {
                Some((inner @ ("if" | "with"), rest)) => vec![block(inner, rest, pieces, depth + 1)?],
                _ => return Err(format!("unexpected {{{{{other}}}}}")),
            }
        }
        None => return Err(format!("{keyword} is not closed with {{{{end}}}}")),
    };

    Ok(Node::Block(Block { keyword: keyword_of_block, head, body, otherwise }))
}

/// Removes the declaration from the tokens of `range $index, $element := …`, and returns the variable names.
fn range_names(tokens: &mut Vec<Token>) -> Result<Vec<String>, String> {
    let Some(sign) = tokens.iter().position(|token| *token == Token::Declare) else {
        return Ok(Vec::new());
    };

    let names: Vec<String> = tokens
        .drain(..=sign)
        .filter_map(|token| match token {
            Token::Operand(Operand::Variable(name, fields)) if fields.is_empty() => Some(name),
            _ => None,
        })
        .collect();

    // `:=` must follow either one variable, or two variables separated by a comma.
    match (names.len(), sign) {
        (1, 1) | (2, 3) => Ok(names),
        _ => Err("range takes one variable or two, separated by a comma".to_owned()),
    }
}

/// Parses tokens that must form exactly one pipeline.
fn single_pipeline(tokens: Vec<Token>) -> Result<Pipeline, String> {
    let mut tokens = tokens.into_iter().peekable();
    let pipeline = pipeline(&mut tokens, 0)?;
    match tokens.next() {
        None => Ok(pipeline),
        Some(_) => Err("unexpected closing parenthesis".to_owned()),
    }
}

fn pipeline(tokens: &mut Tokens, depth: usize) -> Result<Pipeline, String> {
    if depth > MAX_DEPTH {
        return Err(format!("parentheses are nested more than {MAX_DEPTH} levels deep"));
    }

    let mut target = None;
    let mut commands = Vec::new();
    let mut command = Vec::new();
    while let Some(token) = tokens.next_if(|token| !matches!(token, Token::Close(_))) {
        match token {
            Token::Pipe => commands.push(std::mem::take(&mut command)),
            Token::Declare | Token::Assign => match command.as_slice() {
                [Operand::Variable(name, fields)] if commands.is_empty() && fields.is_empty() => {
                    target = Some(name.clone());
                    command.clear();
                }
                _ => return Err("a pipeline can assign only one variable, at its start".to_owned()),
            },
            Token::Comma => return Err("unexpected comma".to_owned()),
            Token::Operand(operand) => command.push(operand),
            Token::Open => {
                let inner = pipeline(tokens, depth + 1)?;
                let Some(Token::Close(names)) = tokens.next() else {
                    return Err("unclosed parenthesis".to_owned());
                };
                command.push(Operand::Nested(Box::new(inner), names));
            }
            Token::Close(_) => {}
        }
    }
    commands.push(command);

    if commands.iter().any(Vec::is_empty) {
        return Err("missing value".to_owned());
    }
    Ok(Pipeline { target, commands })
}

/// Returns whether the template calls the function `name` anywhere.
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
