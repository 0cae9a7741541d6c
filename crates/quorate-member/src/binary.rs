//! Asks an etcd binary for its version. A path says nothing about the version, because a package upgrade or a
//! new image puts another release there.

use std::{
    io::{self, BufRead, BufReader, Read},
    path::Path,
    process::{Child, Stdio},
    sync::mpsc,
    thread,
    time::Duration,
};

use quorate_util::subprocess;

/// How long a binary may take to print its version. etcd takes 20 ms.
pub const VERSION_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of bytes that are read from a binary's output.
const MAX_LINE: u64 = 4096;

/// Runs `binary` with one argument, and returns the first line of its output. Blocks until then.
///
/// # Errors
/// Fails if the program cannot be executed, and with [`io::ErrorKind::TimedOut`] after [`VERSION_TIMEOUT`].
pub fn version_line(binary: &Path, argument: &str) -> io::Result<String> {
    let mut command = subprocess::command(binary, &[argument.to_owned()]);
    let mut child = command.as_std_mut().stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    first_line(child.stdout.take(), child)
}

fn first_line(output: Option<impl Read + Send + 'static>, mut child: Child) -> io::Result<String> {
    let (sender, receiver) = mpsc::channel();
    let reader = thread::Builder::new().spawn(move || sender.send(read_line(output)));
    let line = reader.and_then(|_| {
        receiver
            .recv_timeout(VERSION_TIMEOUT)
            .unwrap_or(Err(io::ErrorKind::TimedOut.into()))
    });

    // The program has usually exited already.
    let _ = child.kill();
    let _ = child.wait();
    line
}

fn read_line(output: Option<impl Read>) -> io::Result<String> {
    let mut line = Vec::new();
    if let Some(output) = output {
        BufReader::new(output.take(MAX_LINE)).read_until(b'\n', &mut line)?;
    }
    Ok(String::from_utf8_lossy(&line).trim().to_owned())
}

/// Returns the version in the first line of `etcd --version`, such as `etcd Version: 3.6.16`.
pub fn version_in(line: &str) -> Option<&str> {
    line.strip_prefix("etcd Version: ").map(str::trim)
}
