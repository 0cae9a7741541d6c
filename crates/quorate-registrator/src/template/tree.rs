//! The syntax tree of a template.

use serde_json::Value;

/// A part of a template.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Node {
    /// Literal text.
    Text(String),
    /// A value that is printed, or a variable that is set.
    Action(Pipeline),
    /// A conditional or a loop.
    Block(Block),
}

/// `{{ KEYWORD HEAD }} BODY {{ else }} OTHERWISE {{ end }}`.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Block {
    pub(super) keyword: Keyword,
    pub(super) head: Pipeline,
    pub(super) body: Vec<Node>,
    pub(super) otherwise: Vec<Node>,
}

/// The keyword that opens a block.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Keyword {
    If,
    With,
    /// Holds the names of the index and element variables.
    Range(Vec<String>),
}

/// A sequence of commands. Each command receives the previous command's result as its last argument.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Pipeline {
    /// The variable that is set.
    pub(super) target: Option<String>,
    /// Never empty.
    pub(super) commands: Vec<Vec<Operand>>,
}

/// An element of a command.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Operand {
    /// Fields of the dot.
    Field(Vec<String>),
    /// Fields of a variable.
    Variable(String, Vec<String>),
    /// A constant.
    Literal(Value),
    /// The name of a function.
    Function(String),
    /// A pipeline in parentheses, and fields of its result.
    Nested(Box<Pipeline>, Vec<String>),
}
