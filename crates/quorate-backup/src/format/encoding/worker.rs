//! Connects blocking work on another thread to async code, through channels that bound the memory use.

use std::io::{self, BufRead, Cursor, Read, Write};

use ring::digest::{Context, SHA256};
use tokio::sync::mpsc::{Receiver, Sender, channel};

/// The size of the pieces in which data is passed on.
pub(crate) const CHUNK_SIZE: usize = 64 * 1024;
/// The number of pieces that a channel holds.
const CHANNEL_CAPACITY: usize = 16;

/// Runs `work` on another thread.
pub(crate) async fn run<T, E>(work: impl FnOnce() -> Result<T, E> + Send + 'static) -> Result<T, E>
where
    T: Send + 'static,
    E: From<io::Error> + Send + 'static,
{
    tokio::task::spawn_blocking(work)
        .await
        .unwrap_or_else(|error| Err(io::Error::other(error).into()))
}

/// The input of a worker. It ends when the sender is dropped.
pub(crate) struct Input {
    receiver: Receiver<Vec<u8>>,
    chunk: Cursor<Vec<u8>>,
}

pub(crate) fn input() -> (Sender<Vec<u8>>, Input) {
    let (sender, receiver) = channel(CHANNEL_CAPACITY);
    (sender, Input { receiver, chunk: Cursor::default() })
}

impl BufRead for Input {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.chunk.fill_buf()?.is_empty()
            && let Some(chunk) = self.receiver.blocking_recv()
        {
            self.chunk = Cursor::new(chunk);
        }
        self.chunk.fill_buf()
    }

    fn consume(&mut self, count: usize) {
        self.chunk.consume(count);
    }
}

impl Read for Input {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.fill_buf()?;
        self.chunk.read(buffer)
    }
}

/// The output of a worker. Writes fail once the receiver is dropped, which ends the worker.
pub(crate) struct Output(Sender<Vec<u8>>);

pub(crate) fn output() -> (Output, Receiver<Vec<u8>>) {
    let (sender, receiver) = channel(CHANNEL_CAPACITY);
    (Output(sender), receiver)
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.blocking_send(bytes.to_vec()).map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A reader or writer that hashes and counts the bytes that pass through it.
pub(crate) struct Hashed<T> {
    inner: T,
    hash: Context,
    size: u64,
}

impl<T> Hashed<T> {
    pub(crate) fn new(inner: T) -> Self {
        Self { inner, hash: Context::new(&SHA256), size: 0 }
    }

    /// Returns the size and the SHA-256.
    pub(crate) fn finish(self) -> (u64, String) {
        (self.size, hex(self.hash.finish().as_ref()))
    }

    fn add(&mut self, bytes: &[u8], count: usize) -> usize {
        self.hash.update(bytes.get(..count).unwrap_or_default());
        self.size += count as u64;
        count
    }
}

impl<T: Read> Read for Hashed<T> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        Ok(self.add(buffer, count))
    }
}

impl<T: Write> Write for Hashed<T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.inner.write(bytes)?;
        Ok(self.add(bytes, count))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

/// Returns the SHA-256 of `bytes`, as `sha256sum` prints it.
pub(crate) fn sha256(bytes: &[u8]) -> String {
    hex(ring::digest::digest(&SHA256, bytes).as_ref())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
