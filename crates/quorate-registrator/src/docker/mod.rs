//! The engine: Docker, or Podman where it speaks as Docker does.
//!
//! Four questions are asked, all of them `GET`: `/version`, `/events`, `/containers/json` and `/containers/ID/json`. A
//! socket proxy that lets no more through is enough; a fifth one, `/networks/ID`, may stay without an answer. They carry no
//! API version, so every engine answers in its own, and `read` takes what is needed out of the answers without minding the
//! rest.

mod read;
mod socket;

use std::{collections::BTreeMap, fs, os::unix::fs::MetadataExt, sync::Arc, time::Duration};

use http_body_util::{BodyExt, Empty};
use hyper::{Request, Response, StatusCode, body::Incoming};
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use quorate_etcd::chain;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::timeout;
use tower::{BoxError, ServiceExt};

use super::{
    container::{Container, short},
    template::Template,
};
use crate::cli::DockerAccess;
pub use read::{Heard, Listed};
use read::{Reader, text};

/// An engine that can be asked.
#[derive(Debug, Clone)]
pub struct Engine {
    way: socket::Way,
    reader: Reader,
    /// By the IDs of networks, whether they are a part of the LAN.
    in_lan: Arc<Mutex<BTreeMap<String, bool>>>,
}

/// Why the engine gave no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EngineError {
    /// No socket is there.
    #[error("there is no Docker socket: none of {0} exists; mount one there, or set DOCKER_HOST")]
    NoSocket(String),
    /// The socket was mounted into this container, and deleted where it came from.
    #[error(
        "the Docker socket {0} is not the engine's any more, which makes it anew outside of this container: start the \
         container again, or mount the socket's folder instead"
    )]
    OldSocket(String),
    /// `DOCKER_HOST` is no address.
    #[error("DOCKER_HOST {0:?} is no unix://, tcp:// or http:// address")]
    Host(String),
    /// TLS was asked for, and can't be spoken.
    #[error("cannot speak TLS to the Docker engine: {0}")]
    Certificates(String),
    /// The engine can't be asked, or said no.
    #[error("the Docker engine at {engine} does not answer: cannot {question}: {why}")]
    Failed {
        /// What was asked.
        question: String,
        /// Where.
        engine: String,
        /// What it said.
        why: String,
    },
}

/// How long the engine may take for an answer. One that is starting hundreds of containers takes several seconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// How long the engine may take to inspect a container: those that changed meanwhile wait for it.
const INSPECTION_TIMEOUT: Duration = Duration::from_secs(5);

/// What is said of an answer that only somebody else would give.
const NO_ENGINE: &str = "whoever answers there is no Docker engine, or lets nobody ask it";

impl Engine {
    /// Prepares a connection; nothing is asked yet.
    ///
    /// # Errors
    /// When there is no socket, `DOCKER_HOST` is no address, or a certificate can't be used.
    pub fn new(access: &DockerAccess, tags: Template, ip_label: Option<String>) -> Result<Self, EngineError> {
        Ok(Self { way: socket::find(access)?, reader: Reader::new(tags, ip_label), in_lan: Arc::default() })
    }

