//! Evaluates a parsed template for a container.
//!
//! The work and the output are bounded, because a container label can have any size.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{
    HttpResponses, TemplateError,
    functions::{self, HTTP_GET, is_truthy, show, text_of},
    tree::{Block, Keyword, Node, Operand, Pipeline},
};

/// The maximum number of nodes and operands that one rendering evaluates.
const MAX_STEPS: usize = 20_000;

/// The maximum output size in bytes.
const MAX_OUTPUT_BYTES: usize = 64 * 1024;

struct Evaluator<'a> {
    /// The template's input, which is the value of `$`.
    root: &'a Value,
    variables: BTreeMap<String, Value>,
    output: String,
    steps: usize,
    responses: &'a HttpResponses,
    /// The URL whose missing `httpGet` response aborted the rendering.
    missing_url: Option<String>,
}

/// Renders a template.
pub(super) fn render(
    nodes: &[Node],
    root: &Value,
    responses: &HttpResponses,
) -> Result<String, TemplateError> {
    let mut evaluator = Evaluator {
        root,
        variables: BTreeMap::new(),
        output: String::new(),
        steps: 0,
        responses,
        missing_url: None,
    };

    let result = evaluator.nodes(nodes, root);
    match (result, evaluator.missing_url) {
        (Ok(()), _) => Ok(evaluator.output),
        (Err(_), Some(url)) => Err(TemplateError::Needs(url)),
        (Err(error), None) => Err(TemplateError::Render(error)),
    }
}

impl Evaluator<'_> {
    fn call(&mut self, name: &str, arguments: &[Value]) -> Result<Value, String> {
        let result = match arguments {
            [url] if name == HTTP_GET => self.http_get(url),
            _ => functions::call(name, arguments),
        };
        result.map_err(|error| format!("{name}: {error}"))
    }

    fn http_get(&mut self, url: &Value) -> Result<Value, String> {
        let url = text_of(url)?;
        let Some(response) = self.responses.get(url) else {
            self.missing_url = Some(url.to_owned());
            return Err("the response has not been fetched".to_owned());
        };

        Ok(Value::from(response.as_str()))
    }

    fn step(&mut self) -> Result<(), String> {
        self.steps += 1;
        if self.steps > MAX_STEPS {
            return Err(format!("evaluation exceeds {MAX_STEPS} steps"));
        }
        Ok(())
    }

    fn write(&mut self, text: &str) -> Result<(), String> {
        if self.output.len() + text.len() > MAX_OUTPUT_BYTES {
            return Err(format!("the output exceeds {MAX_OUTPUT_BYTES} bytes"));
        }

        self.output.push_str(text);
        Ok(())
    }

    fn nodes(&mut self, nodes: &[Node], dot: &Value) -> Result<(), String> {
        for node in nodes {
            self.step()?;
            match node {
                Node::Text(text) => self.write(text)?,
                Node::Action(pipeline) => {
                    let value = self.pipeline(pipeline, dot)?;
                    if pipeline.target.is_none() {
                        self.write(&show(&value))?;
                    }
                }
                Node::Block(block) => self.block(block, dot)?,
            }
        }
        Ok(())
    }

    fn block(&mut self, block: &Block, dot: &Value) -> Result<(), String> {
        let value = self.pipeline(&block.head, dot)?;
        match &block.keyword {
            Keyword::Range(names) => self.range(names, &value, block, dot),
            Keyword::If if is_truthy(&value) => self.nodes(&block.body, dot),
            Keyword::With if is_truthy(&value) => self.nodes(&block.body, &value),
            Keyword::If | Keyword::With => self.nodes(&block.otherwise, dot),
        }
    }

    fn range(&mut self, names: &[String], value: &Value, block: &Block, dot: &Value) -> Result<(), String> {
        let elements: Vec<(Value, &Value)> = match value {
            Value::Array(items) => items
                .iter()
                .enumerate()
                .map(|(index, item)| (Value::from(index), item))
                .collect(),
            // serde_json iterates in sorted key order, as Go's templates do.
            Value::Object(map) => map.iter().map(|(key, item)| (Value::from(key.as_str()), item)).collect(),
            Value::Null => Vec::new(),
            other => return Err(format!("range cannot iterate over {}", show(other))),
        };
        if elements.is_empty() {
            return self.nodes(&block.otherwise, dot);
        }

        for (index, element) in elements {
            match names {
                [element_name] => {
                    self.variables.insert(element_name.clone(), element.clone());
                }
                [index_name, element_name] => {
                    self.variables.insert(index_name.clone(), index);
                    self.variables.insert(element_name.clone(), element.clone());
                }
                _ => {}
            }
            self.nodes(&block.body, element)?;
        }
        Ok(())
    }

    fn pipeline(&mut self, pipeline: &Pipeline, dot: &Value) -> Result<Value, String> {
        let mut result = None;
        for command in &pipeline.commands {
            result = Some(self.command(command, result, dot)?);
        }

        let value = result.unwrap_or(Value::Null);
        if let Some(name) = &pipeline.target {
            self.variables.insert(name.clone(), value.clone());
        }
        Ok(value)
    }

    fn command(&mut self, command: &[Operand], piped: Option<Value>, dot: &Value) -> Result<Value, String> {
        let Some((first, rest)) = command.split_first() else {
            return Err("missing value".into());
        };

        if let Operand::Function(name) = first {
            let mut arguments = Vec::new();
            for operand in rest {
                arguments.push(self.operand(operand, dot)?);
            }
            arguments.extend(piped);
            return self.call(name, &arguments);
        }

        if !rest.is_empty() || piped.is_some() {
            return Err("cannot pass arguments to a value that is not a function".to_owned());
        }
        self.operand(first, dot)
    }

    fn operand(&mut self, operand: &Operand, dot: &Value) -> Result<Value, String> {
        self.step()?;
        match operand {
            Operand::Field(names) => Ok(field(dot, names)),
            Operand::Literal(value) => Ok(value.clone()),
            Operand::Function(name) => self.call(name, &[]),
            Operand::Variable(name, names) if name.is_empty() => Ok(field(self.root, names)),
            Operand::Variable(name, names) => match self.variables.get(name) {
                Some(value) => Ok(field(value, names)),
                None => Err(format!("undefined variable ${name}")),
            },
            Operand::Nested(pipeline, names) => {
                let value = self.pipeline(pipeline, dot)?;
                Ok(field(&value, names))
            }
        }
    }
}

/// Follows a chain of field names. Returns null if a field is missing.
fn field(value: &Value, names: &[String]) -> Value {
    names
        .iter()
        .try_fold(value, |value, name| child(value, name))
        .cloned()
        .unwrap_or(Value::Null)
}

/// Returns one field of an object.
///
/// Templates for gliderlabs/registrator use Go struct field names (`.ID`), whose case can differ from
/// Docker's JSON (`Id`). A name without an exact match is therefore matched case-insensitively.
fn child<'a>(value: &'a Value, name: &str) -> Option<&'a Value> {
    let fields = value.as_object()?;
    if let Some(exact_match) = fields.get(name) {
        return Some(exact_match);
    }

    fields
        .iter()
        .find(|(key, _)| key.eq_ignore_ascii_case(name))
        .map(|(_, value)| value)
}
