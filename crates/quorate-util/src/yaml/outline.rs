//! Locates each value in a YAML document, for error positions and for edits that preserve formatting.

use std::ops::Range;

use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle, Span};

use super::{Error, Position};

/// One value of a document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// The keys and list indexes that lead to the value. Empty for the document root.
    pub path: Vec<String>,
    /// The position of the value's key, or of the value itself if it has no key.
    pub key: Position,
    /// The position of the value.
    pub at: Position,
    /// The byte range of the value in the text, if known.
    pub bytes: Option<Range<usize>>,
    /// The kind of value.
    pub shape: Shape,
}

/// The kind of a YAML value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Shape {
    /// A mapping.
    Object,
    /// A sequence.
    List,
    /// A scalar without quotes.
    Plain(String),
    /// A quoted or block scalar.
    Text(String),
    /// A reference to another value.
    Alias,
}

impl Node {
    /// Returns the path in dotted notation, such as `spec.etcd.extraArgs` or `spec.accessModes[0]`.
    pub fn dotted(&self) -> String {
        let mut dotted = String::new();
        for part in &self.path {
            if !dotted.is_empty() && !part.starts_with('[') {
                dotted.push('.');
            }
            dotted.push_str(part);
        }
        dotted
    }
}

/// Returns all values of a single document in document order, each parent before its children.
///
/// # Errors
/// Returns an error if the text is not YAML.
pub fn outline(text: &str) -> Result<Vec<Node>, Error> {
    let mut walker = Walker { nodes: Vec::new(), open: Vec::new() };
    for event in Parser::new_from_str(text) {
        let (event, span) = event.map_err(|error| Error {
            at: Some(Position {
                line: error.marker().line() as u64,
                column: error.marker().col() as u64 + 1,
            }),
            message: error.info(),
            missing: None,
        })?;
        walker.visit(event, span);
    }
    Ok(walker.nodes)
}

/// A mapping or sequence whose end has not been parsed yet.
struct OpenContainer {
    path: Vec<String>,
    entry: Entry,
}

/// The next element expected in a mapping or sequence.
enum Entry {
    Key,
    Value(String, Position),
    Item(usize),
}

struct Walker {
    nodes: Vec<Node>,
    open: Vec<OpenContainer>,
}

impl Walker {
    fn visit(&mut self, event: Event<'_>, span: Span) {
        match event {
            Event::MappingStart(..) => self.container(Shape::Object, Entry::Key, span),
            Event::SequenceStart(..) => self.container(Shape::List, Entry::Item(0), span),
            Event::MappingEnd | Event::SequenceEnd => {
                self.open.pop();
            }
            Event::Scalar(text, ScalarStyle::Plain, ..) => self.scalar(Shape::Plain(text.into_owned()), span),
            Event::Scalar(text, ..) => self.scalar(Shape::Text(text.into_owned()), span),
            Event::Alias(..) | Event::UnresolvedAlias(..) => self.scalar(Shape::Alias, span),
            _ => {}
        }
    }

    /// Handles a scalar or an alias, which is either a value or a mapping key.
    fn scalar(&mut self, shape: Shape, span: Span) {
        let Some(open) = self.open.last_mut().filter(|open| matches!(open.entry, Entry::Key)) else {
            self.value(shape, span);
            return;
        };

        let key = match shape {
            Shape::Plain(text) | Shape::Text(text) => text,
            _ => "*".into(),
        };
        open.entry = Entry::Value(key, position(span));
    }

    fn container(&mut self, shape: Shape, entry: Entry, span: Span) {
        let path = self.value(shape, span);
        self.open.push(OpenContainer { path, entry });
    }

    /// Records a value, advances its container to the next entry, and returns the value's path.
    fn value(&mut self, shape: Shape, span: Span) -> Vec<String> {
        let at = position(span);
        let mut key = at;
        let mut path = Vec::new();

        if let Some(open) = self.open.last_mut() {
            path.clone_from(&open.path);
            match std::mem::replace(&mut open.entry, Entry::Key) {
                // A container used as a key has no name, so the key and its value both get a placeholder.
                Entry::Key => {
                    path.push("?".into());
                    open.entry = Entry::Value("?".into(), at);
                }
                Entry::Value(name, key_position) => {
                    key = key_position;
                    path.push(name);
                }
                Entry::Item(index) => {
                    path.push(format!("[{index}]"));
                    open.entry = Entry::Item(index + 1);
                }
            }
        }

        self.nodes
            .push(Node { path: path.clone(), key, at, bytes: span.byte_range(), shape });
        path
    }
}

fn position(span: Span) -> Position {
    Position { line: span.start.line() as u64, column: span.start.col() as u64 + 1 }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(text: &str) -> Vec<(String, String)> {
        let show = |node: &Node| (node.dotted(), node.at.to_string());
        outline(text).unwrap().iter().map(show).collect()
    }

    #[test]
    fn every_value_has_its_path_and_position() {
        let text = "spec:\n  size: 3 # three\n  list: [a, {b: c}]\n";
        let expected = [
            ("", "line 1, column 1"),
            ("spec", "line 2, column 3"),
            ("spec.size", "line 2, column 9"),
            ("spec.list", "line 3, column 9"),
            ("spec.list[0]", "line 3, column 10"),
            ("spec.list[1]", "line 3, column 13"),
            ("spec.list[1].b", "line 3, column 17"),
        ];
        assert_eq!(found(text), expected.map(|(a, b)| (a.to_owned(), b.to_owned())));
        let nodes = outline(text).unwrap();
        let size = nodes.iter().find(|node| node.dotted() == "spec.size").unwrap();
        assert_eq!(&text[size.bytes.clone().unwrap()], "3");
        assert_eq!(size.shape, Shape::Plain("3".into()));
    }

    #[test]
    fn aliases_and_unusual_keys_are_handled() {
        let text = "a: &x {n: 1}\nb: *x\n? [k, l]\n: v\nc: 'q'\n";
        let nodes = outline(text).unwrap();
        let shape = |path: &str| nodes.iter().find(|node| node.dotted() == path).unwrap().shape.clone();
        assert_eq!(shape("b"), Shape::Alias);
        assert_eq!(shape("c"), Shape::Text("q".into()));
    }
}
