//! Finds out what a client reaches on one member. Only an explicit refusal counts as one. Any other error means that the
//! answer is unknown, and is returned.

use std::{
    error,
    io::{Read, Write},
    net::TcpStream,
    sync::{Arc, LazyLock},
};

use base64::{Engine, engine::general_purpose::STANDARD};
use etcd_client::{Client, Error, WatchStream};
use quorate_etcd::tls_config;
use quorate_pki::SecretKey;
use rustls::{ClientConnection, StreamOwned};
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};

use super::{
    actions::PREFIXES,
    model::{Reach, Request},
};
use crate::{
    HANG_TIMEOUT,
    scenario::client::{Endpoint, Login, NO_RESPONSE},
};

/// Parts of the errors with which a member refuses a client.
const REFUSALS: [&str; 7] = [
    "received fatal alert: CertificateRequired",
    "received fatal alert: UnknownCA",
    "received fatal alert: BadCertificate",
    "authentication failed",
    "user name is empty",
    "permission denied",
    "CommonName of client sending a request against gateway",
];
/// After this response to its login, a client continues without a token, as etcd's Go client does.
const AUTH_IS_DISABLED: &str = "authentication is not enabled";

/// Has its own thread, so that the connections of open watches respond to a member that is stopping.
static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap());

/// The credentials that a client presents.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secrets {
    /// The certificate and its private key.
    pub key_pair: Option<(String, String)>,
    /// The user name and the password.
    pub login: Option<(String, String)>,
}

/// Returns the only key under a prefix that is watched.
pub fn watched_key(prefix: &str) -> String {
    format!("{prefix}watched")
}

pub struct Watch {
    pub prefix: &'static str,
    stream: WatchStream,
    /// Keeps the connection open.
    _client: Client,
}

impl Watch {
    /// Returns whether the watch delivers a value that has been written, or has ended before it. An open watch misses
    /// no event, so one of the two must happen.
    pub fn delivers(&mut self, value: &str) -> Result<bool, String> {
        block_on(async {
            while let Ok(Some(response)) = self.stream.message().await
                && !response.canceled()
            {
                let mut written = response.events().iter().filter_map(|event| event.kv());
                if written.any(|entry| entry.value() == value.as_bytes()) {
                    return Ok(true);
                }
            }
            Ok(false)
        })
    }
}

pub struct Member {
    pub name: String,
    pub endpoint: Endpoint,
    /// The CAs for the member's certificate, if it serves TLS. Every client trusts them, so that only the member can refuse.
    pub ca: Option<String>,
}

impl Member {
    pub fn login(&self, secrets: &Secrets) -> Login {
        match (self.ca.clone(), secrets.login.clone()) {
            (Some(ca), user) => Login::Tls { ca, own: key_pair(secrets), user },
            (None, Some((user, password))) => Login::Password { user, password },
            (None, None) => Login::None,
        }
    }

    /// Tries every request. Returns those that the member granted, and the watches that are now open.
    pub fn probe(&self, secrets: &Secrets) -> Result<(Reach, Vec<Watch>), String> {
        // A gRPC client often reports a refused certificate only as a closed connection.
        if unless_refused(self.http(secrets, "GET /version", None, ""))?.is_none() {
            return Ok(Default::default());
        }

        let (mut reach, watches) = block_on(self.probe_grpc(secrets))?;
        reach.extend(self.probe_gateway(secrets)?);
        Ok((reach, watches))
    }

    async fn probe_grpc(&self, secrets: &Secrets) -> Result<(Reach, Vec<Watch>), String> {
        let mut reach = Reach::new();
        let mut watches = Vec::new();
        let Some(mut client) = unless_refused(self.connect(secrets).await)? else {
            return Ok((reach, watches));
        };

        for prefix in PREFIXES {
            // The read is linearizable, so the member judges the later requests by the current permissions too.
            if unless_refused(client.get(watched_key(prefix), None).await)?.is_some() {
                reach.insert(Request::Get(prefix));
            }
            if unless_refused(client.put(format!("{prefix}written"), "", None).await)?.is_some() {
                reach.insert(Request::Put(prefix));
            }
            if let Some(stream) = unless_refused(open_watch(&mut client, prefix).await)? {
                reach.insert(Request::Watch(prefix));
                watches.push(Watch { prefix, stream, _client: client.clone() });
            }
        }

        Ok((reach, watches))
    }

    async fn connect(&self, secrets: &Secrets) -> Result<Client, Error> {
        match self.login(secrets).connect(&self.endpoint).await {
            Err(error) if error.to_string().contains(AUTH_IS_DISABLED) => {
                let without_login = Secrets { login: None, ..secrets.clone() };
                self.login(&without_login).connect(&self.endpoint).await
            }
            connected => connected,
        }
    }

