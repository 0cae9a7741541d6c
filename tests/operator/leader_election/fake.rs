//! A fake API server that stores one Lease in memory, with client links that inject faults.

use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use fastrand::Rng;
use hyper::http::{Request, Response};
use kube::{Client, client::Body};
use serde_json::{Value, json};
use tokio::time::sleep;
use tower::{BoxError, service_fn};

/// How a link treats requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Good,
    /// A write takes this long, and is not applied if the client gives up before.
    Slow(Duration),
    /// A third of the requests fail.
    Flaky,
    /// Every request hangs without an error.
    Unreachable,
}

#[derive(Debug, Default)]
struct Store {
    lease: Option<Value>,
    version: u64,
    calls: u64,
}

#[derive(Debug, Clone, Default)]
pub struct Server(Arc<Mutex<Store>>);

/// The connection of one client to the server.
#[derive(Debug, Clone)]
pub struct Link {
    mode: Arc<Mutex<Mode>>,
    rng: Arc<Mutex<Rng>>,
}

impl Link {
    pub fn new(seed: u64) -> Self {
        Self { mode: Arc::new(Mutex::new(Mode::Good)), rng: Arc::new(Mutex::new(Rng::with_seed(seed))) }
    }

    pub fn set(&self, mode: Mode) {
        *self.mode.lock().unwrap() = mode;
    }

    fn mode(&self) -> Mode {
        *self.mode.lock().unwrap()
    }

    fn rng(&self) -> MutexGuard<'_, Rng> {
        self.rng.lock().unwrap()
    }
}

impl Server {
    pub fn client(&self, link: &Link) -> Client {
        let server = self.clone();
        let link = link.clone();
        let service = service_fn(move |request| {
            let server = server.clone();
            let link = link.clone();
            async move { server.through(&link, request).await }
        });
        Client::new(service, "default")
    }

    pub fn lease(&self) -> Value {
        self.0.lock().unwrap().lease.clone().unwrap_or_default()
    }

    pub fn calls(&self) -> u64 {
        self.0.lock().unwrap().calls
    }

    /// Deletes the Lease, as an administrator might.
    pub fn delete(&self) {
        self.0.lock().unwrap().lease = None;
    }

    async fn through(&self, link: &Link, request: Request<Body>) -> Result<Response<Body>, BoxError> {
        let method = request.method().to_string();
        let body = request.into_body().collect_bytes().await?;

        let pause = Duration::from_millis(link.rng().u64(1..30));
        sleep(pause).await;

        match link.mode() {
            Mode::Unreachable => return std::future::pending().await,
            Mode::Slow(delay) if method != "GET" => sleep(delay).await,
            Mode::Good | Mode::Slow(_) => {}
            Mode::Flaky => {
                let (fault, late) = {
                    let mut rng = link.rng();
                    (rng.u64(..18), Duration::from_millis(rng.u64(100..14_000)))
                };
                match fault {
                    0 => return Ok(status(500, "InternalError")),
                    1 => return Ok(status(409, "Conflict")),
                    2 => return Err("the connection was reset".into()),
                    // The request is applied, but the response is lost to a reset (3) or a hang (4).
                    3 => {
                        self.handle(&method, &body);
                        return Err("the connection was reset".into());
                    }
                    4 => {
                        self.handle(&method, &body);
                        return std::future::pending().await;
                    }
                    // The request is applied late, possibly after the client has timed out.
                    5 => {
                        let server = self.clone();
                        tokio::spawn(async move {
                            sleep(late).await;
                            server.handle(&method, &body);
                        });
                        return std::future::pending().await;
                    }
                    _ => {}
                }
            }
        }

        let response = self.handle(&method, &body);
        let pause = Duration::from_millis(link.rng().u64(1..30));
        sleep(pause).await;
        Ok(response)
    }

    fn handle(&self, method: &str, body: &[u8]) -> Response<Body> {
        let mut store = self.0.lock().unwrap();
        store.calls += 1;

        let sent: Value = serde_json::from_slice(body).unwrap_or_default();
        match (method, store.lease.clone()) {
            ("GET" | "PATCH", None) => status(404, "NotFound"),
            ("GET", Some(lease)) => reply(200, &lease),
            ("POST", Some(_)) => status(409, "AlreadyExists"),
            ("POST", None) => {
                let uid = store.version + 1;
                let mut lease = sent;
                lease["metadata"]["uid"] = json!(uid.to_string());
                store.put(lease)
            }
            ("PATCH", Some(mut lease)) => {
                let version = &sent["metadata"]["resourceVersion"];
                assert!(version.is_string(), "a write without a resourceVersion: {sent}");
                if *version != lease["metadata"]["resourceVersion"] {
                    return status(409, "Conflict");
                }

                for (field, value) in sent["spec"].as_object().unwrap() {
                    lease["spec"][field] = value.clone();
                }
                store.put(lease)
            }
            _ => panic!("unexpected {method}: the operator may only get, create and patch"),
        }
    }
}

impl Store {
    fn put(&mut self, mut lease: Value) -> Response<Body> {
        self.version += 1;
        lease["metadata"]["resourceVersion"] = json!(self.version.to_string());
        self.lease = Some(lease.clone());
        reply(200, &lease)
    }
}

fn reply(code: u16, body: &Value) -> Response<Body> {
    Response::builder()
        .status(code)
        .body(Body::from(body.to_string().into_bytes()))
        .unwrap()
}

fn status(code: u16, reason: &str) -> Response<Body> {
    let body = json!({ "kind": "Status", "apiVersion": "v1", "status": "Failure", "message": reason,
                       "reason": reason, "code": code });
    reply(code, &body)
}
