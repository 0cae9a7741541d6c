//! `quorate read-backup`, which runs in a Pod and sends the keys of a past state to the command that created it.
//!
//! It listens only on the Pod's loopback address, serves one connection, and exits when that connection closes. A
//! command that is killed therefore leaves no decrypted data behind.

use std::{net::Ipv4Addr, path::PathBuf, time::Duration};

use clap::Args;
use futures::StreamExt;
use quorate_backup::EtcdBinaries;
use quorate_keys::transfer::{self, Failed, Message, Token};
use tokio::{
    io::AsyncReadExt,
    net::{TcpListener, TcpStream, tcp::WriteHalf},
    time::timeout,
};

use super::stored::{Messages, Query, ScratchEtcd, messages};
use crate::cli::ui::{
    exit::{CommandError, ExitCode},
    progress::stoppable,
};

/// The port that the command forwards to.
pub(crate) const PORT: u16 = 2390;
/// How long the Pod waits for its command.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest silence on the connection. Proxies in front of an API server close idle connections.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// The arguments of `quorate read-backup`.
#[derive(Debug, Args)]
pub(crate) struct ReadBackupArgs {
    /// The state and the prefix to read, as JSON.
    #[arg(long, value_name = "JSON")]
    query: String,
    /// The SHA-256 digest of the token that the client must present.
    #[arg(long, value_name = "HEX")]
    token_digest: String,
    /// The etcd binary. etcdutl must be in the same directory.
    #[arg(long, env = "QUORATE_ETCD", value_name = "PATH")]
    etcd: PathBuf,
}

pub(crate) async fn run(args: &ReadBackupArgs) -> Result<(), CommandError> {
    stoppable(async {
        let query: Query = serde_json::from_str(&args.query)?;
        let accepted = timeout(CONNECT_TIMEOUT, accept(&args.token_digest)).await;
        let mut connection =
            accepted.map_err(|_| CommandError::new(ExitCode::TimedOut, "no client has connected"))??;
        let (mut reader, mut writer) = connection.split();

        let scratch_etcd = async {
            Ok(ScratchEtcd {
                binaries: EtcdBinaries::locate(&args.etcd)?,
                scratch: std::env::temp_dir(),
                guard: (),
            })
        };
        let mut messages = messages(query, std::future::ready(Ok(())), scratch_etcd);

        tokio::select! {
            broken = send_all(&mut messages, &mut writer) => broken,
            // The client sends nothing after its token, so this is the end of the connection.
            _ = reader.read_u8() => Ok(()),
        }
    })
    .await
}

/// Sends the messages, and empty ones during a silence. Returns only if the connection breaks.
async fn send_all(messages: &mut Messages<'_>, writer: &mut WriteHalf<'_>) -> Result<(), CommandError> {
    let mut message = Message::Progress(String::new());
    loop {
        transfer::send(writer, message).await?;
        message = match timeout(KEEP_ALIVE_INTERVAL, messages.next()).await {
            Ok(Some(Ok(message))) => message,
            Ok(Some(Err(error))) => {
                Message::Failed(Failed { code: error.code as i32, message: error.to_string() })
            }
            // The Pod stays until the client has read everything, because forwarding ends with the Pod.
            Ok(None) => std::future::pending().await,
            Err(_) => Message::Progress(String::new()),
        };
    }
}

/// Returns the first connection that presents the token.
async fn accept(token_digest: &str) -> Result<TcpStream, CommandError> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, PORT)).await?;
    loop {
        let (mut connection, _) = listener.accept().await?;
        let token = timeout(KEEP_ALIVE_INTERVAL, Token::receive(&mut connection)).await;
        if let Ok(Ok(token)) = token
            && token.digest() == token_digest
        {
            return Ok(connection);
        }
    }
}