    fn probe_gateway(&self, secrets: &Secrets) -> Result<Reach, String> {
        let mut reach = Reach::new();
        let Some(token) = unless_refused(self.gateway_token(secrets))? else {
            return Ok(reach);
        };

        for prefix in PREFIXES {
            let body = json!({"key": STANDARD.encode(watched_key(prefix))}).to_string();
            if unless_refused(self.http(secrets, "POST /v3/kv/range", token.as_deref(), &body))?.is_some() {
                reach.insert(Request::GatewayGet(prefix));
            }
        }

        Ok(reach)
    }

    /// Logs in, if the client has a password and the cluster has authentication.
    fn gateway_token(&self, secrets: &Secrets) -> Result<Option<String>, BoxError> {
        let Some((name, password)) = &secrets.login else {
            return Ok(None);
        };

        let body = json!({"name": name, "password": password}).to_string();
        let response: Value = match self.http(secrets, "POST /v3/auth/authenticate", None, &body) {
            Err(error) if error.to_string().contains(AUTH_IS_DISABLED) => return Ok(None),
            response => serde_json::from_str(&response?)?,
        };
        Ok(Some(response["token"].as_str().ok_or("the login returned no token")?.to_owned()))
    }

    /// Returns the body of a response with the status 200. Any other response is the text of the error.
    ///
    /// The request has no `Accept` header, without which the gateway attributes it to the member's own certificate.
    fn http(
        &self,
        secrets: &Secrets,
        target: &str,
        token: Option<&str>,
        body: &str,
    ) -> Result<String, BoxError> {
        let (_, address) = self.endpoint.url.split_once("://").unwrap();
        let authorization = token.map(|token| format!("Authorization: {token}\r\n")).unwrap_or_default();
        let length = body.len();
        let request = format!(
            "{target} HTTP/1.0\r\nHost: {address}\r\n{authorization}Content-Length: {length}\r\n\r\n{body}"
        );

        let mut socket = TcpStream::connect(address)?;
        socket.set_read_timeout(Some(HANG_TIMEOUT))?;
        socket.set_nodelay(true)?;

        let mut response = String::new();
        if let Some(ca) = &self.ca {
            let (host, _) = address.rsplit_once(':').unwrap();
            let name = self.endpoint.server_name.as_deref().unwrap_or(host).to_owned();
            let own = key_pair(secrets);
            let config = tls_config(ca, own.as_ref().map(|(certificate, key)| (certificate.as_str(), key)))?;

            // The request leaves together with the certificate. A later write could fail before the alert is read.
            let mut connection = ClientConnection::new(Arc::new(config), name.try_into()?)?;
            connection.writer().write_all(request.as_bytes())?;
            StreamOwned::new(connection, socket).read_to_string(&mut response)?;
        } else {
            socket.write_all(request.as_bytes())?;
            socket.read_to_string(&mut response)?;
        }

        match response.split_once("\r\n\r\n") {
            Some((head, body)) if head.split(' ').nth(1) == Some("200") => Ok(body.to_owned()),
            _ => Err(format!("{target}: {response:?}").into()),
        }
    }
}

type BoxError = Box<dyn error::Error>;

fn key_pair(secrets: &Secrets) -> Option<(String, SecretKey)> {
    secrets
        .key_pair
        .clone()
        .map(|(certificate, key)| (certificate, SecretKey::new(key)))
}

/// etcd refuses a watch by canceling it in its first response.
async fn open_watch(client: &mut Client, prefix: &str) -> Result<WatchStream, Error> {
    let mut stream = client.watch(watched_key(prefix), None).await?;
    match stream.message().await? {
        Some(response) if response.canceled() => Err(Error::WatchError(response.cancel_reason().to_owned())),
        Some(_) => Ok(stream),
        None => Err(Error::WatchError("the stream ended without a response".to_owned())),
    }
}

/// Returns `None` if the member refused a request.
fn unless_refused<T>(result: Result<T, impl ToString>) -> Result<Option<T>, String> {
    match result.map_err(|error| error.to_string()) {
        Ok(value) => Ok(Some(value)),
        Err(error) if REFUSALS.iter().any(|refusal| error.contains(refusal)) => Ok(None),
        Err(error) => Err(error),
    }
}

fn block_on<T>(work: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    RUNTIME.block_on(async { tokio::time::timeout(HANG_TIMEOUT, work).await.map_err(|_| NO_RESPONSE)? })
}
