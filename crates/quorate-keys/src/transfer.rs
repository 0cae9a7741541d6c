//! The messages in which a past state is read from a backup store, and their transfer over a connection.
//!
//! On Kubernetes, a Pod reads the store and sends these messages to the command. The two can be of different releases,
//! so the field tags must not change.

use std::io;

use prost::Message as _;
use quorate_etcd::Page;
use ring::{
    digest::{SHA256, digest},
    rand::{self, SystemRandom},
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// A step in reading a past state. The order is `Own` if it applies, `Loaded`, and the pages.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Message {
    /// The current activity, or an empty text that only keeps the connection alive.
    #[prost(string, tag = "1")]
    Progress(String),
    /// The state is this revision of the running cluster, whose own history may spare the download.
    #[prost(int64, tag = "2")]
    Own(i64),
    /// The keys can be read.
    #[prost(message, tag = "3")]
    Loaded(Loaded),
    /// The next keys.
    #[prost(message, tag = "4")]
    Page(Page),
    /// The state cannot be read.
    #[prost(message, tag = "5")]
    Failed(Failed),
}

/// The state that was loaded.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Loaded {
    /// The revision of the state.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// A description of the backup.
    #[prost(string, tag = "2")]
    pub source: String,
}

/// The error that ends a transfer.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Failed {
    /// The exit code for the command.
    #[prost(int32, tag = "1")]
    pub code: i32,
    /// The error message.
    #[prost(string, tag = "2")]
    pub message: String,
}

#[derive(prost::Message)]
struct Frame {
    #[prost(oneof = "Message", tags = "1, 2, 3, 4, 5")]
    message: Option<Message>,
}

/// Writes a message.
///
/// # Errors
/// Fails if the connection is broken.
pub async fn send(connection: &mut (impl AsyncWrite + Unpin), message: Message) -> io::Result<()> {
    let bytes = Frame { message: Some(message) }.encode_to_vec();
    let length = u32::try_from(bytes.len()).map_err(io::Error::other)?;

    connection.write_u32(length).await?;
    connection.write_all(&bytes).await
}

/// Reads a message.
///
/// # Errors
/// Fails if the connection is broken or the message is unknown.
pub async fn receive(connection: &mut (impl AsyncRead + Unpin)) -> io::Result<Message> {
    let length = u64::from(connection.read_u32().await?);
    let mut bytes = Vec::new();
    connection.take(length).read_to_end(&mut bytes).await?;
    if bytes.len() as u64 != length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }

    let frame = Frame::decode(&*bytes)?;
    frame.message.ok_or_else(|| io::Error::other("unknown message"))
}

/// The secret that a command presents to its Pod. The Pod's arguments hold only the digest, so the permission to
/// forward ports is not enough to read a backup.
pub struct Token([u8; 32]);

impl Token {
    /// Generates a token.
    ///
    /// # Errors
    /// Fails if the system has no source of randomness.
    pub fn generate() -> io::Result<Self> {
        let random = rand::generate(&SystemRandom::new());
        Ok(Self(random.map_err(|_| io::Error::other("cannot generate a random token"))?.expose()))
    }

    /// Returns the SHA-256 digest in hexadecimal.
    pub fn digest(&self) -> String {
        digest(&SHA256, &self.0)
            .as_ref()
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect()
    }

    /// Writes the token.
    ///
    /// # Errors
    /// Fails if the connection is broken.
    pub async fn send(&self, connection: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        connection.write_all(&self.0).await
    }

    /// Reads a token.
    ///
    /// # Errors
    /// Fails if the connection is broken.
    pub async fn receive(connection: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        let mut token = Self([0; 32]);
        connection.read_exact(&mut token.0).await?;
        Ok(token)
    }
}

#[cfg(test)]
#[tokio::test]
async fn a_truncated_page_is_an_error() {
    let entry = quorate_etcd::Entry { key: b"a".to_vec(), ..Default::default() };
    let message = Message::Page(Page { entries: vec![entry; 2], remaining: 1 });
    let mut bytes = Vec::new();
    send(&mut bytes, message.clone()).await.unwrap();
    assert_eq!(receive(&mut &bytes[..]).await.unwrap(), message);
    for length in 0..bytes.len() {
        assert!(receive(&mut &bytes[..length]).await.is_err(), "{length}");
    }
}
