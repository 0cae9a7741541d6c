//! A TCP proxy in front of etcd that delays and drops requests and loses responses.

use std::{
    io,
    sync::{Arc, Mutex},
    time::Duration,
};

use quorate_test::MILLIS;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::{sleep, timeout},
};

use super::stage::{ETCD, Stage};

pub const PROXY: &str = "127.0.0.1:12379";

/// Texts that select requests.
pub const ALL: &str = "";
pub const KEYS: &str = "/registrator/web/";
pub const BOOKKEEPING: &str = "quorate/registrator/";

#[derive(Debug, Clone, Copy)]
pub enum Fault {
    DelayRequest(Duration),
    DelayResponse(Duration),
    /// The request is dropped, and its connection stays open but silent.
    Drop,
    /// The connection is closed at once, and etcd receives the request after this time.
    LoseResponse(Duration),
}

#[derive(Default)]
struct State {
    rule: Option<(&'static str, Fault)>,
    hits: usize,
    in_transit: usize,
}

#[derive(Clone, Default)]
pub struct Proxy(Arc<Mutex<State>>);

impl Proxy {
    /// Starts the proxy, which runs as long as the stage exists.
    pub fn start(stage: &Stage) -> Self {
        let listener = stage.runtime.block_on(TcpListener::bind(PROXY)).unwrap();
        let proxy = Self::default();
        let serving = proxy.clone();
        stage.runtime.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(serving.clone().relay(client));
            }
        });
        proxy
    }

    /// Applies a fault to every request that contains `text`.
    pub fn disrupt(&self, text: &'static str, fault: Fault) {
        self.0.lock().unwrap().rule = Some((text, fault));
    }

    pub fn heal(&self) {
        self.0.lock().unwrap().rule = None;
    }

    /// Returns the number of requests that were disrupted.
    pub fn hits(&self) -> usize {
        self.0.lock().unwrap().hits
    }

    /// Returns the number of delayed requests that etcd has yet to receive.
    pub fn in_transit(&self) -> usize {
        self.0.lock().unwrap().in_transit
    }

    fn fault_for(&self, request: &[u8]) -> Option<Fault> {
        let mut state = self.0.lock().unwrap();
        let (_, fault) = state.rule.filter(|(text, _)| String::from_utf8_lossy(request).contains(text))?;
        state.hits += 1;
        Some(fault)
    }

    async fn deliver_late(&self, etcd: &mut TcpStream, request: &[u8], delay: Duration) -> io::Result<()> {
        self.0.lock().unwrap().in_transit += 1;
        sleep(delay).await;
        let result = etcd.write_all(request).await;
        // etcd cancels the requests of a closed connection.
        sleep(MILLIS(300)).await;
        self.0.lock().unwrap().in_transit -= 1;
        result
    }

    async fn relay(self, mut client: TcpStream) -> io::Result<()> {
        let mut etcd = TcpStream::connect(ETCD).await?;
        client.set_nodelay(true)?;
        etcd.set_nodelay(true)?;

        loop {
            let mut request = Vec::with_capacity(1 << 16);
            let mut response = Vec::with_capacity(1 << 16);
            let length = tokio::select! {
                biased;
                length = etcd.read_buf(&mut response) => length?,
                length = client.read_buf(&mut request) => length?,
            };
            if length == 0 {
                return Ok(());
            }
            if request.is_empty() {
                client.write_all(&response).await?;
                continue;
            }

            // A request may arrive in several parts.
            while let Ok(Ok(1..)) = timeout(MILLIS(2), client.read_buf(&mut request)).await {}
            match self.fault_for(&request) {
                None => etcd.write_all(&request).await?,
                Some(Fault::DelayRequest(delay)) => self.deliver_late(&mut etcd, &request, delay).await?,
                Some(Fault::DelayResponse(delay)) => {
                    etcd.write_all(&request).await?;
                    sleep(delay).await;
                }
                Some(Fault::Drop) => return client.read_to_end(&mut request).await.map(drop),
                Some(Fault::LoseResponse(delay)) => {
                    drop(client);
                    return self.deliver_late(&mut etcd, &request, delay).await;
                }
            }
        }
    }
}