    /// What kind of engine it is, and its version, as it says itself.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn version(&self) -> Result<(String, String), EngineError> {
        let version = self.ask("ask the version", "/version", ANSWER_TIMEOUT).await?;
        let version: Value = version.ok_or_else(|| self.failed("ask the version", NO_ENGINE.into()))?;
        // Podman gives its own name there.
        let kind = match text(&version, "/Components/0/Name") {
            "" | "Engine" => "Docker Engine",
            kind => kind,
        };
        Ok((kind.to_owned(), text(&version, "/Version").to_owned()))
    }

    /// The containers that run, also those that are paused: Podman leaves them out unless it is asked for them.
    ///
    /// # Errors
    /// When the engine does not answer.
    pub async fn list(&self) -> Result<Vec<Listed>, EngineError> {
        let path = filtered("/containers/json", &json!({"status": ["running", "paused"]}));
        let all = self.ask("list the containers", &path, ANSWER_TIMEOUT).await?;
        all.ok_or_else(|| self.failed("list the containers", NO_ENGINE.into()))
    }

    /// A container as it is now; nothing when there is none of this ID.
    ///
    /// # Errors
    /// When the engine does not answer.
    pub async fn inspect(&self, id: &str) -> Result<Option<Container>, EngineError> {
        let question = format!("inspect the container {}", short(id));
        let found = self.ask(&question, &format!("/containers/{id}/json"), INSPECTION_TIMEOUT).await?;
        let Some(found) = found else { return Ok(None) };
        let mut container = self.reader.container(found).await;
        if container.has_unpublished_ports() {
            for network in container.networks.values_mut() {
                network.in_lan = self.is_in_lan(&network.id).await;
            }
        }
        Ok(Some(container))
    }

    /// Whether a network is a part of the LAN; nothing if the engine does not say.
    async fn is_in_lan(&self, id: &str) -> Option<bool> {
        if let Some(known) = self.in_lan.lock().get(id) {
            return Some(*known);
        }
        let found = self.ask("inspect a network", &format!("/networks/{id}"), INSPECTION_TIMEOUT).await;
        let network: Value = found.ok()??;
        let in_lan = ["macvlan", "ipvlan"].contains(&text(&network, "/Driver"));
        self.in_lan.lock().insert(id.to_owned(), in_lan);
        Some(in_lan)
    }

    /// What happens from now on; it is subscribed to when the first event is waited for.
    pub fn events(&self) -> Events {
        Events { engine: self.clone(), body: None, rest: Vec::new() }
    }

    /// Asks, and waits so long for the answer; nothing when there is not what was asked for.
    async fn ask<T: DeserializeOwned>(
        &self,
        question: &str,
        path: &str,
        deadline: Duration,
    ) -> Result<Option<T>, EngineError> {
        let late = || Err(format!("no answer within {} s", deadline.as_secs()).into());
        let answer = timeout(deadline, self.answer(path)).await.unwrap_or_else(|_| late());
        answer.map_err(|why| self.failed(question, why))
    }

    async fn answer<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, BoxError> {
        let response = self.send(path).await?;
        let is_missing = response.status() == StatusCode::NOT_FOUND;
        match accepted(response).await {
            // Podman says this of a container that is just being removed, with another status.
            Err(why) if is_missing || why.to_string().ends_with("no such container") => Ok(None),
            body => parse(&body?.collect().await?.to_bytes()).map(Some),
        }
    }

    async fn send(&self, path: &str) -> Result<Response<Incoming>, BoxError> {
        let request = Request::get(format!("{}{path}", self.way.base)).body(Empty::new())?;
        Ok(self.way.client.clone().oneshot(request).await?)
    }

    fn failed(&self, question: &str, why: BoxError) -> EngineError {
        // A file that was mounted and has no name any more was deleted where it came from.
        if let Some(socket) = &self.way.socket
            && fs::metadata(socket).is_ok_and(|file| file.nlink() == 0)
        {
            return EngineError::OldSocket(socket.display().to_string());
        }
        EngineError::Failed {
            question: question.to_owned(),
            engine: self.way.host.clone(),
            why: chain(&*why),
        }
    }
}

/// Events, as they come.
#[derive(Debug)]
pub struct Events {
    engine: Engine,
    body: Option<Incoming>,
    /// What came, but for the events that were given out.
    rest: Vec<u8>,
}

impl Events {
    /// The next event that says where to look; nothing once the stream has ended.
    ///
    /// # Errors
    /// When the engine can't be listened to, or the stream broke.
    pub async fn next(&mut self) -> Result<Option<Heard>, EngineError> {
        self.read().await.map_err(|why| self.engine.failed("read the events", why))
    }

    async fn read(&mut self) -> Result<Option<Heard>, BoxError> {
        let body = match &mut self.body {
            Some(body) => body,
            None => {
                let path = filtered("/events", &read::wanted_events());
                self.body.insert(accepted(self.engine.send(&path).await?).await?)
            }
        };
        loop {
            while let Some(end) = self.rest.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.rest.drain(..=end).collect();
                if let Some(heard) = read::heard(&parse(&line)?) {
                    return Ok(Some(heard));
                }
            }
            match body.frame().await {
                Some(frame) => self.rest.extend(frame?.into_data().unwrap_or_default()),
                None => return Ok(None),
            }
        }
    }
}

fn filtered(path: &str, filters: &Value) -> String {
    format!("{path}?filters={}", utf8_percent_encode(&filters.to_string(), NON_ALPHANUMERIC))
}

/// The body of an answer that is no refusal.
async fn accepted(response: Response<Incoming>) -> Result<Incoming, BoxError> {
    let status = response.status();
    if status.is_success() {
        return Ok(response.into_body());
    }
    let why: Value = serde_json::from_slice(&response.collect().await?.to_bytes()).unwrap_or_default();
    Err(format!("it answered with {status} {}", text(&why, "/message")).trim_end().into())
}

fn parse<T: DeserializeOwned>(json: &[u8]) -> Result<T, BoxError> {
    // The words of this error quote what could not be read, and that may be anybody's password.
    serde_json::from_slice(json)
        .map_err(|error| format!("what it says can't be read, near byte {}", error.column()).into())
}
