//! A proxy that forwards calls to the real API server and injects the faults in each process's script.
//!
//! Each process has its own path prefix (`http://address/3/apis/…`), so that a call that was in flight when
//! its process exited is not attributed to the next process.

use std::{
    net::SocketAddr,
    panic::resume_unwind,
    sync::{Arc, Mutex},
};

use axum::{Router, body::Body, extract::State, response::Response, routing::any};
use hyper::http::{Request, header};
use kube::{Client, Config, config::KubeConfigOptions};
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    runtime::Runtime,
    sync::Notify,
};

use super::{
    connection::Connection,
    script::{Call, Script},
};

/// The maximum size of a request body.
const LIMIT: usize = 16 << 20;

pub struct Proxy {
    address: SocketAddr,
    connections: Connections,
    freeze: Arc<Notify>,
    _runtime: Runtime,
}

type Connections = Arc<Mutex<Vec<Arc<Connection>>>>;

impl Proxy {
    pub fn start() -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();

        let connections = Connections::default();
        let [front, listener] = [(); 2].map(|()| runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap());
        let address = front.local_addr().unwrap();
        let freeze = Arc::new(Notify::new());
        runtime.spawn(relay(front, listener.local_addr().unwrap(), Arc::clone(&freeze)));
        let client = runtime.block_on(client());
        let app = Router::new()
            .fallback(any(forward))
            .with_state((client, Arc::clone(&connections)));
        runtime.spawn(async move { axum::serve(listener, app).await });

        Self { address, connections, freeze, _runtime: runtime }
    }

    pub fn port(&self) -> u16 {
        self.address.port()
    }

    /// Forwards nothing more on the open TCP connections, but keeps them open. New connections work.
    pub fn freeze_connections(&self) {
        self.freeze.notify_waiters();
    }

    /// Creates the connection for one process, and returns it with the server URL for that process.
    pub fn connect(&self, script: Script) -> (Arc<Connection>, String) {
        let mut connections = self.connections.lock().unwrap();
        let number = connections.len();
        let seed = quorate_test::seed().wrapping_add(number as u64);
        let connection = Arc::new(Connection::new(seed, script));
        connections.push(Arc::clone(&connection));
        (connection, format!("http://{}/{number}", self.address))
    }
}

/// Forwards TCP connections, as a load balancer in front of an API server does.
async fn relay(listener: TcpListener, server: SocketAddr, freeze: Arc<Notify>) {
    while let Ok((mut client, _)) = listener.accept().await {
        let frozen = Arc::clone(&freeze).notified_owned();
        tokio::spawn(async move {
            let mut server = TcpStream::connect(server).await.unwrap();
            for stream in [&client, &server] {
                stream.set_nodelay(true).unwrap();
            }

            tokio::select! {
                _ = copy_bidirectional(&mut client, &mut server) => {}
                () = frozen => std::future::pending().await,
            }
        });
    }
}

/// Returns a client that does not retry, so that the operator also sees the real server's errors.
async fn client() -> Client {
    let mut config = Config::from_kubeconfig(&KubeConfigOptions::default())
        .await
        .expect("KUBECONFIG selects a cluster");
    config.default_retry = false;
    config.read_timeout = None;
    Client::try_from(config).unwrap()
}

async fn forward(
    State((client, connections)): State<(Client, Connections)>,
    request: Request<Body>,
) -> Response {
    let (parts, body) = request.into_parts();
    let path = parts.uri.path_and_query().map(ToString::to_string).unwrap_or_default();
    let (number, rest) = path[1..].split_once('/').unwrap_or_else(|| panic!("{path} names no process"));
    let connection = connections.lock().unwrap()[number.parse::<usize>().unwrap()].clone();

    let path = format!("/{rest}");
    let body = axum::body::to_bytes(body, LIMIT).await.unwrap_or_default();
    let mut upstream_request = Request::builder().method(parts.method.clone()).uri(&path);
    for (name, value) in &parts.headers {
        if ![header::HOST, header::CONNECTION, header::CONTENT_LENGTH].contains(name) {
            upstream_request = upstream_request.header(name, value);
        }
    }
    let upstream_request = upstream_request.body(kube::client::Body::from(body)).unwrap();

    let call = Call { method: parts.method, path };
    // Use a separate task, so that the call completes even if the caller disconnects.
    let task = tokio::spawn(connection.forward(call, async move { client.send(upstream_request).await }));
    task.await.unwrap_or_else(|error| resume_unwind(error.into_panic()))
}
