//! What a template is made of, once it is read.

use serde_json::Value;

/// A part of a template.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Node {
    /// Text that stands for itself.
    Text(String),
    /// A value that is printed, or a variable that is set.
    Action(Pipeline),
    /// What is there only for some values, or for each of several.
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

/// What a block begins with.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Keyword {
    If,
    With,
    /// With the names of the variables for index and element.
    Range(Vec<String>),
}

/// Commands, each of which gets the result of the one before as its last argument.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Pipeline {
    /// The variable that is set.
    pub(super) target: Option<String>,
    /// At least one.
    pub(super) commands: Vec<Vec<Operand>>,
}

/// What a command is made of.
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
