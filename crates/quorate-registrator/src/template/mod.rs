//! The templates of `-tags`: a subset of Go's `text/template`, with the functions of gliderlabs/registrator.
//!
//! Actions, pipelines, `if`, `range`, `with`, variables, comments and trim markers are supported. `define`,
//! `block`, `template`, `break` and `continue` are not, because tag lists do not need them. Container
//! metadata is only ever treated as data, and the work and output of a template are bounded. Does no I/O.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

mod evaluate;
mod functions;
mod parse;
mod tokens;
mod tree;

use std::collections::BTreeMap;

use serde_json::Value;

/// The `httpGet` response bodies by URL. Rendering does no I/O: it reports a missing URL, and the caller
/// fetches it and renders again.
pub type HttpResponses = BTreeMap<String, String>;

/// A parsed template.
#[derive(Debug, Clone, PartialEq)]
pub struct Template {
    nodes: Vec<tree::Node>,
}

/// An error parsing or rendering a template.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    /// The template is invalid.
    #[error("cannot parse the -tags template: {0}")]
    Syntax(String),
    /// The template failed for this container.
    #[error("cannot render the -tags template: {0}")]
    Render(String),
    /// The template needs the response from this URL.
    #[error("the -tags template needs the response from {0}")]
    Needs(String),
}

impl Template {
    /// Parses a template. `allow_http_get` is whether the template may call `httpGet`.
    ///
    /// # Errors
    /// Returns an error if the syntax is invalid, or the template calls an unknown or disallowed function.
    pub fn parse(text: &str, allow_http_get: bool) -> Result<Self, TemplateError> {
        let nodes = parse::template(text).map_err(TemplateError::Syntax)?;
        if !allow_http_get && parse::calls(&nodes, functions::HTTP_GET) {
            let reason = "httpGet is disabled because it makes registration wait for another server; enable it \
                       with -allow-http-get";
            return Err(TemplateError::Syntax(reason.to_owned()));
        }

        Ok(Self { nodes })
    }

    /// Renders the template with a container's `docker inspect` output.
    ///
    /// # Errors
    /// Returns an error if a function gets invalid arguments or the template exceeds a limit. Returns
    /// [`TemplateError::Needs`] if the template fetches a URL that is not in `responses`.
    pub fn render(&self, container: &Value, responses: &HttpResponses) -> Result<String, TemplateError> {
        evaluate::render(&self.nodes, container, responses)
    }
}
