//! Renders the `-tags` template for a container, and fetches the URLs that the template names in `httpGet`.

use std::time::Duration;

use quorate_etcd::http::Http;
use serde_json::Value;

use crate::{
    container::short,
    template::{HttpResponses, Template, TemplateError},
};

/// Limits on `httpGet` in one rendering, because the container is not registered until the rendering ends.
const MAX_HTTP_GETS: usize = 8;
const HTTP_GET_TIMEOUT: Duration = Duration::from_secs(2);

/// The template of `-tags`.
#[derive(Debug, Clone)]
pub(super) struct Tags {
    template: Template,
    http: Http,
}

impl Tags {
    pub(super) fn new(template: Template) -> Self {
        Self { template, http: Http::new() }
    }

    /// Renders the tags from the output of `docker inspect`. If the template fails, logs a warning and
    /// returns an empty string, so that the container is still registered.
    pub(super) async fn render(&self, id: &str, document: &Value) -> String {
        self.try_render(document).await.unwrap_or_else(|error| {
            tracing::warn!(container = short(id), error, "ignoring -tags for this container");
            String::new()
        })
    }

    async fn try_render(&self, document: &Value) -> Result<String, String> {
        let mut responses = HttpResponses::new();
        loop {
            match self.template.render(document, &responses) {
                Ok(tags) => return Ok(tags),
                Err(TemplateError::Needs(url)) if responses.len() < MAX_HTTP_GETS => {
                    let response =
                        self.fetch(&url).await.map_err(|error| format!("httpGet {url}: {error}"))?;
                    responses.insert(url, response);
                }
                Err(error) => return Err(error.to_string()),
            }
        }
    }

    async fn fetch(&self, url: &str) -> Result<String, String> {
        let reply = self.http.get(url, HTTP_GET_TIMEOUT).await.map_err(|error| error.to_string())?;
        match reply.status {
            200..=299 => Ok(String::from_utf8_lossy(&reply.body).into_owned()),
            status => Err(format!("HTTP status {status}")),
        }
    }
}
