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

struct Run<'a> {
    /// The template's input, which is the value of `$`.
    root: &'a Value,
    variables: BTreeMap<String, Value>,
    output: String,
    steps: usize,
    responses: &'a HttpResponses,
    /// The URL whose missing `httpGet` response aborted the rendering.
    needs: Option<String>,
}

/// Renders a template.
pub(super) fn render(
    nodes: &[Node],
    root: &Value,
    responses: &HttpResponses,
) -> Result<String, TemplateError> {
    let mut run =
        Run { root, variables: BTreeMap::new(), output: String::new(), steps: 0, responses, needs: None };
    match (run.nodes(nodes, root), run.needs) {
        (Ok(()), _) => Ok(run.output),
        (Err(_), Some(url)) => Err(TemplateError::Needs(url)),
        (Err(error), None) => Err(TemplateError::Render(error)),
    }
}

impl Run<'_> {
    fn call(&mut self, name: &str, arguments: &[Value]) -> Result<Value, String> {
        let result = match arguments {
            [url] if name == HTTP_GET => text_of(url).map(str::to_owned).and_then(|url| {
                let known = self.responses.get(&url).map(|response| Value::from(response.as_str()));
                known.ok_or_else(|| {
                    self.needs = Some(url);
                    "the response has not been fetched".to_owned()
                })
            }),
            _ => functions::call(name, arguments),
        };
        result.map_err(|error| format!("{name}: {error}"))
    }

    fn step(&mut self) -> Result<(), String> {
        self.steps += 1;
        match self.steps > MAX_STEPS {
            true => Err(format!("evaluation exceeds {MAX_STEPS} steps")),
            false => Ok(()),
        }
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
            Value::Array(all) => {
                all.iter().enumerate().map(|(index, one)| (Value::from(index), one)).collect()
            }
            // serde_json iterates in sorted key order, as Go's templates do.
            Value::Object(all) => all.iter().map(|(key, one)| (Value::from(key.as_str()), one)).collect(),
            Value::Null => Vec::new(),
            other => return Err(format!("range cannot iterate over {}", show(other))),
        };
        if elements.is_empty() {
            return self.nodes(&block.otherwise, dot);
        }
        for (index, element) in elements {
            match names {
                [only] => {
                    self.variables.insert(only.clone(), element.clone());
                }
                [first, second] => {
                    self.variables.insert(first.clone(), index);
                    self.variables.insert(second.clone(), element.clone());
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
///
/// Templates for gliderlabs/registrator use Go struct field names (`.ID`), whose case can differ from
/// Docker's JSON (`Id`). A name without an exact match is therefore matched case-insensitively.
fn field(value: &Value, names: &[String]) -> Value {
    let mut value = value;
    for name in names {
        let Value::Object(fields) = value else {
            return Value::Null;
        };
        let alike = || {
            fields
                .iter()
                .find(|(key, _)| key.eq_ignore_ascii_case(name))
                .map(|(_, value)| value)
        };
        match fields.get(name).or_else(alike) {
            Some(next) => value = next,
            None => return Value::Null,
        }
    }
    value.clone()
}
