//! A client that behaves like etcd's Go client: it keeps its connections and its token until etcd rejects them.

use std::{
    collections::BTreeMap,
    fs,
    path::Path,
    sync::{Arc, LazyLock},
};

use etcd_client::{Channel, Client, Error};
use hyper::{Request, header::HeaderValue};
use parking_lot::Mutex;
use quorate_etcd::tls_config;
use quorate_pki::SecretKey;
use quorate_test::{SECONDS, load::channel_to};
use tokio::runtime::{Builder, Runtime};
use tonic::{Code, body::Body, transport::Endpoint};
use tower::{BoxError, ServiceExt, util::BoxCloneSyncService};

/// Has its own thread, so that idle connections still respond to a member that is stopping.
pub static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap());

/// The credentials that Quorate publishes in a cluster directory.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Published {
    ca: Option<String>,
    key_pair: Option<(String, String)>,
    login: Option<(String, String)>,
}

impl Published {
    pub fn for_admin(dir: &Path, logs_in: bool) -> Self {
        let read = |name| fs::read_to_string(dir.join(name)).ok();
        Self {
            ca: read("tls/ca.crt"),
            key_pair: read("tls/client.crt").zip(read("tls/client.key")),
            login: if logs_in {
                read("login/username").zip(read("login/password"))
            } else {
                None
            },
        }
    }

    /// Also returns the user's endpoints.
    pub fn for_user(dir: &Path, user: &str) -> (Self, String) {
        let read = |name| fs::read_to_string(dir.join("users").join(user).join(name)).ok();
        let key_pair = read("tls.crt").zip(read("tls.key"));
        let login = read("username").zip(read("password"));
        (Self { ca: read("ca.crt"), key_pair, login }, read("endpoints").unwrap_or_default())
    }
}

#[derive(Default)]
pub struct Caller {
    connections: BTreeMap<(String, Published), Client>,
    token: Arc<Mutex<Option<HeaderValue>>>,
}

impl Caller {
    /// Makes a request. After a rejection, the next request logs in again. After a timeout, it does not.
    pub fn call<T>(
        &mut self,
        url: &str,
        credentials: &Published,
        request: impl AsyncFnOnce(&mut Client) -> Result<T, Error>,
    ) -> Result<T, String> {
        let work = async { request(&mut self.connect(url, credentials).await?).await };
        let response = RUNTIME.block_on(async { tokio::time::timeout(SECONDS(15), work).await });

        response.map_err(|_| format!("{url} does not respond"))?.map_err(|error| {
            let rejections = [Code::Unauthenticated, Code::InvalidArgument];
            if matches!(&error, Error::GRpcStatus(status) if rejections.contains(&status.code())) {
                *self.token.lock() = None;
            }
            format!("{url}: {error}")
        })
    }

    /// Takes over a newer token, as if this client had just logged in.
    pub fn adopt_token(&mut self, other: &Self) {
        self.token.lock().clone_from(&other.token.lock());
    }

    async fn connect(&mut self, url: &str, credentials: &Published) -> Result<Client, Error> {
        let key = (url.to_owned(), credentials.clone());
        if !self.connections.contains_key(&key) {
            let client = Client::from_channel(self.channel(url, credentials)?, None).await?;
            self.connections.insert(key.clone(), client);
        }

        let client = self.connections[&key].clone();
        let has_token = self.token.lock().is_some();
        match credentials.login.clone() {
            None => *self.token.lock() = None,
            Some(_) if has_token => {}
            Some((user, password)) => match client.auth_client().authenticate(user, password).await {
                // Authentication is disabled.
                Err(Error::GRpcStatus(status)) if status.code() == Code::FailedPrecondition => {}
                response => *self.token.lock() = response?.token().parse().ok(),
            },
        }

        Ok(client)
    }

    fn channel(&self, url: &str, Published { ca, key_pair, .. }: &Published) -> Result<Channel, Error> {
        let inner = if url.starts_with("https") {
            let pair = key_pair
                .as_ref()
                .map(|(certificate, key)| (certificate.as_str(), SecretKey::new(key.clone())));
            let config = tls_config(
                ca.as_deref().unwrap_or_default(),
                pair.as_ref().map(|(certificate, key)| (*certificate, key)),
            );
            let config = config.map_err(|error| Error::InvalidArgs(error.to_string()))?;
            let Some(Channel::Custom(inner)) = channel_to(url, config, None) else {
                panic!("invalid URL {url}")
            };
            inner
        } else {
            BoxCloneSyncService::new(
                Endpoint::from_shared(url.to_owned())?.connect_lazy().map_err(BoxError::from),
            )
        };

        let token = Arc::clone(&self.token);
        Ok(Channel::Custom(BoxCloneSyncService::new(inner.map_request(move |mut request: Request<Body>| {
            if let Some(token) = token.lock().clone() {
                request.headers_mut().insert("token", token);
            }
            request
        }))))
    }
}
